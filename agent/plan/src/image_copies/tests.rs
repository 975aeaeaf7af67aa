use swarmer_core::model::{NodeId, Operator, UnixMillis};

use super::*;
use crate::deploys::{Deploy, Progress};
use crate::registry::{Algorithm, Manifest};
use crate::spec::image_copy::original;
use crate::spec::labels::STACK_LABEL;
use crate::spec::{Node, Service, Spec, Task};
use crate::stacks::stack_changes::{Act, service_changes};

fn digest(byte: u8) -> Digest {
    Digest::new(Algorithm::Sha256, &[byte; 32])
}

fn image(version: u8) -> String {
    format!("vendor.example/db:{version}@{}", digest(version))
}

fn repository(stack: &str, version: u8) -> String {
    copy_repository(stack, &image(version)).unwrap()
}

/// Stack `shop` has a copy of version 1 for these architectures. Nodes `x86` and `arm` are members.
fn copies(architectures: &[&str]) -> Copies {
    let has = architectures.iter().map(ToString::to_string).collect();
    let index = (repository("shop", 1), [(has, digest(9))].into());
    Copies {
        host: Some("registry.service.dc.test:5000".to_owned()),
        indexes: [index]
            .into_iter()
            .filter(|_| !architectures.is_empty())
            .collect(),
        members: ["x86".to_owned(), "arm".to_owned()].into(),
    }
}

fn copy() -> String {
    copies(&["amd64"]).any("shop", &image(1)).unwrap()
}

fn nodes(names: &str) -> Vec<Node> {
    let node = |name| {
        let architecture = if name == "arm" { "aarch64" } else { "x86_64" };
        Node(json!({
            "ID": name, "Status": { "State": "ready" }, "Spec": { "Availability": "active" },
            "Description": { "Platform": { "Architecture": architecture } },
        }))
    };
    names.split(' ').map(node).collect()
}

fn spec(image: &str) -> Spec {
    Spec(json!({
        "Name": "shop_db", "Labels": { STACK_LABEL: "shop" }, "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": { "ContainerSpec": { "Image": image } },
    }))
}

fn placed(key: &str, value: Value) -> Spec {
    let mut spec = spec(&image(1));
    spec["TaskTemplate"]["Placement"][key] = value;
    spec
}

fn labelled(value: &str) -> Spec {
    let mut spec = spec(&image(1));
    spec["Labels"][COPY_LABEL] = json!(value);
    spec
}

fn stack(spec: Spec) -> Stack {
    Stack {
        name: "shop".to_owned(),
        services: [("shop_db".to_owned(), spec)].into(),
        ..Stack::default()
    }
}

fn history(images: &[String]) -> History {
    let deploy = |image: &String| Deploy {
        number: 1,
        begun: UnixMillis::ZERO,
        by: String::new(),
        operator: Operator::Root,
        back_to: None,
        content: String::new(),
        size: 0,
        kept: BTreeSet::new(),
        carrier: NodeId::from_u128(1),
        images: [("shop_db".to_owned(), image.clone())].into(),
        changes: Vec::new(),
        jobs: Vec::new(),
        progress: Progress::Done,
        ran: true,
    };
    History {
        deploys: images.iter().map(deploy).collect(),
        removed: None,
    }
}

#[test]
fn an_outside_image_is_copied_for_the_architectures_that_may_run_it() {
    let own = format!("registry.service.dc.test:5000/db:1@{}", digest(1));
    let pin = json!(["node.labels.volume.db == here"]);
    for (spec, has, expected) in [
        (spec(&image(1)), &[][..], "amd64 arm64"),
        (spec(&image(1)), &["amd64"], "amd64 arm64"),
        (spec(&image(1)), &["amd64", "arm64"], ""),
        (spec(&image(2)), &["amd64", "arm64"], "amd64 arm64"),
        (
            placed("Constraints", json!(["node.id == arm"])),
            &[],
            "arm64",
        ),
        (placed("Constraints", pin), &[], "amd64 arm64"),
        (
            placed("Platforms", json!([{ "Architecture": "amd64" }])),
            &[],
            "amd64",
        ),
        (labelled("Off"), &[], ""),
        (spec("only-on-engines:1"), &[], ""),
        (spec(&own), &[], ""),
    ] {
        let missing =
            copies(has).missing(&State::default(), &stack(spec.clone()), &nodes("x86 arm"));
        let found: Vec<String> = missing
            .into_iter()
            .flat_map(|copy| copy.architectures)
            .collect();
        assert_eq!(found.join(" "), expected, "{spec} {has:?}");
    }
    assert_eq!(label_problems(&stack(labelled("flase"))).count(), 1);
    assert_eq!(label_problems(&stack(labelled("false"))).count(), 0);
}

#[test]
fn a_service_names_its_copy_only_if_all_its_nodes_can_pull_it() {
    let mut other_stack = spec(&image(1));
    other_stack["Labels"][STACK_LABEL] = json!("blog");
    for (spec, names, expected) in [
        (spec(&image(1)), "x86", true),
        (spec(&image(1)), "x86 arm", false),
        (spec(&image(1)), "x86 stranger", false),
        (labelled("false"), "x86", false),
        (other_stack, "x86", false),
    ] {
        let found = copies(&["amd64"]).for_service(&spec, &nodes(names));
        assert_eq!(found, expected.then(copy), "{spec} {names}");
    }
    let kept = |wanted: &Spec| copies(&["amd64"]).still_named(&spec(&copy()), wanted);
    assert_eq!(kept(&spec(&image(1))), Some(copy()));
    assert_eq!(
        (kept(&spec(&image(2))), kept(&labelled("no"))),
        (None, None)
    );
}

#[test]
fn a_plan_sees_no_difference_between_an_image_and_its_copy() {
    let changes = |wanted: &str| service_changes("shop_db", Some(&spec(&copy())), &spec(wanted));
    assert_eq!(changes(&image(1)).act, Act::Keep);
    assert_eq!(
        changes(&image(2)).changes[0].to_string(),
        "image: vendor.example/db:1 -> vendor.example/db:2"
    );
    let moved_tag = format!("vendor.example/db:1@{}", digest(2));
    assert!(changes(&moved_tag).restarts_tasks());
    let constrained = placed("Constraints", json!(["node.id == x86"]));
    assert!(!service_changes("shop_db", Some(&spec(&copy())), &constrained).restarts_tasks());
}

/// `states` are those of one slot's tasks on `node`, the newest last.
fn tasks(spec: &Spec, states: &str, node: &str) -> Vec<Task> {
    let task = |(second, state)| {
        Task(json!({
            "ServiceID": "s", "Slot": 1, "NodeID": node, "Spec": spec["TaskTemplate"],
            "CreatedAt": format!("2026-01-01T00:00:0{second}Z"),
            "Status": { "State": state, "Err": "No such image: db" },
        }))
    };
    states.split(' ').enumerate().map(task).collect()
}

fn repair(copies: &Copies, spec: &Spec, states: &str, node: &str, names: &str) -> Option<Spec> {
    let tasks = tasks(spec, states, node);
    copies.repair(
        &Service(json!({ "ID": "s", "Spec": spec })),
        &tasks,
        &nodes(names),
    )
}

#[test]
fn a_service_changes_to_its_copy_only_while_a_task_lacks_the_image() {
    let mut job = spec(&image(1));
    job["Mode"] = json!({ "ReplicatedJob": {} });
    for (before, states, expected) in [
        (spec(&image(1)), "running rejected preparing", true),
        (spec(&image(1)), "rejected running", false),
        (spec(&image(1)), "failed", false),
        (spec(&image(2)), "rejected", false),
        (spec(&copy()), "rejected", false),
        (labelled("false"), "rejected", false),
        (job, "rejected", false),
    ] {
        let found = repair(
            &copies(&["amd64"]),
            Spec::from_json(&before),
            states,
            "x86",
            "x86",
        );
        assert_eq!(found, expected.then(|| spec(&copy())), "{before} {states}");
    }
}

#[test]
fn a_copy_that_a_node_cannot_use_is_given_up_at_most_once() {
    let partial = copies(&["amd64"]);
    let named = spec(&copy());
    for (copies, node) in [
        (&copies(&[]), "x86"),
        (&partial, "arm"),
        (&partial, "stranger"),
    ] {
        let names = format!("x86 {node}");
        let back = repair(copies, &named, "rejected", node, &names).unwrap();
        assert_eq!(back, spec(&original(&copy())));
        assert_eq!(
            repair(copies, Spec::from_json(&back), "rejected", node, &names),
            None
        );
    }
    let narrowed = repair(&partial, &spec(&image(1)), "rejected", "x86", "x86 arm").unwrap();
    let platforms = &narrowed["TaskTemplate"]["Placement"]["Platforms"];
    assert_eq!(
        *platforms,
        json!([{ "OS": "linux", "Architecture": "amd64" }])
    );
}

#[test]
fn i7_a_copy_stays_while_its_stacks_history_or_a_service_needs_it() {
    let mut all: Vec<String> = (1..=4).map(|version| repository("shop", version)).collect();
    all.extend([repository("blog", 3), "swarmer-copies/web".to_owned()]);
    let histories = [("shop".to_owned(), history(&[image(3)]))].into();
    let services = [Service(
        json!({ "Spec": spec(&image(2)), "PreviousSpec": spec(&copy()) }),
    )];
    let gone = expired(all.iter().map(String::as_str), &histories, &services);
    assert_eq!(gone, [repository("shop", 4), repository("blog", 3)]);
}

#[test]
fn a_tag_stands_for_the_copy_that_its_stack_has_deployed() {
    let kept = copies(&["amd64"]).kept_images("shop", &history(&[image(1), image(2)]));
    assert_eq!(kept.find("vendor.example/db:1"), Some(&*image(1)));
    assert_eq!(kept.find("vendor.example/db:2"), None);
    assert_eq!(
        kept.find(&format!("vendor.example/db:1@{}", digest(2))),
        None
    );
}

#[test]
fn an_index_lists_each_architecture_in_its_tag() {
    let part = |byte| json!({ "mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": digest(byte), "size": 7 });
    let (tag, index) = index_of(&[("arm64".into(), part(2)), ("amd64".into(), part(1))].into());
    assert_eq!(tag, "linux-amd64-arm64");
    assert_eq!(index["manifests"][1]["platform"]["architecture"], "arm64");
    let manifest = Manifest::parse(index.to_string().as_bytes(), "").unwrap();
    assert_eq!(manifest.needs, [digest(1), digest(2)]);
}

#[test]
fn a_copy_leaves_room_for_builds_and_backups() {
    for (total, free, size, expected) in [(20, 5, 1, true), (20, 5, 2, false), (500, 60, 1, true)] {
        assert_eq!(has_capacity(total << 30, free << 30, size << 30), expected);
    }
}

#[test]
fn a_service_may_return_to_its_original_while_a_node_cannot_pull_the_copy() {
    for (named, states, expected) in [
        (copy(), "running rejected preparing", true),
        (copy(), "rejected running", false),
        (image(1), "rejected", false),
    ] {
        let service = Service(json!({ "ID": "s", "Spec": spec(&named) }));
        let found = without_copy(
            &service,
            &tasks(&spec(&named), states, "x86"),
            &nodes("x86"),
        );
        assert_eq!(found, expected.then(|| spec(&image(1))), "{named} {states}");
    }
}

#[test]
fn each_return_to_an_original_waits_twice_as_long() {
    let mut delay = ReturnDelay::default();
    for is_failing in [true, false, true, false] {
        assert!(!delay.is_over(is_failing));
    }
    for expected in [2, 4, 8] {
        assert_eq!((1..99).find(|_| delay.is_over(true)), Some(expected));
        delay.restart();
    }
}

#[test]
fn a_kept_image_limits_its_service_to_the_architectures_of_the_copy() {
    let copies = copies(&["amd64"]);
    let mut wanted = spec("vendor.example/db:1");
    let kept = copies.kept_images("shop", &history(&[image(1)]));
    assert!(kept.apply(&mut wanted));
    assert_eq!(copies.for_service(&wanted, &nodes("x86 arm")), Some(copy()));
}
