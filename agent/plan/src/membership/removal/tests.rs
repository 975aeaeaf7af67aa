use swarmer_core::model::UnixMillis;

use super::*;
use crate::facts;
use crate::volumes::local::LOCAL_VOLUMES;

/// Members as words such as `s1+`: a server that votes. `-`: a silent one that votes, `~`: one that
/// has no vote yet; `w1` is a worker. Each server's engine manages the Swarm.
fn cluster(members: &str) -> ClusterStatus {
    let members = members.split(' ').map(|word| {
        let name = word.trim_end_matches(['+', '-', '~']);
        let server = name.starts_with('s');
        MemberSummary {
            name: name.to_owned(),
            role: if server { "server" } else { "worker" }.into(),
            status: if word.ends_with('-') {
                "lapsed"
            } else {
                "alive"
            }
            .into(),
            voter: word.ends_with(['+', '-']),
            report: [(
                facts::ENGINE_ROLE.key.to_owned(),
                if server { "manager" } else { "worker" }.to_owned(),
            )]
            .into(),
            ..MemberSummary::default()
        }
    });
    ClusterStatus {
        cluster: Some("c".into()),
        expect: Some(3),
        leader: Some("s1".into()),
        members: members.collect(),
        ..ClusterStatus::default()
    }
}

#[test]
fn r11_a_server_is_needed_if_the_others_have_no_quorum_without_it() {
    use Removal::{IsRemoved, Leaves};
    for (members, node, how, loses, says) in [
        (
            "s1+ s2+ s3+ w1",
            "s3",
            Leaves,
            None,
            "2 voting servers remain, of which none may fail",
        ),
        (
            "s1+ s2+ s3+ s4+ s5+",
            "s3",
            Leaves,
            None,
            "4 voting servers remain, of which 1 may fail",
        ),
        (
            "s1+ s2+ s3-",
            "s3",
            IsRemoved,
            None,
            "2 voting servers remain, of which none",
        ),
        (
            "s1+ s2+ s3-",
            "s2",
            Leaves,
            Some("quorum"),
            "a quorum needs 2, and s3 is unreachable",
        ),
        (
            "s1+ s2+ s3-",
            "s2",
            IsRemoved,
            Some("quorum"),
            "s3 is unreachable",
        ),
        // Another server takes its place, if there is time for that.
        (
            "s1+ s2+ s3- s4~",
            "s2",
            Leaves,
            None,
            "3 voting servers remain, of which none",
        ),
        (
            "s1+ s2+ s3- s4~",
            "s2",
            IsRemoved,
            Some("quorum"),
            "s3 is unreachable",
        ),
        ("s1+ s2~", "s1", Leaves, None, "1 voting server remains"),
        (
            "s1+ s2~",
            "s1",
            IsRemoved,
            Some("quorum"),
            "0 voting servers remain",
        ),
        ("s1+ w1", "s1", Leaves, Some("cluster"), "only server"),
    ] {
        let found = impact(&cluster(members), node, &[], how);
        let case = format!("{members}: {node} {how:?}: {found:?}");
        assert_eq!(found.loses.as_deref(), loses, "{case}");
        assert!(
            found.costs[0].contains(says),
            "{members}: {says:?} is not in {found:?}"
        );
    }
}

#[test]
fn r11_without_a_leader_no_server_is_given_up() {
    let mut status = cluster("s1- s2- s3+ w1");
    status.leader = None;
    assert_eq!(
        impact(&status, "s3", &[], Removal::Leaves).loses.as_deref(),
        Some("quorum")
    );
    assert_eq!(impact(&status, "w1", &[], Removal::Leaves).loses, None);
}

#[test]
fn the_swarm_s_managers_need_a_quorum_of_their_own() {
    let mut status = cluster("s1+ s2+ s3+");
    let engine = |status: &mut ClusterStatus, at: usize, text: &str| {
        let report = &mut status.members[at].report;
        report.insert(facts::ENGINE_ROLE.key.into(), text.into());
    };
    let of = |status: &ClusterStatus| impact(status, "s1", &[], Removal::Leaves);
    assert!(of(&status).costs[1].contains("keeps 2 managers, of which none may fail"));
    engine(&mut status, 1, "silent");
    assert_eq!(of(&status).loses.as_deref(), Some("swarm"));
    engine(&mut status, 1, "starting");
    assert!(of(&status).costs[1].contains("keeps 1 manager"));
    engine(&mut status, 2, "starting");
    let alone = of(&status);
    assert_eq!(alone.loses.as_deref(), Some("swarm"), "{alone:?}");
    assert!(alone.costs[0].contains("only manager"), "{alone:?}");
    engine(&mut status, 0, "starting");
    assert_eq!(of(&status).loses, None);
}

#[test]
fn what_runs_only_there_is_named() {
    let mut status = cluster("s1+ s2+ s3+ w1");
    for (member, missing) in status.members.iter_mut().zip(["7", "?", "0"]) {
        let fact = facts::IMAGES_MISSING.key.to_owned();
        member.report.insert(fact, missing.to_owned());
    }
    let found = impact(&status, "w1", &["db", "web"], Removal::Leaves);
    assert_eq!(found.costs, ["No other node runs db and web."]);
    let found = impact(&status, "w1", &["db"; 12], Removal::IsRemoved);
    assert!(found.costs[0].ends_with("db and 2 more."), "{found:?}");
    assert!(found.costs[1].contains("`swarmer leave w1`"), "{found:?}");
    let found = impact(&status, "s3", &[], Removal::Leaves);
    assert!(
        found.costs[2].contains("No other server has a replica of every image"),
        "{found:?}"
    );
    let fact = facts::IMAGES_MISSING.key.to_owned();
    status.members[0].report.insert(fact, "0".to_owned());
    let found = impact(&status, "s3", &[], Removal::Leaves);
    assert!(found.costs.len() == 2, "{found:?}");
}

#[test]
fn volumes_whose_data_is_only_there_are_named() {
    let mut status = cluster("s1+ s2+ s3+ w1 w2");
    let mut report = |at: usize, key: &str, text: &str| {
        let report = &mut status.members[at].report;
        report.insert(key.into(), text.into());
    };
    report(0, facts::SWARM_SINGLE.key, "db=3,moved=3");
    // A global service, one of one task, one that has moved to w2, one that has moved to w1, and one
    // that is gone.
    report(
        3,
        LOCAL_VOLUMES.key,
        "agent=5/agent,db=5/db,moved=5,back=6,gone=5",
    );
    report(
        4,
        LOCAL_VOLUMES.key,
        "agent=6/agent,moved=6/moved,back=5/back",
    );
    let found = impact(&status, "w1", &[], Removal::Leaves);
    let text = "No other node has the data in the Docker volumes of w1: agent, db, moved and gone.";
    assert_eq!(found.costs, [text]);
    let found = impact(&status, "w2", &[], Removal::Leaves);
    assert!(
        found.costs[0].ends_with("of w2: agent, moved and back."),
        "{found:?}"
    );
}

#[test]
fn a_replicated_volume_is_lost_only_if_its_standby_is_incomplete() {
    use crate::volumes::replication::{Pair, PairState, Replica};
    use crate::volumes::{Owner, VOLUMES_PINNED, Volume, Volumes};
    let mut status = cluster("s1+ s2+ s3+ w1 w2");
    let [owner, standby] = [3, 4].map(|at| {
        let member = &mut status.members[at];
        member.id = swarmer_core::model::NodeId::from(at as u64);
        Replica::blank(member.id, &member.name, at as u64)
    });
    let mut pair = Pair {
        owner,
        standby,
        is_active: true,
        state: PairState::InSync,
        ..Pair::default()
    };
    status.members[2]
        .report
        .insert(LOCAL_VOLUMES.key.into(), "db=5".into());
    let mut cost = |pair: &Pair, node: &str| {
        let volume = Volume {
            owner: Some(Owner {
                node: pair.owner.node,
                name: "w1".to_owned(),
                mark: 1,
            }),
            replicate: true,
            pair: Some(pair.clone()),
            ..Volume::default()
        };
        let volumes = Volumes {
            volumes: [("db".to_owned(), volume)].into(),
        };
        status.members[0].report.insert(
            VOLUMES_PINNED.key.to_owned(),
            (VOLUMES_PINNED.encode)(&volumes.summaries()),
        );
        impact(&status, node, &[], Removal::IsRemoved)
            .costs
            .join(" ")
    };
    assert!(cost(&pair, "w1").contains("continues on its standby w2"));
    assert!(cost(&pair, "w2").contains("has its standby on w2"));
    assert!(cost(&pair, "s3").contains("db is on w1 now"));
    pair.state = PairState::Alone;
    assert!(cost(&pair, "w1").contains("is lost with w1"));
    pair.standby.complete_until = Some(UnixMillis::ZERO);
    pair.standby.report.is_consistent = true;
    assert!(cost(&pair, "w1").contains("swarmer volume promote db w2"));
}
