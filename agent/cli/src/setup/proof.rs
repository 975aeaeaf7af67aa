//! The checks at the end of a setup, with real containers: each host pulls from the registry, resolves a name in a
//! container, and exchanges full-size packets over an overlay network. They need no Internet access.

mod ports;

use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::future::join_all;
use swarmer_core::model::list;
use swarmer_plan::network::encryption::{MATCH_ENGINES, OverlayDefaults, incompatible_engines};
use swarmer_plan::network::probes::smallest_mtu;
use swarmer_plan::node_checks::registry_names;
use swarmer_runtime::pki::random;

use super::host::{self, Host};
use super::plan::{Part, Plan};
use super::report;
use super::shell::Process;
use crate::client::check_containers::CheckEngine;
use crate::client::engines::Engine;
use crate::failure::Failure;
use crate::hosts::changes::overriding_flag;
use crate::hosts::host_problems::{Problem, error, warning};
use crate::hosts::protocol::{Check, Checked, Crossing, Overlay};
use crate::terminal::output;
pub(super) const DEFAULT_REGISTRY_PORT: u16 = 5000;
/// Engines that have restarted at the same time find each other again only after a minute.
const REJOIN_ATTEMPTS: u32 = 5;
const REJOIN_PAUSE: Duration = Duration::from_secs(15);

/// Where the overlay network of the check is created.
pub(super) enum Manager<'h> {
    Host(&'h Host),
    /// A member that is not among the hosts. It runs a container too.
    Member(Engine),
    Unreachable(Failure),
    None,
}

pub(super) struct Proof<'p> {
    pub(super) plan: &'p Plan,
    pub(super) is_encrypted: bool,
    /// Whether this command has created the Swarm.
    pub(super) is_new_swarm: bool,
}

/// A container on the overlay network.
#[derive(Clone)]
struct End {
    node: String,
    address: Ipv4Addr,
    engine: String,
}

impl Proof<'_> {
    pub(super) async fn run(&self, manager: Manager<'_>) -> Result<(), Failure> {
        output::line("Checking the registry, DNS and the network with a container on each host")?;
        let overlay = self.overlay().await?;
        let problems = match manager {
            Manager::Host(host) => {
                let mut network = host.start("overlay", &overlay).await?;
                let inactive: Vec<String> = host.read(&mut network).await?;
                let problems = self.check(Some(&overlay.name), None, &inactive).await;
                let _ = network.finish().await;
                problems
            }
            Manager::Member(engine) => self.check_with(engine, &overlay).await,
            Manager::Unreachable(cause) => self.check_alone(&cause).await,
            Manager::None => self.check(None, None, &[]).await,
        };
        let mut problems = problems?;
        problems.extend(ports::warnings(self.plan).await?);
        report::check(problems)?.iter().for_each(report::warn);
        Ok(())
    }

    /// The network has the settings that a deploy would give it.
    async fn overlay(&self) -> Result<Overlay, Failure> {
        let mut host_mtu = None;
        if let Some(part) = self.plan.parts().next() {
            let status = part.host.status().await?;
            host_mtu = smallest_mtu(status.members.iter().map(|member| &member.report));
        }
        Ok(Overlay {
            name: format!("swarmer-check-{:08x}", random::u64() as u32),
            defaults: OverlayDefaults {
                encrypted: self.is_encrypted,
                host_mtu,
            },
            is_new_swarm: self.is_new_swarm,
        })
    }

    async fn check_with(&self, engine: Engine, overlay: &Overlay) -> Result<Vec<Problem>, Failure> {
        let node = engine.name.clone();
        let engine = CheckEngine::new(engine);
        if let Err(cause) = engine.create_network(overlay).await {
            return self.check_alone(&cause).await;
        }
        let problems = match engine.start_without_registry(&overlay.name).await {
            Ok(container) => {
                let partner = container.address.map(|address| End {
                    node,
                    address,
                    engine: container.engine.clone(),
                });
                let problems = self.check(Some(&overlay.name), partner, &[]).await;
                engine.remove(&container).await;
                problems
            }
            Err(cause) => self.check_alone(&cause).await,
        };
        engine.remove_network(&overlay.name).await;
        problems
    }

    async fn check_alone(&self, cause: &Failure) -> Result<Vec<Problem>, Failure> {
        let mut problems = self.check(None, None, &[]).await?;
        problems.push(warning(
            format!("the overlay network was not checked, because no container could be started on another node: {cause}"),
            "The nodes also check it themselves. Run `swarmer status` in two minutes.",
        ));
        Ok(problems)
    }

    /// The containers are gone when this returns.
    async fn check(
        &self,
        network: Option<&str>,
        partner: Option<End>,
        inactive: &[String],
    ) -> Result<Vec<Problem>, Failure> {
        let mut attempts = 0;
        loop {
            let (problems, is_blocked) =
                self.check_once(network, partner.clone(), inactive).await?;
            if !is_blocked || attempts == REJOIN_ATTEMPTS || !self.has_restarted_engine().await {
                return Ok(problems);
            }
            if attempts == 0 {
                output::line(
                    "Waiting for Docker to rejoin the overlay networks after its restart",
                )?;
            }
            attempts += 1;
            tokio::time::sleep(REJOIN_PAUSE).await;
        }
    }

    /// Whether a host's engine was started in the last two minutes, and after it had got its Swarm certificate.
    async fn has_restarted_engine(&self) -> bool {
        let answers = self.plan.parts().map(async |part| {
            let root = shlex::try_quote(&part.candidate.facts.engine()?.data_root).ok()?;
            let script = format!(
                "find /var/run/docker.pid -mmin -2 -newer {root}/swarm/certificates/swarm-node.crt"
            );
            part.host.shell.run(&script, b"").await.ok()
        });
        let mut found = join_all(answers).await.into_iter().flatten();
        found.any(|path| !path.trim().is_empty())
    }

    /// Also returns whether no packet at all crosses between some nodes.
    async fn check_once(
        &self,
        network: Option<&str>,
        partner: Option<End>,
        inactive: &[String],
    ) -> Result<(Vec<Problem>, bool), Failure> {
        let mut starts = Vec::new();
        let mut problems = Vec::new();
        for part in self.plan.parts() {
            match obstacle(&part, inactive) {
                Some(cause) => problems.push(warning(
                    format!("{} was not checked, because {cause}", part.node.name),
                    "The nodes also check their network themselves. Run `swarmer status` in two minutes.",
                )),
                None => starts.push(self.start(part, network)),
            }
        }
        let mut started = Vec::new();
        let mut errors = Vec::new();
        for result in join_all(starts).await {
            match result {
                Ok(one) => started.push(one),
                Err(failure) => errors.push(Err::<(), _>(failure)),
            }
        }
        let checked = started.iter();
        problems.extend(checked.filter_map(|(part, _, checked)| dns_problem(part, checked)));
        let own = started.iter().filter_map(|(part, _, checked)| {
            Some(End {
                node: part.node.name.clone(),
                address: checked.address?,
                engine: checked.engine.clone(),
            })
        });
        let ends: Vec<End> = own.chain(partner).filter(|_| network.is_some()).collect();
        let pings = started
            .iter_mut()
            .map(|(part, process, _)| ping(part, process, &ends));
        let crossings = report::all(join_all(pings).await);
        join_all(started.iter_mut().map(|(_, process, _)| process.finish())).await;
        report::all(errors)?;
        let crossings = crossings?.concat();
        problems.extend(self.overlay_problem(&crossings, &ends));
        let is_blocked = crossings
            .iter()
            .any(|(_, crossing)| *crossing == Crossing::None);
        Ok((problems, is_blocked))
    }

    async fn start<'p>(
        &self,
        part: Part<'p>,
        network: Option<&str>,
    ) -> Result<(Part<'p>, Process, Checked), Failure> {
        let cluster = &self.plan.layout.cluster;
        let [registry, ..] = registry_names(&cluster.stack, &cluster.dc);
        let config = part.candidate.membership();
        let request = Check {
            registry,
            registry_port: config.map_or(DEFAULT_REGISTRY_PORT, |config| config.listen.registry),
            network: network.map(str::to_owned),
        };
        let mut process = part.host.start("check", &request).await?;
        let checked = part.host.read(&mut process).await?;
        Ok((part, process, checked))
    }

    /// `crossings` has the result for each pair of nodes.
    fn overlay_problem(
        &self,
        crossings: &[([String; 2], Crossing)],
        ends: &[End],
    ) -> Option<Problem> {
        let worst = crossings.iter().map(|(_, crossing)| *crossing).min()?;
        let failed = crossings.iter().filter(|(_, crossing)| *crossing == worst);
        let mut pairs: Vec<String> = failed
            .map(|(pair, _)| format!("between {}", pair.join(" and ")))
            .collect();
        pairs.sort();
        pairs.dedup();
        let pairs = list(&pairs.iter().map(String::as_str).collect::<Vec<_>>());
        let engines: Vec<(&str, &str)> =
            ends.iter().map(|end| (&*end.node, &*end.engine)).collect();
        let incompatible = incompatible_engines(&engines).filter(|_| self.is_encrypted);
        let esp = if self.is_encrypted {
            " and IP protocol 50 (ESP)"
        } else {
            ""
        };
        Some(match (worst, incompatible) {
            (Crossing::FullSize, _) => return None,
            (Crossing::None, Some(text)) => error(text, MATCH_ENGINES),
            (Crossing::None, None) => error(
                format!("no packet crosses an overlay network {pairs}"),
                format!(
                    "Allow {}/udp, 7946/tcp, 7946/udp{esp} between all nodes, in their firewalls and at your provider. On VMware, choose another docker.data_port.",
                    self.plan.layout.cluster.data_port
                ),
            ),
            (Crossing::OnlySmall, _) => error(
                format!(
                    "full-size packets do not cross an overlay network {pairs}, although small ones do"
                ),
                "The network between these hosts has a smaller MTU than their interfaces. Lower the interfaces' MTU: in two minutes, `swarmer status` names one that works.",
            ),
        })
    }
}

/// Why a healthy node cannot run the check's container.
fn obstacle(part: &Part<'_>, inactive: &[String]) -> Option<&'static str> {
    let swarm = part.candidate.swarm();
    let config = part.candidate.membership();
    if swarm.is_some_and(|swarm| inactive.contains(&swarm.node_id)) {
        return Some("it is drained or paused");
    }
    config
        .filter(|config| !config.registry.enabled)
        .map(|_| "its registry is off")
}

/// Returns the result for each other container, with the two nodes' names in order.
async fn ping(
    part: &Part<'_>,
    process: &mut Process,
    ends: &[End],
) -> Result<Vec<([String; 2], Crossing)>, Failure> {
    let others: Vec<&End> = ends
        .iter()
        .filter(|end| end.node != part.node.name)
        .collect();
    let addresses: Vec<Ipv4Addr> = others.iter().map(|end| end.address).collect();
    host::send(process, &addresses).await?;
    let crossings: Vec<Crossing> = part.host.read(process).await?;
    let pairs = others.into_iter().map(|other| {
        let mut pair = [part.node.name.clone(), other.node.clone()];
        pair.sort();
        pair
    });
    Ok(pairs.zip(crossings).collect())
}

fn dns_problem(part: &Part<'_>, checked: &Checked) -> Option<Problem> {
    // The plan has already warned of an engine whose DNS setting cannot be changed.
    let is_known = part
        .candidate
        .facts
        .engine()
        .and_then(overriding_flag)
        .is_some();
    (!checked.resolves && !is_known).then(|| {
        part.candidate.error(
            "a container cannot resolve the cluster's names",
            "Allow port 53 from the interfaces docker0, docker_gwbridge and br-* in the host's firewall.",
        )
    })
}
