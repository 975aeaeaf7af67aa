//! Gives the containers their grace periods before `swarmer uninstall` dissolves a Swarm or restarts Docker.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmer_plan::spec::grace::{self, DEFAULT_GRACE, StoppingContainer, UNKNOWN_GRACE};
use swarmer_runtime::task::clock;

use super::host::Host;
use crate::failure::Failure;

/// Prints each service's name and grace period. Only a manager with a quorum succeeds.
const GRACE_PERIODS: &str = "ids=$(timeout 30 docker service ls -q) && echo $ids | xargs -r timeout 30 docker service inspect \
    --format '{{.Spec.Name}} {{json .Spec.TaskTemplate.ContainerSpec.StopGracePeriod}}'";
const ALL_NODES: &str = "$(docker node ls -q)";
const OWN_NODE: &str = "timeout 30 docker info --format '{{.Swarm.NodeID}}'";
/// Takes nodes, and prints for each the command that gives it its present availability.
const AVAILABILITIES: &str = "timeout 30 docker node inspect \
    --format 'docker node update --availability {{.Spec.Availability}} {{.ID}}'";
const RUNNING: &str =
    "timeout 30 docker ps --format '{{.Label \"com.docker.swarm.service.name\"}}'";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A working manager, and the grace periods of its services.
struct Swarm<'h> {
    manager: &'h Host,
    periods: BTreeMap<String, Duration>,
}

/// Drains all nodes, and waits for the containers on these hosts. The agents must have stopped.
pub(super) async fn stop(hosts: &[&Host]) -> Result<(), Failure> {
    let Some(swarm) = Swarm::find(hosts).await else {
        return Ok(());
    };
    swarm.manager.print("Draining all nodes of the Swarm");
    swarm.drain(ALL_NODES, hosts).await
}

/// Runs `restart`, which restarts Docker on one of the `hosts` of a Swarm that is kept. Docker gives each container only
/// the default grace period then, so a host with a longer one is drained meanwhile.
pub(super) async fn stop_during(
    host: &Host,
    hosts: &[&Host],
    restart: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let Some(swarm) = Swarm::find(hosts).await else {
        return restart.await;
    };
    let running = swarm.running(host).await?;
    if running
        .iter()
        .all(|container| container.grace <= DEFAULT_GRACE)
    {
        return restart.await;
    }
    let node = host.shell.run(OWN_NODE, b"").await?.trim().to_owned();
    // This node is activated first, so that its tasks return to their data.
    let list = format!("{AVAILABILITIES} {node} $(docker node ls -q | grep -vx {node})");
    let commands = swarm.manager.shell.run(&list, b"").await?;
    let activate = Vec::from_iter(commands.lines()).join(" && sleep 2 && ");
    host.print(&format!(
        "Draining this node, and pausing the others. If this is interrupted, run on a manager: {activate}"
    ));
    let restarted = async {
        swarm.drain(&node, &[host]).await?;
        restart.await
    };
    let restarted = restarted.await;
    let when_ready = format!(
        "for try in $(seq 60); do timeout 10 docker node inspect --format '{{{{.Status.State}}}}' {node} \
         | grep -qx ready && break; sleep 2; done; {activate}"
    );
    let activated = swarm.manager.shell.run(&when_ready, b"").await;
    restarted.and(activated.map(drop))
}

impl<'h> Swarm<'h> {
    /// Returns `None` if there is no service or no working manager.
    async fn find(hosts: &[&'h Host]) -> Option<Self> {
        for manager in hosts {
            let Ok(listed) = manager.shell.run(GRACE_PERIODS, b"").await else {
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
            return (!periods.is_empty()).then_some(Self { manager, periods });
        }
        None
    }

    async fn running(&self, host: &Host) -> Result<Vec<StoppingContainer>, Failure> {
        let running = host.shell.run(RUNNING, b"").await?;
        let containers = running.split_whitespace().map(|service| StoppingContainer {
            service: service.to_owned(),
            grace: self.periods.get(service).copied().unwrap_or(UNKNOWN_GRACE),
        });
        Ok(containers.collect())
    }

    /// Drains the `nodes`, and waits for the containers on the `hosts`. All nodes are paused first, so that no task
    /// starts on another node.
    async fn drain(&self, nodes: &str, hosts: &[&Host]) -> Result<(), Failure> {
        for (state, nodes) in [("pause", ALL_NODES), ("drain", nodes)] {
            let update = format!(
                "for node in {nodes}; do timeout 30 docker node update --availability {state} $node || exit; done"
            );
            self.manager.shell.run(&update, b"").await?;
        }
        let begun = clock::now();
        for host in hosts {
            let mut printed = String::new();
            while let Some(waiting) = grace::awaited(&self.running(host).await?, begun.elapsed()) {
                if waiting != printed {
                    host.print(&waiting);
                    printed = waiting;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}
