//! Refuses command lines that do not fit the cluster or its unfinished upgrade, before anything changes.

use std::net::{IpAddr, UdpSocket};

use swarmer_core::model::{ClusterStatus, MemberSummary, NodeId};
use swarmer_plan::upgrade::rolling::{RollingUpgrade, UpgradeState, in_place};
use swarmer_plan::versions::{self, OLDEST_MEMBER};

use super::{Begins, Wanted, package};
use crate::client::connect::LocalAgent;
use crate::failure::Failure;

/// Checks that the options resume the unfinished upgrade, and do not ask for a different one.
pub(super) fn check_resume(
    roll: &RollingUpgrade,
    begins: Begins,
    wanted: &Wanted,
    packages: Option<&package::Choice>,
) -> Result<(), Failure> {
    if roll.in_place && (!wanted.keeps_machines() || roll.changes_site != wanted.site.is_some()) {
        return Err(unfinished_in_place(roll));
    }
    let is_same_package = match (packages, &roll.package) {
        (Some(packages), Some(digest)) => packages.contains(digest),
        (None, Some(_)) => begins != Begins::Anything,
        (packages, None) => packages.is_none(),
    };
    if roll.in_place == wanted.keeps_machines() && is_same_package {
        return Ok(());
    }
    Err(Failure::new(
        "a different upgrade is still unfinished",
        "continue it with `swarmer upgrade resume`, or cancel it with `swarmer upgrade abort`",
    ))
}

fn unfinished_in_place(roll: &RollingUpgrade) -> Failure {
    if roll.changes_site {
        return Failure::new(
            "a change of the site settings is still unfinished, and the settings are not stored",
            "continue it with `swarmer upgrade resume --site FILE`, or cancel it with `swarmer upgrade abort`",
        );
    }
    Failure::new(
        "an in-place upgrade is still unfinished, and its command is not stored",
        "continue it with `swarmer upgrade resume --in-place COMMAND`, or cancel it with `swarmer upgrade abort`",
    )
}

pub(super) fn check_undo(last: Option<&RollingUpgrade>, wanted: &Wanted) -> Result<(), Failure> {
    let last = last.filter(|last| last.in_place);
    if let Some(last) = last.filter(|last| last.state != UpgradeState::Ended) {
        return Err(unfinished_in_place(last));
    }
    if last.is_none() && !wanted.keeps_machines() {
        return Ok(());
    }
    Err(Failure::new(
        "an in-place upgrade cannot be undone, because Swarmer does not know what its command changed",
        "start a new upgrade with a command, site settings, package or image that restores the previous state",
    ))
}

/// Refuses an upgrade while a member is outdated.
pub(super) fn check_versions(status: &ClusterStatus) -> Result<(), Failure> {
    versions::check_status(status).map_err(|older| {
        let remedy = older.remedy();
        Failure::new(
            format!("cannot upgrade: {}", older.problem()),
            format!("{remedy} If no node is newer yet, the `swarmer` command of version {OLDEST_MEMBER} can upgrade them without downtime."),
        )
    })
}

/// Checks that the command of `--in-place` would reach the hosts.
pub(super) fn check_in_place(command: &str, status: &ClusterStatus) -> Result<(), Failure> {
    let is_only_this_machine = status.members.len() == 1 && local_node(status).is_some();
    if !in_place::names_the_host(command) && !is_only_this_machine {
        return Err(Failure::usage(
            "the --in-place command contains neither {address} nor {name}, so it would not reach the hosts: it runs on this machine",
            "use a command such as 'ssh root@{address} reboot'",
        ));
    }
    Ok(())
}

/// The node on which this command runs, if any. Only a local address can be bound.
pub(super) fn local_node(status: &ClusterStatus) -> Option<NodeId> {
    if LocalAgent::find() != Some(LocalAgent::Node) {
        return None;
    }
    let is_local = |member: &&MemberSummary| {
        let address = member.address.parse::<IpAddr>();
        address.is_ok_and(|address| UdpSocket::bind((address, 0)).is_ok())
    };
    status.members.iter().find(is_local).map(|member| member.id)
}
