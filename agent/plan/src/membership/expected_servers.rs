//! What follows from another number of servers that should vote.

use swarmer_core::model::{ClusterStatus, Impact};

/// `voters`: how many shall vote from now on.
pub fn impact(status: &ClusterStatus, voters: usize) -> Impact {
    let servers = status.servers().count();
    let vote = status.voters.len();
    let mut costs = Vec::new();
    if voters.is_multiple_of(2) {
        costs.push(format!(
            "With {voters} voting servers, {} can fail without losing the quorum, the same as with {}. Use an odd number.",
            may_fail(voters),
            voters - 1
        ));
    }
    if voters > servers {
        costs.push(format!(
            "The cluster has {servers} of these {voters} servers; {} more must join.",
            voters - servers
        ));
    }
    if voters < vote {
        costs.push(format!(
            "{} of the {vote} voting servers will lose their votes. Of the remaining voters, {} may fail without losing the quorum.",
            vote - voters,
            may_fail(voters)
        ));
    }
    Impact {
        costs,
        ..Impact::default()
    }
}

fn may_fail(voters: usize) -> String {
    match voters.saturating_sub(voters / 2 + 1) {
        0 => "none".to_owned(),
        more => more.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::MemberSummary;

    use super::*;

    #[test]
    fn an_even_or_an_impossible_number_has_a_price() {
        let server = |name: &str| MemberSummary {
            name: name.into(),
            role: "server".into(),
            ..MemberSummary::default()
        };
        let status = ClusterStatus {
            voters: ["a", "b", "c"].map(str::to_owned).into(),
            members: ["a", "b", "c"].map(server).into(),
            ..ClusterStatus::default()
        };
        for (voters, says) in [
            (
                1,
                &[
                    "2 of the 3 voting servers will lose their votes. Of the remaining voters, none may fail without losing the quorum.",
                ][..],
            ),
            (
                2,
                &[
                    "With 2 voting servers, none can fail without losing the quorum, the same as with 1. Use an odd number.",
                    "1 of the 3",
                ],
            ),
            (3, &[]),
            (
                4,
                &[
                    "With 4 voting servers, 1 can fail without losing the quorum, the same as with 3",
                    "1 more must join",
                ],
            ),
            (5, &["has 3 of these 5 servers; 2 more must join"]),
        ] {
            let costs = impact(&status, voters).costs;
            assert_eq!(costs.len(), says.len(), "{voters}: {costs:?}");
            for (cost, text) in costs.iter().zip(says) {
                assert!(cost.contains(text), "{voters}: {text:?} is not in {cost:?}");
            }
        }
    }
}
