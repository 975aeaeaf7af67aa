//! The cases that the [simulation](super::property_tests) lacks: earlier versions, plain Docker, jobs and silent nodes.

use serde_json::{Value, json};

use super::*;
use crate::spec::host_data::HostData;
use crate::spec::labels::STACK_LABEL;
use crate::spec::storage::Source;
use crate::spec::{Node, Task};

const ON_W1: &str = "node.labels.swarmer.machine.w1 == id-w1";

pub(crate) fn volume(name: &str) -> Value {
    json!({ "Type": "volume", "Source": name, "Target": "/data" })
}

pub(crate) fn directory(path: &str) -> Value {
    json!({ "Type": "bind", "Source": path, "Target": "/data" })
}

/// The name begins with that of the stack.
pub(crate) fn spec(name: &str, mount: Value, replicas: u64, constraints: &[&str]) -> Spec {
    Spec(json!({
        "Name": name,
        "Labels": { STACK_LABEL: name.split('_').next() },
        "Mode": { "Replicated": { "Replicas": replicas } },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "db@sha256:1", "Mounts": [mount] },
            "Placement": { "Constraints": constraints },
        },
    }))
}

/// The nodes w1 and w2, with these services, each running on the listed nodes.
pub(crate) fn cluster(services: &[(&Spec, &[&str])]) -> StorageFacts {
    let mut facts = StorageFacts::default();
    facts.swarm.nodes = ["w1", "w2"]
        .map(|name| Node(json!({ "ID": name, "Spec": { "Availability": "active" }, "Description": { "Hostname": name } })))
        .into();
    for (spec, nodes) in services {
        let status = json!({ "State": "running", "ContainerStatus": { "ContainerID": "c" } });
        facts
            .swarm
            .services
            .push(Service(json!({ "ID": spec.name(), "Spec": spec })));
        facts.swarm.tasks.extend(nodes.iter().map(|node| {
            Task(json!({ "ServiceID": spec.name(), "NodeID": node, "DesiredState": "running", "Status": status }))
        }));
    }
    facts
}

/// Answers the plan's questions. All storage has data on the nodes in `with_data`, and is empty on the others.
pub(crate) fn answer(
    facts: &mut StorageFacts,
    with_data: &[&str],
    plan: impl Fn(&StorageFacts) -> StoragePlan,
) -> StoragePlan {
    loop {
        let planned = plan(facts);
        if planned.questions.is_empty() {
            return planned;
        }
        for (node, questions) in planned.questions {
            for question in questions {
                let answer = match question {
                    _ if facts.swarm.suspect_nodes.contains(&node) => Answer::Unknown,
                    Question::HasImage(_) => Answer::HasImage(true),
                    Question::Machine => Answer::Machine(format!("id-{node}")),
                    Question::Content(_) if with_data.contains(&node.as_str()) => {
                        Answer::Content(Content::Data)
                    }
                    Question::Content(_) => Answer::Content(Content::Empty),
                    Question::AnonymousData(_) => Answer::Paths(BTreeSet::new()),
                    Question::ImageFiles { .. } => Answer::ImageFiles(None),
                };
                facts.answers.insert((node.clone(), question), answer);
            }
        }
    }
}

/// A release that replaces the tasks of `wanted`.
fn release(wanted: &Spec, facts: &StorageFacts) -> Change {
    let name = wanted.name().to_owned();
    let mut services = [(name.clone(), wanted.clone())].into();
    keep_additions(&mut services, Purpose::Release, facts);
    Change {
        stack: wanted.stack().unwrap().to_owned(),
        purpose: Purpose::Release,
        services,
        written: [name.clone()].into(),
        replaced: [name].into(),
        ..Change::default()
    }
}

fn planned(change: &Change, facts: &StorageFacts, with_data: &[&str]) -> StoragePlan {
    answer(&mut facts.clone(), with_data, |facts| plan(change, facts))
}

fn codes(plan: &StoragePlan) -> String {
    let refusing = plan
        .problems
        .iter()
        .filter(|problem| problem.is_risk || problem.fails);
    Vec::from_iter(refusing.map(|problem| problem.code.as_str())).join(",")
}

fn constraints(plan: &StoragePlan) -> String {
    Vec::from_iter(plan.services.values().flat_map(|spec| spec.constraints())).join(", ")
}

#[test]
fn v10_adoption_adds_only_what_the_running_tasks_meet() {
    let db = |replicas, constraints: &[&str]| {
        spec("shop_db", directory("/srv/db"), replicas, constraints)
    };
    let mut job = db(1, &[]);
    job["Mode"] = json!({ "ReplicatedJob": {} });
    let mut template = db(0, &[]);
    template.set_label("swarmer.cron", "@daily");
    let by_name = format!("node.hostname == w1, {ON_W1}");
    for (spec, nodes, with_data, expected) in [
        (db(1, &[]), &["w1"][..], &["w2"][..], ON_W1),
        (db(1, &["node.hostname == w1"]), &["w1"], &[], &by_name),
        (db(1, &[ON_W1]), &["w1"], &[], ""),
        (db(2, &[]), &["w1", "w2"], &[], ""),
        // Its command has ended, and an update would repeat it.
        (db(1, &[]), &[], &["w1"], ""),
        (job, &["w1"], &[], ""),
        (template.clone(), &[], &["w1"], ON_W1),
        (template, &[], &["w1", "w2"], ""),
    ] {
        let adoption = answer(&mut cluster(&[(&spec, nodes)]), with_data, |facts| {
            adopt("shop", facts)
        });
        assert_eq!(constraints(&adoption), expected, "{spec} on {nodes:?}");
        assert!(adoption.record.services.contains_key("shop_db"));
    }
}

#[test]
fn v10_a_volume_is_pinned_unless_it_has_no_single_machine() {
    let db = |replicas| spec("shop_db", volume("data"), replicas, &[]);
    let mut global = db(1);
    global["Mode"] = json!({ "Global": {} });
    let mut spread = db(2);
    spread["TaskTemplate"]["Placement"]["MaxReplicas"] = json!(1);
    let mut cache = db(1);
    cache["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] =
        json!({ "Labels": { "swarmer.cache": "true" } });
    for (spec, nodes, with_data, is_pinned, expected) in [
        (db(1), &["w1"][..], &["w1"][..], true, ""),
        (db(1), &["w1"], &["w1", "w2"], true, "volume_ambiguous"),
        (db(2), &["w1", "w2"], &[], false, "data_per_replica"),
        (spread, &[], &[], false, "data_per_replica"),
        (global, &["w1"], &[], false, ""),
        (cache, &["w1"], &[], false, ""),
    ] {
        let facts = cluster(&[(&spec, nodes)]);
        let plan = planned(&release(&spec, &facts), &facts, with_data);
        assert_eq!(
            constraints(&plan).contains("volume.data"),
            is_pinned,
            "{spec}"
        );
        assert_eq!(codes(&plan), expected, "{spec}");
        let adoption = answer(&mut facts.clone(), with_data, |facts| adopt("shop", facts));
        assert_eq!(
            adoption.new_pins.len(),
            usize::from(is_pinned && expected.is_empty()),
            "{spec}"
        );
    }
}

#[test]
fn v10_a_machine_is_known_by_its_id_and_not_by_its_name() {
    let held = |id: &str| {
        spec(
            "shop_db",
            directory("/srv/db"),
            1,
            &[&format!("node.labels.swarmer.machine.w1 == {id}")],
        )
    };
    let file = spec("shop_db", directory("/srv/db"), 1, &[]);
    // The machine has joined the Swarm again, under the name w2.
    let facts = cluster(&[(&held("id-w2"), &[])]);
    let plan = planned(&release(&file, &facts), &facts, &[]);
    assert_eq!(
        (codes(&plan).as_str(), plan.labels[0].0.as_str()),
        ("", "w2")
    );
    let facts = cluster(&[(&held("lost"), &[])]);
    assert_eq!(
        codes(&planned(&release(&file, &facts), &facts, &[])),
        "host_data_left_behind"
    );
}

#[test]
fn v10_a_host_directory_that_0_8_0_has_recorded_keeps_its_machine() {
    let data = HostData {
        service: "shop_db".into(),
        paths: vec!["/srv/db".into()],
        host: Some("w1".into()),
        may_move: false,
    };
    let mut facts = cluster(&[]);
    facts.records.insert(
        "shop".into(),
        StackStorage::of_host_data(vec![data.clone()]),
    );
    assert_eq!(Vec::from_iter(facts.records["shop"].host_data()), [data]);
    for name in ["shop_db", "shop_renamed", "blog_db"] {
        let file = spec(name, directory("/srv/db"), 1, &[]);
        let plan = planned(&release(&file, &facts), &facts, &["w1", "w2"]);
        assert_eq!(
            (constraints(&plan), codes(&plan)),
            (ON_W1.into(), String::new()),
            "{name}"
        );
    }
}

#[test]
fn v10_storage_holds_data_unless_its_node_says_otherwise() {
    let mut anonymous = spec("shop_db", volume(""), 1, &[]);
    anonymous["UpdateConfig"] = json!({ "Order": "start-first" });
    for (present, wanted, code) in [
        (
            spec("shop_db", volume("old"), 1, &[]),
            spec("shop_db", volume("new"), 1, &[]),
            "volume_replaced",
        ),
        (anonymous.clone(), anonymous, "data_per_replica"),
    ] {
        let mut facts = cluster(&[(&present, &["w1"])]);
        let change = release(&wanted, &facts);
        assert_eq!(codes(&planned(&change, &facts, &[])), "");
        facts.swarm.suspect_nodes.insert("w1".into());
        assert!(codes(&planned(&change, &facts, &[])).starts_with(code));
    }
}

#[test]
fn v10_a_new_stack_of_the_same_project_succeeds_the_old_one() {
    let facts = cluster(&[(&spec("shop_db", volume("shop_data"), 0, &[]), &[])]);
    for (name, with_data, expected) in [
        ("store_data", &["w1"][..], "volume_replaced"),
        ("store_data", &[], ""),
        ("shop_data", &["w1"], ""),
    ] {
        let change = Change {
            predecessors: vec!["shop".into()],
            ..release(&spec("store_db", volume(name), 1, &[]), &facts)
        };
        assert_eq!(
            codes(&planned(&change, &facts, with_data)),
            expected,
            "{name}"
        );
    }
}

#[test]
fn v10_a_built_image_s_repository_changes_with_the_name_of_its_service() {
    let built = |name: &str, repository: &str| {
        let mut spec = spec(&format!("shop_{name}"), volume(name), 1, &[]);
        spec.set_image(format!(
            "registry.service.lab.prod:5000/shop/{repository}:1"
        ));
        spec
    };
    let facts = cluster(&[(&built("web", "web"), &["w1"])]);
    for (repository, expected) in [("app", "volume_replaced"), ("web", "volume_replaced")] {
        let change = Change {
            removed: ["shop_web".into()].into(),
            ..release(&built("app", repository), &facts)
        };
        assert_eq!(codes(&planned(&change, &facts, &["w1"])), expected);
    }
}

#[test]
fn v10_only_a_file_can_declare_a_database_with_two_writers_as_shared() {
    let mut labelled = volume("data");
    labelled["VolumeOptions"] = json!({ "Labels": { "swarmer.shared": "true" } });
    let [db, seed, scaled] = [("shop_db", 1), ("shop_seed", 1), ("shop_db", 2)]
        .map(|(name, replicas)| spec(name, labelled.clone(), replicas, &[]));
    let mut facts = cluster(&[(&db, &["w1"]), (&seed, &["w1"])]);
    let scale = Change {
        purpose: Purpose::Operation,
        ..release(&scaled, &facts)
    };
    assert_eq!(codes(&planned(&scale, &facts, &[])), "writer_added");
    let record = planned(&release(&db, &facts), &facts, &[]).record;
    assert_eq!(record.shared, [Source::Volume("data".into())].into());
    facts.records.insert("shop".into(), record);
    assert_eq!(codes(&planned(&scale, &facts, &[])), "");
}

#[test]
fn v10_a_cache_does_not_silently_replace_a_volume_with_data() {
    let facts = cluster(&[(&spec("shop_db", volume("data"), 1, &[]), &["w1"])]);
    let mut cache = volume("cache");
    cache["VolumeOptions"] = json!({ "Labels": { "swarmer.cache": "true" } });
    let change = release(&spec("shop_db", cache, 1, &[]), &facts);
    assert_eq!(codes(&planned(&change, &facts, &["w1"])), "volume_replaced");
}

#[test]
fn v10_a_global_service_does_not_silently_leave_all_its_nodes() {
    let db = |is_global, constraints: &[&str]| {
        let mut spec = spec("shop_db", directory("/srv/db"), 1, constraints);
        if is_global {
            spec["Mode"] = json!({ "Global": {} });
        }
        spec
    };
    for (was_global, is_global) in [(false, true), (true, true), (true, false)] {
        let facts = cluster(&[(&db(was_global, &["node.hostname == w1"]), &["w1"])]);
        let risks = |constraints: &[&str], with_data: &[&str]| {
            codes(&planned(
                &release(&db(is_global, constraints), &facts),
                &facts,
                with_data,
            ))
        };
        assert_eq!(
            risks(&["node.hostname == w2"], &["w1"]),
            "host_data_left_behind"
        );
        assert_eq!(risks(&["node.hostname == w2"], &[]), "");
        assert_eq!(risks(&[], &["w1"]), "");
    }
}

#[test]
fn v10_a_commit_may_drop_a_host_name() {
    let file = spec("shop_web", volume("files"), 1, &[]);
    let mut present = file.clone();
    present.set_label("swarmer.host", "shop.example.com");
    present.set_label("swarmer.port", "80");
    let facts = cluster(&[(&present, &["w1"])]);
    let mut change = release(&file, &facts);
    assert_eq!(codes(&planned(&change, &facts, &[])), "host_dropped");
    change.removed_hosts.insert("shop.example.com".into());
    assert_eq!(codes(&planned(&change, &facts, &[])), "");
}

#[test]
fn v10_a_restore_gives_a_host_directory_up_only_for_another_node() {
    let db = spec(
        "shop_db",
        directory("/srv/dumps"),
        1,
        &[ON_W1, "node.labels.volume.data == here"],
    );
    let mut facts = cluster(&[(&db, &["w1"])]);
    facts.swarm.nodes[0]["Spec"]["Labels"] = json!({ "swarmer.machine.w1": "id-w1" });
    let count = |facts: &StorageFacts, name: &str, target| {
        given_up_by_restore(&[name.to_owned()].into(), target, facts).len()
    };
    assert_eq!(
        [None, Some("w1"), Some("w2")].map(|target| count(&facts, "data", target)),
        [0, 0, 1]
    );
    facts.swarm.suspect_nodes.insert("w1".into());
    assert_eq!(
        [count(&facts, "data", None), count(&facts, "other", None)],
        [1, 0]
    );
}

/// The record as this release stores it.
#[test]
fn a_stored_record_is_read_and_written_unchanged() {
    let mount = |path: &str, source: Value| json!({ "path": path, "source": source, "is_storage": true, "is_labelled_shared": false });
    let mut part = mount("/data", json!({ "volume": "shop_db" }));
    part["subpath"] = json!("v2");
    let stored = json!({
    "v": 1,
           "services": { "shop_db": {
               "image": "db@sha256:1",
               "repository": "docker.io/library/db",
               "mounts": [
                   part,
                   mount("/files", json!({ "directory": "/srv/files" })),
                   mount("/share", json!({ "network": ":/export" })),
                   mount("/scratch", json!("anonymous")),
                   mount("/tmp", json!("other")),
               ],
               "machine": { "name": "w1", "id": "id-w1" },
           } },
           "orphans": ["shop_old"],
           "shared": [{ "directory": "/srv/files" }],
       });
    let record = STORAGE.decode(stored.to_string().as_bytes()).unwrap();
    let written: Value = serde_json::from_slice(&STORAGE.encode(&record).unwrap()).unwrap();
    assert_eq!(written, stored);
}
