//! The data on a node that is in no named volume: in host directories, and in anonymous volumes.

use swarmer_core::model::{ClusterStatus, Fact, MemberSummary, is_alive, list};

use super::holdings::VOLUMES_ANONYMOUS;
use super::local;
use crate::facts;
use crate::spec::host_data::HostData;

/// Reported by the Swarm's leader.
pub const SWARM_HOST_DATA: Fact<Vec<HostData>> = Fact::sorted_json("swarm_host_data");

/// The services that have host directories on this member's machine.
pub fn host_data_on(status: &ClusterStatus, member: &MemberSummary) -> Vec<HostData> {
    let running = member.reported(facts::SWARM_TASKS);
    let name = member.reported(facts::ENGINE_NAME);
    let reporters = status.members.iter().filter(|member| is_alive(member));
    let all = reporters.flat_map(|leader| leader.reported(SWARM_HOST_DATA));
    all.filter(|data| {
        let host = data.host.as_ref();
        running.contains(&data.service) || host.is_some_and(|host| host.eq_ignore_ascii_case(&name))
    })
    .collect()
}

/// Describes the data that is lost with the member's machine, apart from named volumes.
pub(crate) fn lost_with(status: &ClusterStatus, member: &MemberSummary) -> Vec<String> {
    describe(&host_data_on(status, member), member)
}

/// Says what only this member has. Pinned volumes move away before it leaves.
pub fn only_copies(status: &ClusterStatus, member: &MemberSummary) -> Option<String> {
    let volumes = local::only_on(status, &member.name);
    let volumes: Vec<&str> = volumes.iter().map(String::as_str).collect();
    let mut data = lost_with(status, member);
    data.extend((!volumes.is_empty()).then(|| format!("its Docker volumes: {}", list(&volumes))));
    (!data.is_empty()).then(|| format!("no other node has the data in {}", data.join(", and in ")))
}

/// Describes the data that services lose if the member is drained. A service that is bound to the node waits for it.
pub(crate) fn lost_by_drain(status: &ClusterStatus, member: &MemberSummary) -> Vec<String> {
    let mut directories = host_data_on(status, member);
    directories.retain(|data| data.may_move);
    describe(&directories, member)
}

fn describe(directories: &[HostData], member: &MemberSummary) -> Vec<String> {
    let directories = directories.iter().map(|data| {
        let paths = data.paths.join(", ");
        format!("the host directory {paths} of {}", data.service)
    });
    let anonymous = member.reported(VOLUMES_ANONYMOUS).into_iter();
    let anonymous = anonymous
        .map(|mount| format!("the anonymous volume {} of {}", mount.target, mount.service));
    directories.chain(anonymous).collect()
}
