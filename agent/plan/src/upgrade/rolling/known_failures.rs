//! Recognises the failures that already existed when a rolling upgrade began.
//!
//! The upgrade stores those findings by code and as sentences. Versions before 0.4.0 have only the sentences, and
//! word them differently, so sentences are normalised before they are compared.

use std::collections::BTreeSet;

use swarmer_core::model::Finding;

use crate::codes;

/// Phrases of 0.1.0 and 0.2.0, each with its current wording. An upgrade that begins on servers without codes
/// recognises a reworded finding (see `health::in_the_way`) only if its released wording is here.
const REWORDED: [(&str, &str); 6] = [
    (" is on ", " is unavailable: node "),
    (", which is silent", " is unreachable"),
    (" is silent", " is unreachable"),
    (" are silent", " are unreachable"),
    (" was silent too often", " has been unreachable repeatedly"),
    (
        " has stopped its agent to start it again",
        " is restarting its agent",
    ),
];

/// The code and subject of a finding, if they identify the failure. The nodes that a new leader waits for are not
/// in the subject, and after another election they are a new failure.
pub(super) fn identity(finding: &Finding) -> Option<String> {
    let code = finding.code.as_str();
    (!code.is_empty() && code != codes::LEADER_AWAITS_REPORTS)
        .then(|| format!("{code} {}", without_numbers(&finding.subject)))
}

/// The findings among `failing` that are not in `known`, in their current wording.
pub(super) fn new_failures(
    known: &BTreeSet<String>,
    failing: impl Iterator<Item = String>,
) -> Vec<String> {
    let known = known.iter().map(|text| without_numbers(&reworded(text)));
    let known: BTreeSet<String> = known.collect();
    failing
        .map(|text| reworded(&text))
        .filter(|text| !known.contains(&without_numbers(text)))
        .collect()
}

fn reworded(finding: &str) -> String {
    let replace = |text: String, (old, new): &(&str, &str)| text.replace(old, new);
    REWORDED.iter().fold(finding.to_owned(), replace)
}

/// Findings contain counts and amounts. A finding with other numbers is still the same failure.
fn without_numbers(finding: &str) -> String {
    let is_number = |word: &str| word.chars().all(|c| c.is_ascii_digit() || c == '.');
    let words = finding.split(' ').filter(|word| !is_number(word));
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{ClusterStatus, MemberSummary, NodeId};

    use super::*;
    use crate::volumes::{Summary, VOLUMES_PINNED};
    use crate::{facts, health};

    /// What this version finds in a cluster with one server, volume `db` on `w1`, and these workers.
    fn findings(workers: u128, change: fn(&mut MemberSummary)) -> Vec<String> {
        let member = |number: u128| MemberSummary {
            id: NodeId::from_u128(number),
            name: format!("w{number}"),
            role: "worker".into(),
            status: "alive".into(),
            health: Some("passing".into()),
            report: [(facts::ENGINE_ROLE.key.into(), "off".into())].into(),
            ..MemberSummary::default()
        };
        let volume = Summary {
            name: "db".into(),
            owner: "w1".into(),
            node: Some(NodeId::from_u128(1)),
            ..Summary::default()
        };
        let mut members: Vec<_> = (0..=workers).map(member).collect();
        members[0].role = "server".into();
        let volumes = serde_json::to_string(&[volume]).unwrap();
        members[0].report.insert(VOLUMES_PINNED.key.into(), volumes);
        members[1..].iter_mut().for_each(change);
        let status = ClusterStatus {
            cluster: Some("c".into()),
            leader: Some("w0".into()),
            members,
            ..ClusterStatus::default()
        };
        let findings = health::findings(&status);
        findings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_known_failure_is_recognised_in_the_wording_of_either_version() {
        let volume = "volume db is on w1, which is silent";
        let lapse: fn(&mut MemberSummary) = |worker| worker.status = "lapsed".into();
        for (released, current) in [
            (vec!["w1 is silent", volume], findings(1, lapse)),
            (vec!["4 workers are silent", volume], findings(4, lapse)),
            (
                vec!["w1 was silent too often"],
                findings(1, |worker| worker.proving = Some(1)),
            ),
            (
                vec!["w1 has stopped its agent to start it again"],
                findings(1, |worker| worker.restarting = true),
            ),
        ] {
            let released: Vec<String> = released.into_iter().map(str::to_owned).collect();
            let new = |known: &[String], failing: &[String]| {
                new_failures(&known.iter().cloned().collect(), failing.iter().cloned())
            };
            assert_eq!(new(&released, &current), [""; 0]);
            assert_eq!(new(&current, &released), [""; 0]);
            // A new failure has one wording, so the watcher's timer survives a change of the server.
            assert_eq!(new(&[], &released), current);
            assert_eq!(new(&[], &current), current);
        }
    }

    #[test]
    fn the_same_problem_on_another_node_is_new() {
        let known = BTreeSet::from(["w1 is silent".to_owned()]);
        let failing = ["w1 is unreachable", "w2 is unreachable"].map(str::to_owned);
        let new = new_failures(&known, failing.into_iter());
        assert_eq!(new, ["w2 is unreachable"]);
    }
}
