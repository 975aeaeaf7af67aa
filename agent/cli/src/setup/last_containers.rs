//! Gives the containers their grace periods before `swarmer uninstall` dissolves a Swarm, which would kill them.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmer_plan::spec::grace::{self, DEFAULT_GRACE, StoppingContainer, UNKNOWN_GRACE};
use swarmer_runtime::task::clock;

use super::host::Host;
use crate::failure::Failure;

/// Prints each service's name and grace period. Only a manager with a quorum succeeds.
const GRACE_PERIODS: &str = "ids=$(timeout 30 docker service ls -q) && echo $ids | xargs -r timeout 30 docker service inspect \
    --format '{{.Spec.Name}} {{json .Spec.TaskTemplate.ContainerSpec.StopGracePeriod}}'";
/// All nodes are paused first, so that no task starts on another node.
const DRAIN: &str = "for state in pause drain; do for node in $(docker node ls -q); do \
    timeout 30 docker node update --availability $state $node || exit; done; done";
const RUNNING: &str =
    "timeout 30 docker ps --format '{{.Label \"com.docker.swarm.service.name\"}}'";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Drains all nodes, and waits for the containers on these hosts. The agents must have stopped.
pub(super) async fn stop(hosts: &[&Host]) -> Result<(), Failure> {
    let Some(periods) = drain(hosts).await? else {
        return Ok(());
    };
    let begun = clock::now();
    for host in hosts {
        let mut printed = String::new();
        loop {
            let running = host.shell.run(RUNNING, b"").await?;
            let containers: Vec<_> = running
                .split_whitespace()
                .map(|service| StoppingContainer {
                    service: service.to_owned(),
                    grace: periods.get(service).copied().unwrap_or(UNKNOWN_GRACE),
                })
                .collect();
            let Some(waiting) = grace::awaited(&containers, begun.elapsed()) else {
                break;
            };
            if waiting != printed {
                host.print(&waiting);
                printed = waiting;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns the services' grace periods, or `None` if there is no service or no working manager.
async fn drain(hosts: &[&Host]) -> Result<Option<BTreeMap<String, Duration>>, Failure> {
    for host in hosts {
        let Ok(listed) = host.shell.run(GRACE_PERIODS, b"").await else {
            continue;
        };
        let periods: BTreeMap<_, _> = listed
            .lines()
            .filter_map(|line| line.split_once(' '))
            .map(|(name, nanos)| {
                let grace = nanos.parse().map_or(DEFAULT_GRACE, Duration::from_nanos);
                (name.to_owned(), grace)
            })
            .collect();
        if periods.is_empty() {
            break;
        }
        host.print("Draining all nodes of the Swarm");
        host.shell.run(DRAIN, b"").await?;
        return Ok(Some(periods));
    }
    Ok(None)
}
