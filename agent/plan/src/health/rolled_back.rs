//! Findings about servers whose disks were rolled back (safety.md, R13).

use swarmer_core::model::cluster_status::{ClusterStatus, ServerRollback};
use swarmer_core::model::{Finding, FindingCode};

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let servers = status.rolled_back.iter();
    servers
        .map(|(name, rollback)| finding(status, name, rollback))
        .collect()
}

fn finding(status: &ClusterStatus, name: &str, rollback: &ServerRollback) -> Finding {
    if rollback.has_diverged {
        return Finding::fails(FindingCode::ServerDiverged, name, "has writes that the other servers have lost")
            .evidence("The other servers were rolled back to an earlier state, and have continued from there.")
            .cost("The server does not vote. Nothing has been discarded.")
            .steps([
                format!("To continue from the state of {name}, shut the other servers down, run `swarmer recover` as root on {name}, and start them again. Skip the other steps."),
                format!("To keep their state instead, stop the agent and Docker on {name}."),
                "Move `raft` out of the agent's data directory, and `swarm` out of Docker's.".to_owned(),
                "List the other servers under `join` and set `expect: 3` in its configuration.".to_owned(),
                "Start the agent and Docker.".to_owned(),
            ]);
    }
    let mut intact = status
        .servers()
        .filter(|member| !status.rolled_back.contains_key(&member.name));
    let survivor = intact
        .clone()
        .find(|member| member.name == status.node)
        .or_else(|| intact.next());
    let steps = match &rollback.obstacle {
        _ if status.leader.is_none() => vec![
            "The server rejoins by itself if the others have a quorum. Otherwise, start the servers that are down.".to_owned(),
            format!("If there is still no leader, run `swarmer recover` as root on {}.", survivor.map_or(name, |one| &one.name)),
        ],
        Some(why) => vec![
            format!("The server cannot rejoin: {why}. Put a token from `swarmer token create server` into its configuration."),
            "Restart its agent.".to_owned(),
        ],
        None => vec!["The server rejoins by itself as soon as the other Swarm managers have a quorum, and no other server is rejoining.".to_owned()],
    };
    Finding::fails(
        FindingCode::ServerRolledBack,
        name,
        "was rolled back to an earlier state of its disk",
    )
    .evidence("Its Raft log lacks entries that it had acknowledged.")
    .cost("The server does not count toward the quorum. Nothing has been discarded.")
    .steps(steps)
}
