//! An upgrade finds the data that cannot move.

use serde_json::json;
use swarmer_core::model::{ClusterStatus, Lenient, MemberStatus, MemberSummary};

use super::unmovable::{SWARM_HOST_DATA, lost_by_drain, lost_with};
use crate::facts;
use crate::spec::Spec;
use crate::spec::host_data::HostData;

fn spec(mount: (&str, &str), replicas: u64, constraints: &[&str]) -> Spec {
    let (kind, source) = mount;
    let mounts = json!([{ "Type": kind, "Source": source, "Target": "/data" }]);
    Spec(json!({
        "Name": "shop_db",
        "Mode": { "Replicated": { "Replicas": replicas } },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "db", "Mounts": mounts },
            "Placement": { "Constraints": constraints },
        },
    }))
}

fn on_host(replicas: u64, constraints: &[&str]) -> Spec {
    spec(("bind", "/srv/db"), replicas, constraints)
}

fn status(reports: [&[(&str, &str)]; 2]) -> ClusterStatus {
    let members = ["w1", "w2"].into_iter().zip(reports);
    let members = members.map(|(name, report)| {
        let mut member = MemberSummary {
            name: name.to_owned(),
            status: Lenient::Known(MemberStatus::Alive),
            ..MemberSummary::default()
        };
        for (key, value) in report {
            member.report.insert((*key).to_owned(), (*value).to_owned());
        }
        member
    });
    ClusterStatus {
        members: members.collect(),
        ..ClusterStatus::default()
    }
}

#[test]
fn v10_an_upgrade_finds_the_host_directories_of_a_node() {
    let nodes = crate::storage::tests::cluster(&[]).swarm.nodes;
    for (constraints, tasks, lost, left) in [
        (&[][..], "shop_db", 1, 1),
        (&[][..], "", 0, 0),
        (&["node.hostname == w1"][..], "", 1, 0),
    ] {
        let data = HostData::of(&on_host(1, constraints), &nodes);
        let data = (SWARM_HOST_DATA.encode)(&Vec::from_iter(data));
        let own = [
            (facts::SWARM_TASKS.key, tasks),
            (facts::ENGINE_NAME.key, "w1"),
        ];
        let status = status([&own, &[(SWARM_HOST_DATA.key, data.as_str())]]);
        assert_eq!(lost_with(&status, &status.members[0]).len(), lost);
        assert_eq!(lost_by_drain(&status, &status.members[0]).len(), left);
        assert!(lost_with(&status, &status.members[1]).is_empty());
    }
}
