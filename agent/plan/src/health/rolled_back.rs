//! Findings about servers whose disks were rolled back (safety.md, R13).

use swarmer_core::model::Finding;
use swarmer_core::model::cluster_status::{ClusterStatus, ServerRollback};

use crate::codes;

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let servers = status.rolled_back.iter();
    servers
        .map(|(name, rollback)| finding(status, name, rollback))
        .collect()
}

fn finding(status: &ClusterStatus, name: &str, rollback: &ServerRollback) -> Finding {
    let by_hand = format!(
        "stop the agent and Docker on {name}, move `raft` out of the agent's data directory and `swarm` out of Docker's, list the other servers under `join` and set `expect: 3` in its configuration, and start both"
    );
    if rollback.has_diverged {
        return Finding::fails(codes::SERVER_DIVERGED, name, "has writes that the other servers have lost")
            .evidence("The other servers were rolled back to an earlier state, and have continued from there.")
            .cost("The server does not vote. Nothing has been discarded.")
            .next(format!(
                "To continue from the state of {name}, shut the other servers down, run `swarmer recover` as root on {name}, and start them again. To keep their state instead, {by_hand}."
            ));
    }
    let mut intact = status
        .members
        .iter()
        .filter(|member| member.role == "server" && !status.rolled_back.contains_key(&member.name));
    let survivor = intact
        .clone()
        .find(|member| member.name == status.node)
        .or_else(|| intact.next());
    let next = match &rollback.obstacle {
        _ if status.leader.is_none() => format!(
            "The server rejoins by itself if the others have a quorum. Otherwise, start the servers that are down. If there is still no leader, run `swarmer recover` as root on {}.",
            survivor.map_or(name, |one| &one.name)
        ),
        Some(why) => format!("The server cannot rejoin: {why}. Put a token from `swarmer token create server` into its configuration, and restart its agent."),
        None if rollback.is_suspended => "The server rejoins by itself as soon as the other Swarm managers have a quorum, and no other server is rejoining.".to_owned(),
        None => format!("A server with Swarmer 0.5.0 or later rejoins by itself. Otherwise, {by_hand}."),
    };
    Finding::fails(
        codes::SERVER_ROLLED_BACK,
        name,
        "was rolled back to an earlier state of its disk",
    )
    .evidence("Its Raft log lacks entries that it had acknowledged.")
    .cost("The server does not count toward the quorum. Nothing has been discarded.")
    .next(next)
}
