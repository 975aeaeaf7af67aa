//! `/v1/status/*` (<https://developer.hashicorp.com/consul/api-docs/status>).

use swarmer_core::model::SERF_HEALTH;
use swarmer_core::state::State;

use crate::base::{Api, Outcome, Reply, Request};

/// The address of the leader's RPC port; empty if no leader is known.
pub(crate) fn leader_address(api: &Api, state: &State) -> String {
    let leader = api.store().contact().leader;
    leader
        .and_then(|leader| match state.member(leader) {
            Some(member) => Some(member.rpc()),
            None => (leader == api.node().id).then(|| api.node().rpc()),
        })
        .map_or_default(|address| address.to_string())
}

pub async fn leader(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let address = leader_address(&api, &api.store().state());
    Ok(Reply::json(&address))
}

pub async fn peers(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let state = api.store().state();
    let mut peers: Vec<_> = state.servers().map(|member| member.rpc()).collect();
    peers.sort_unstable();
    let peers: Vec<_> = peers.iter().map(ToString::to_string).collect();
    Ok(Reply::json(&peers))
}

/// The status of a node's `serfHealth`, which follows its lease.
pub fn lease_check(state: &State, node: &str) -> Option<&'static str> {
    let check = state.catalog().check(node, SERF_HEALTH)?;
    Some(check.status.as_str())
}
