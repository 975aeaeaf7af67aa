//! A deploy keeps each service with its data, and an upgrade finds the data that cannot move.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use swarmer_core::model::{ClusterStatus, Lenient, MemberStatus, MemberSummary};

use super::local::LOCAL_VOLUMES;
use super::unmovable::{SWARM_HOST_DATA, lost_by_drain, lost_with};
use super::*;
use crate::facts;
use crate::problem_code::ProblemCode;
use crate::spec::host_data::HostData;
use crate::spec::stack::Stack;
use crate::spec::{Service, Spec, Task};
use crate::stacks::observation::Observation;
use crate::stacks::stack_changes::{StackPlan, service_changes};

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

fn stack(service: &str, spec: Spec) -> Stack {
    Stack {
        name: "shop".to_owned(),
        services: [(service.to_owned(), spec)].into(),
        ..Stack::default()
    }
}

fn plan(stack: &Stack, present: Option<&Spec>) -> StackPlan {
    let services = stack.services.iter();
    let services = services.map(|(name, spec)| service_changes(name, present, spec));
    StackPlan {
        services: services.collect(),
        ..StackPlan::default()
    }
}

/// The service runs on w1, and w2 is free.
fn running(spec: &Spec) -> Observation {
    let node =
        |name: &str| crate::spec::Node(json!({ "ID": name, "Description": { "Hostname": name } }));
    let status = json!({ "State": "running", "ContainerStatus": { "ContainerID": "c" } });
    Observation {
        services: vec![Service(json!({ "ID": "db", "Spec": spec }))],
        tasks: vec![Task(
            json!({ "ServiceID": "db", "NodeID": "w1", "Status": status }),
        )],
        nodes: vec![node("w1"), node("w2")],
        ..Observation::default()
    }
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
fn v10_a_host_directory_holds_its_service() {
    let [w1, w2, gone] = ["w1", "w2", "gone"].map(|host| format!("node.hostname == {host}"));
    let left = Some(ProblemCode::HostDataLeftBehind);
    for (before, name, wanted, host, risk) in [
        (
            on_host(1, &[]),
            "shop_db",
            on_host(1, &[]),
            Some("w1"),
            None,
        ),
        (
            on_host(0, &[&w2]),
            "shop_db",
            on_host(1, &[]),
            Some("w2"),
            None,
        ),
        (
            on_host(1, &[]),
            "shop_renamed",
            on_host(1, &[]),
            Some("w1"),
            None,
        ),
        (
            on_host(1, &[&w1]),
            "shop_db",
            on_host(1, &[&w2]),
            Some("w2"),
            left.clone(),
        ),
        (
            on_host(1, &[&gone]),
            "shop_db",
            on_host(1, &[]),
            None,
            left.clone(),
        ),
        (
            on_host(2, &[]),
            "shop_db",
            on_host(3, &[]),
            None,
            Some(ProblemCode::DataPerReplica),
        ),
        (
            on_host(1, &[&w1]),
            "shop_db",
            spec(("bind", "/run"), 1, &[]),
            None,
            None,
        ),
    ] {
        let holds = HostHolds {
            present: &running(Spec::from_json(&before)),
            known: &HostDirectories::default(),
            protected: &BTreeSet::new(),
        };
        let mut stack = stack(name, wanted);
        let risks = holds.before_plan(&mut stack);
        let mut plan = plan(&stack, Some(&before));
        plan.problems = risks;
        holds.after_plan(&mut stack, &mut plan);
        assert_eq!(stack.services[name].required_host(), host, "{before}");
        let codes = plan.problems.iter().map(|problem| problem.code.clone());
        assert_eq!(Vec::from_iter(codes), Vec::from_iter(risk), "{before}");
    }
    assert_eq!(due_holds(&running(&on_host(1, &[]))), [("shop_db", "w1")]);
    assert!(due_holds(&running(&on_host(1, &[&w1]))).is_empty());
}

#[test]
fn v10_the_node_of_a_host_directory_outlives_its_service() {
    let mut known = HostDirectories::default();
    known.update("shop", &running(&on_host(1, &[])));
    let removed = Observation {
        nodes: running(&Spec::default()).nodes,
        ..Observation::default()
    };
    known.update("shop", &removed);
    let mut reader = on_host(2, &[]);
    reader["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ReadOnly"] = json!(true);
    for (name, wanted) in [
        ("shop_db", on_host(1, &[])),
        ("blog_db", on_host(1, &[])),
        ("shop_web", reader.clone()),
    ] {
        let holds = HostHolds {
            present: &removed,
            known: &known,
            protected: &BTreeSet::new(),
        };
        let mut stack = stack(name, wanted);
        assert_eq!(holds.before_plan(&mut stack), []);
        assert_eq!(stack.services[name].required_host(), Some("w1"), "{name}");
    }
    assert_eq!(known.clone().with(&[])[0].host.as_deref(), Some("w1"));
    known.update("shop", &running(&spec(("volume", "data"), 1, &[])));
    assert_eq!(known, HostDirectories::default());

    let mut present = running(&on_host(1, &["node.hostname == w1"]));
    reader["Name"] = json!("shop_web");
    present
        .services
        .push(Service(json!({ "ID": "web", "Spec": reader })));
    assert_eq!(due_holds(&present), [("shop_web", "w1")]);

    let stopped = Observation {
        tasks: Vec::new(),
        ..running(&on_host(0, &[]))
    };
    let holds = HostHolds {
        present: &stopped,
        known: &known,
        protected: &BTreeSet::new(),
    };
    let risks = holds.before_plan(&mut stack("shop_db", on_host(1, &[])));
    assert_eq!(risks[0].code, ProblemCode::HostDataLeftBehind);
}

#[test]
fn v10_other_data_or_a_second_writer_is_a_risk() {
    let volume = |name, replicas| spec(("volume", name), replicas, &[]);
    let mut shared = on_host(2, &[]);
    shared["Labels"] = json!({ "swarmer.shared": "true" });
    for (before, name, wanted, risk) in [
        (volume("db", 1), "shop_db", volume("db", 1), None),
        (
            volume("db", 1),
            "shop_db",
            volume("db2", 1),
            Some(ProblemCode::VolumeReplaced),
        ),
        (
            volume("db", 1),
            "shop_renamed",
            volume("db2", 1),
            Some(ProblemCode::VolumeReplaced),
        ),
        (
            on_host(1, &[]),
            "shop_db",
            volume("db", 1),
            Some(ProblemCode::VolumeReplaced),
        ),
        (
            on_host(1, &[]),
            "shop_db",
            on_host(2, &[]),
            Some(ProblemCode::WriterAdded),
        ),
        (on_host(2, &[]), "shop_db", on_host(3, &[]), None),
        (on_host(1, &[]), "shop_db", shared, None),
    ] {
        let stack = stack(name, wanted);
        let plan = plan(&stack, Some(&before));
        let present = BTreeMap::from([("shop_db".to_owned(), before)]);
        let mut risks = replaced_data(&stack, &present, &plan, |_, _| false);
        risks.extend(added_writers(&stack, &present));
        assert_eq!(
            risks.first().map(|risk| risk.code.clone()),
            risk,
            "{present:?}"
        );
    }
}

#[test]
fn v10_the_volume_of_a_single_replica_is_pinned_unless_it_is_a_cache() {
    let volume = |replicas| spec(("volume", "data"), replicas, &[]);
    let mut cache = volume(1);
    cache["Labels"] = json!({ "swarmer.cache": "/data" });
    let renamed = spec(("volume", "data"), 1, &["node.labels.volume.old == here"]);
    for (wanted, is_protected, is_pinned) in [
        (volume(1), false, true),
        (renamed, false, false),
        (volume(1), true, false),
        (volume(2), false, false),
        (cache, false, false),
    ] {
        let pins = StackPins {
            volumes: &Volumes::default(),
            pins: &Pins::default(),
            present: &Observation::default(),
        };
        let mut stack = stack("shop_db", wanted);
        label_caches(&mut stack);
        let protected = BTreeSet::from_iter(is_protected.then(|| "shop_db".to_owned()));
        let volumes = pins.unpinned_data(&stack, &protected);
        pins.pin_writers(&mut stack, &volumes);
        let spec = stack.services["shop_db"].to_string();
        assert_eq!(spec.contains("volume.data == here"), is_pinned, "{spec}");
    }
}

#[test]
fn v10_a_deploy_does_not_choose_between_two_directories() {
    for (other, is_refused) in [("data=1", true), ("data=3/db", true), ("logs=1", false)] {
        let key = LOCAL_VOLUMES.key;
        let status = status([&[(key, "data=2/db")], &[(key, other)]]);
        let problems = ambiguous_pins(&["data".to_owned()].into(), &status);
        assert_eq!(problems.iter().any(|problem| problem.fails), is_refused);
    }
}

#[test]
fn v10_an_anonymous_volume_gets_a_name_when_its_task_is_replaced() {
    let generated = GeneratedVolumes {
        name: |stack, service, _| format!("{stack}_{service}.data"),
    };
    let with_files = [ImmovableMount {
        service: "shop_db".to_owned(),
        target: "/data".to_owned(),
        device: None,
    }];
    let images = ImageVolumes::new();
    for (replicas, image, code) in [
        (1, "db", ProblemCode::VolumeAnonymous),
        (1, "db:2", ProblemCode::AnonymousDataLost),
        (2, "db:2", ProblemCode::DataPerReplica),
    ] {
        let before = spec(("volume", ""), replicas, &[]);
        let mut file = stack("shop_db", before.clone());
        for spec in file.services.values_mut() {
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
        }
        let mut deployed = file.clone();
        let plan = plan(&file, Some(&before));
        let missing = generated.missing(&file, &plan, &images, &with_files);
        generated.add(&mut deployed, &missing);
        let problems = anonymous_volume_problems(&deployed, &plan, &images, &with_files);
        assert_eq!(problems[0].code, code);
        generated.keep(&mut file, &deployed.services);
        assert_eq!(file, deployed, "the next deploy keeps the volume");
    }
}

#[test]
fn v10_an_upgrade_finds_the_host_directories_of_a_node() {
    let nodes = running(&Spec::default()).nodes;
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

#[test]
fn v10_a_restart_that_deletes_files_is_a_risk() {
    let files = json!([{ "service": "shop_db", "target": "/data" }]);
    let files: Vec<ImmovableMount> = serde_json::from_value(files).unwrap();
    let mut cache = spec(("volume", ""), 1, &[]);
    assert_eq!(
        lost_with_task(&cache, &files)[0].code,
        ProblemCode::AnonymousDataLost
    );
    assert_eq!(lost_with_task(&cache, &[]), []);
    cache["Labels"] = json!({ "swarmer.cache": "/data" });
    assert_eq!(lost_with_task(&cache, &files), []);
}
