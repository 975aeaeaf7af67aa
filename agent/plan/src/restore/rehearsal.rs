//! How the rehearsal of a restore differs from a restore (safety.md, E4).

use std::collections::BTreeSet;
use std::net::IpAddr;

use swarmer_core::model::Op;
use swarmer_core::state::{RecordError, State};

use super::services::{StoppedService, stop_by_constraint};
use crate::alerts::targets::TARGETS;
use crate::deploys::start_check::start_command;
use crate::network::firewall::REHEARSAL_TABLE;
use crate::offsite::OFFSITE;
use crate::operations::change_check::unstoppable;
use crate::proxy::zone::ZONE;
use crate::spec::Spec;
use crate::spec::replicas::Replicas;

pub const READ_ONLY: &str =
    "this cluster is the rehearsal of a restore, so it writes to no repository outside itself";

/// The rules see the addresses that a former manager's is forwarded to. A node may still be an SSH jump host.
pub fn rules(original: &BTreeSet<IpAddr>) -> String {
    let chain = |hook, exception, side, verdict| {
        let rules = original.iter().map(|address| {
            let family = if address.is_ipv4() { "ip" } else { "ip6" };
            format!("{family} {side} {address} {verdict}")
        });
        format!(
            "chain {hook} {{\ntype filter hook {hook} priority 0\n{exception}\n{}\n}}\n",
            Vec::from_iter(rules).join("\n")
        )
    };
    let chains = [
        chain("input", "tcp dport 22 accept", "saddr", "drop"),
        chain("output", "tcp sport 22 accept", "daddr", "reject"),
        chain("forward", "", "daddr", "reject"),
    ];
    format!("table inet {REHEARSAL_TABLE} {{\n{}}}\n", chains.concat())
}

/// Without their tokens, the original cluster's machines and operators cannot enter the rehearsal by mistake.
pub(super) fn changes(state: &State) -> Result<Vec<Op>, RecordError> {
    let revocations = state.tokens().map(|token| Op::TokenRevoke(token.id));
    Ok(revocations
        .chain([
            TARGETS.put(None, None)?,
            OFFSITE.put(None, None)?,
            ZONE.put(None, None)?,
        ])
        .collect())
}

/// Stops a service that a restore would start, or pauses its schedule.
pub fn stop_service(spec: &mut Spec) -> Option<StoppedService> {
    let name = spec.name().to_owned();
    let replicas = Replicas::of_spec(spec).map_or(1, |count| count.asked);
    if crate::jobs::job_of(spec).is_some()
        || spec.is_stopped()
        || spec.retirement().is_some()
        || replicas == 0 && !spec.is_job_template()
    {
        return None;
    }
    if unstoppable(spec).is_some() {
        stop_by_constraint(spec);
    } else {
        spec.stop(replicas);
    }
    let start = start_command(spec);
    let reasons = vec!["this is a rehearsal".to_owned()];
    Some(StoppedService {
        name,
        reasons,
        start,
    })
}
