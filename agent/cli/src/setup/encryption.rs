//! Decides whether the cluster's overlay networks are encrypted.

use std::collections::BTreeMap;
use std::net::IpAddr;

use futures_util::future::join_all;
use swarmer_core::model::{MemberSummary, is_public};
use swarmer_plan::network::encryption::{MATCH_ENGINES, incompatible_engines};
use swarmer_plan::network::esp::{self, EspReport, EspRequest};
use swarmer_plan::network::probes::OVERLAY_PROBES;
use swarmer_runtime::pki::random;

use super::plan::Plan;
use super::report;
use crate::failure::Failure;
use crate::hosts::changes::Change;
use crate::hosts::host_problems::{self, Problem};
use crate::hosts::node_config::DEFAULT_DATA_PORT;
use crate::terminal::{consent, output};

const PROBE_SECONDS: u64 = 10;
const NEXT: &str = "Allow IP protocol 50 (ESP) between the hosts, and check that their kernels have the module esp4.";

pub(super) enum Encryption {
    AlreadyOn,
    TurnOn,
    Declined,
    /// ESP does not work, for these reasons.
    Impossible(Vec<String>),
}

impl Encryption {
    /// For `init`, on a cluster that does not encrypt yet.
    pub(super) async fn test(plan: &Plan) -> Result<Self, Failure> {
        let mut problems = probe(plan, &plan.survey.addresses).await?;
        problems.extend(old_engines(plan));
        Ok(if problems.is_empty() {
            Self::TurnOn
        } else {
            Self::Impossible(problems)
        })
    }

    /// Checks that new hosts can take part in a cluster that encrypts. Packets are exchanged only with `peers`,
    /// because there is no shell on the other members.
    pub(super) async fn require(plan: &Plan, peers: &[IpAddr]) -> Result<Self, Failure> {
        let is_complete = plan
            .parts()
            .all(|part| part.candidate.membership().is_some());
        let problems = if is_complete {
            Vec::new()
        } else {
            probe(plan, peers).await?
        };
        if problems.is_empty() {
            return Ok(Self::AlreadyOn);
        }
        let text = format!(
            "the cluster encrypts its overlay networks, which requires ESP. {}",
            problems.join(" ")
        );
        Err(Failure::new(text, NEXT))
    }

    pub(super) fn is_on(&self) -> bool {
        matches!(self, Self::AlreadyOn | Self::TurnOn)
    }

    /// The warning for hosts that join a cluster whose setting is already decided.
    pub(super) fn warning(&self, plan: &Plan, members: &[MemberSummary]) -> Option<Problem> {
        if self.is_on() {
            self.engine_warning(plan, members)
        } else {
            plaintext_warning(plan)
        }
    }

    /// Warns of Docker Engines that cannot encrypt to each other. A distribution may have patched its engine, so only
    /// the check at the end decides. `members` are the cluster's other nodes.
    pub(super) fn engine_warning(&self, plan: &Plan, members: &[MemberSummary]) -> Option<Problem> {
        let new = plan.parts().filter_map(|part| {
            let engine = part.candidate.facts.engine()?;
            Some((part.node.name.as_str(), engine.version.clone()))
        });
        let mut all: BTreeMap<&str, String> = new.collect();
        for member in members {
            let engine = member
                .fact(OVERLAY_PROBES)
                .unwrap_or_default()
                .encrypting_engine;
            all.entry(&member.name).or_insert(engine);
        }
        let all: Vec<(&str, &str)> = all
            .iter()
            .map(|(name, version)| (*name, version.as_str()))
            .collect();
        let text = incompatible_engines(&all).filter(|_| self.is_on())?;
        Some(host_problems::warning(text, MATCH_ENGINES))
    }

    pub(super) fn text(&self) -> String {
        match self {
            Self::AlreadyOn => "Encryption of overlay networks: on.".to_owned(),
            Self::TurnOn => {
                "Encryption of overlay networks: will be turned on. The test of ESP has passed."
                    .to_owned()
            }
            Self::Declined => "Encryption of overlay networks: off.".to_owned(),
            Self::Impossible(problems) => {
                format!(
                    "Encryption of overlay networks: off, because ESP does not work.\n  {}",
                    problems.join("\n  ")
                )
            }
        }
    }

    /// Unencrypted traffic between public addresses needs its own consent, which `--yes` does not give.
    pub(super) fn confirm(&self, plan: &Plan, can_ask: bool) -> Result<(), Failure> {
        if !matches!(self, Self::Impossible(_)) || !crosses_internet(plan) || !plan.has_changes() {
            return Ok(());
        }
        let cost =
            "traffic between containers on different hosts would cross public networks unencrypted";
        if can_ask && consent::has_terminal() {
            output::note(&format!("Without ESP, {cost}."));
            if consent::is_yes(&consent::prompt("Continue without encryption? [y/N] ")?) {
                return Ok(());
            }
        }
        Err(Failure::new(
            format!("ESP does not work between the hosts, so {cost}"),
            format!("{NEXT} To continue without encryption, add --no-encryption."),
        ))
    }
}

/// Old engines encrypt only the default port, so they do not protect a Swarm with another one.
fn old_engines(plan: &Plan) -> Vec<String> {
    const FIRST_SAFE_MAJOR: u32 = 25;
    let port = plan.layout.cluster.data_port;
    let old = plan.parts().filter(|_| port != DEFAULT_DATA_PORT).filter_map(|part| {
        let version = &part.candidate.facts.engine()?.version;
        let major: u32 = version.split('.').next()?.parse().ok()?;
        let host = part.host.label();
        (major < FIRST_SAFE_MAJOR).then(|| format!("Docker {version} on {host} may not encrypt traffic on the Swarm's data port {port}."))
    });
    old.collect()
}

/// For hosts that are added to a cluster that does not encrypt.
fn plaintext_warning(plan: &Plan) -> Option<Problem> {
    crosses_internet(plan).then(|| {
        host_problems::warning(
            "traffic between containers on different hosts crosses public networks unencrypted",
            "If ESP passes between the hosts, run `swarmer swarm encryption on`.",
        )
    })
}

fn crosses_internet(plan: &Plan) -> bool {
    let addresses = plan.all_addresses();
    addresses.len() > 1 && addresses.into_iter().any(is_public)
}

async fn probe(plan: &Plan, peers: &[IpAddr]) -> Result<Vec<String>, Failure> {
    let nonce = random::u128() as u64;
    let probes = plan.parts().map(|part| async move {
        let request = EspRequest {
            address: part.node.address,
            hosts: peers.to_vec(),
            nonce,
            seconds: PROBE_SECONDS,
            opens_firewall: part.changes.iter().any(Change::is_firewall),
        };
        let report: EspReport = part.host.ask("esp", &request).await?;
        Ok((part.host.label().to_owned(), report))
    });
    let reports = report::all(join_all(probes).await)?;
    Ok(match peers {
        // Each report is judged alone, because the hosts did not send to each other.
        [] => reports.chunks(1).flat_map(esp::problems).collect(),
        _ => esp::problems(&reports),
    })
}
