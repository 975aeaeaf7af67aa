use swarmer_core::model::UnixMillis;

use super::*;
use crate::spec::Service;
use crate::spec::labels::STACK_LABEL;
use crate::volumes::VolumeJobKind;

const NAME: &str = "shop_web-run-0123456789ab";

fn service(container: &Value) -> Service {
    Service(json!({ "Spec": {
        "Name": "shop_web",
        "Labels": { STACK_LABEL: "shop", "swarmer.host": "shop.example.com" },
        "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] },
        "TaskTemplate": {
            "ContainerSpec": container,
            "Networks": [{ "Target": "net", "Aliases": ["web"] }],
        },
    }}))
}

fn run<'a>(service: &'a Service, overrides: &'a Overrides) -> Run<'a> {
    Run {
        service,
        tasks: &[],
        usable_nodes: vec!["n1", "n2"],
        is_single_node: false,
        pinned_volumes: &[],
        overrides,
    }
}

fn task(node: &str, state: &str, error: &str) -> Task {
    Task {
        node: node.into(),
        container: "c".into(),
        state: state.into(),
        error: error.into(),
        is_wanted: true,
        ..Task::default()
    }
}

fn split(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[test]
fn a_run_has_the_service_s_resources_but_neither_its_names_nor_its_traffic() {
    let service = service(&json!({
        "Image": "shop:1", "Hostname": "web", "Labels": { "traefik.enable": "true" }, "Env": ["A=1", "B=2"],
        "Secrets": [{ "SecretName": "key" }], "Configs": [{ "ConfigName": "conf" }],
    }));
    let overrides = Overrides {
        environment: split("B={{x}}"),
        ..Overrides::default()
    };
    let spec = run(&service, &overrides)
        .spec(NAME, "session", MainProcess::Shell)
        .unwrap();
    let copy = &spec["TaskTemplate"];
    let original = &service["Spec"]["TaskTemplate"];
    for key in ["Image", "Secrets", "Configs"] {
        assert_eq!(copy["ContainerSpec"][key], original["ContainerSpec"][key]);
    }
    assert_eq!(
        copy["ContainerSpec"]["Env"],
        json!(["A=1", r#"B={{"{{"}}x}}"#])
    );
    assert_eq!(copy["Networks"][0]["Target"], "net");
    for absent in [
        "\"web\"",
        "example.com",
        "traefik",
        "PublishedPort",
        STACK_LABEL,
    ] {
        assert!(!spec.to_string().contains(absent), "{absent} is in {spec}");
    }
}

#[test]
fn the_command_follows_docker_s_rules() {
    let image = json!({ "Entrypoint": ["init"], "Cmd": ["serve"] });
    for (container, entrypoint, command, expected) in [
        (json!({}), None, "", "init serve"),
        (json!({}), None, "rake seed", "init rake seed"),
        (json!({ "Args": ["work"] }), None, "", "init work"),
        (json!({ "Command": ["own"] }), None, "", "own"),
        (
            json!({ "Command": ["own"], "Args": ["a"] }),
            None,
            "b",
            "own b",
        ),
        (json!({ "Command": [""], "Args": ["a"] }), None, "", "a"),
        (json!({ "Args": ["work"] }), Some("sh -x"), "", "sh -x"),
        (json!({}), Some(""), "ls", "ls"),
    ] {
        let overrides = Overrides {
            entrypoint: entrypoint.map(split),
            command: split(command),
            ..Overrides::default()
        };
        assert_eq!(
            run(&service(&container), &overrides).command(&image),
            split(expected)
        );
    }
}

#[test]
fn a_run_goes_to_the_node_that_has_the_data() {
    let with_volume = service(&json!({ "Mounts": [{ "Type": "volume", "Source": "db" }] }));
    let stateless = service(&json!({}));
    let pinned = |doing| {
        vec![Summary {
            name: "db".into(),
            doing,
            ..Summary::default()
        }]
    };
    let on = |node: &str, state: &str| vec![task("n1", "shutdown", ""), task(node, state, "")];
    let pin = constraint("db");
    for (service, pinned_volumes, tasks, expected) in [
        (&with_volume, pinned(None), on("n2", "running"), Some(&*pin)),
        (
            &with_volume,
            pinned(Some(VolumeJobKind::Backup)),
            vec![],
            Some(&*pin),
        ),
        (
            &with_volume,
            pinned(Some(VolumeJobKind::Move)),
            vec![],
            None,
        ),
        (
            &with_volume,
            vec![],
            on("n2", "running"),
            Some("node.id == n2"),
        ),
        (
            &with_volume,
            vec![],
            on("n2", "failed"),
            Some("node.id == n2"),
        ),
        (&with_volume, vec![], on("dead", "running"), None),
        (&with_volume, vec![], vec![], None),
        (
            &stateless,
            pinned(Some(VolumeJobKind::Move)),
            on("n2", "running"),
            Some("node.id == n2"),
        ),
        (&stateless, vec![], on("dead", "running"), Some("")),
        (&stateless, vec![], vec![], Some("")),
    ] {
        let overrides = Overrides::default();
        let run = Run {
            tasks: &tasks,
            pinned_volumes: &pinned_volumes,
            ..run(Service::from_json(service), &overrides)
        };
        let spec = run.spec(NAME, DETACHED, MainProcess::Command).ok();
        let found = spec
            .as_ref()
            .map(|spec| string(&spec["TaskTemplate"]["Placement"]["Constraints"][0]));
        assert_eq!(found, expected, "{tasks:?} {pinned_volumes:?}");
    }
}

#[test]
fn a_start_ends_with_a_container_or_a_reason() {
    let shell = MainProcess::Shell;
    let command = MainProcess::Command;
    let exit = "task: non-zero exit (3)";
    let no_shell = "exec: \"/bin/sh\": no such file";
    for (state, error, main, seconds, expected) in [
        ("running", "", shell, 1, Start::Started),
        (
            "preparing",
            "pull",
            shell,
            600,
            Start::Waiting("pull".into()),
        ),
        (
            "pending",
            "no node",
            shell,
            5,
            Start::Waiting("no node".into()),
        ),
        (
            "pending",
            "no node",
            shell,
            31,
            Start::Failed("no node".into()),
        ),
        (
            "rejected",
            "no image",
            shell,
            1,
            Start::NoImage("no image".into()),
        ),
        ("failed", no_shell, shell, 1, Start::NoShell),
        (
            "failed",
            no_shell,
            command,
            1,
            Start::Failed(no_shell.into()),
        ),
        ("failed", exit, command, 1, Start::Started),
        ("failed", exit, shell, 1, Start::Failed(exit.into())),
    ] {
        let found = start(
            &task("n1", state, error),
            main,
            Duration::from_secs(seconds),
        );
        assert_eq!(found, expected, "{state} {error}");
    }
}

#[test]
fn a_run_is_removed_without_its_session_or_long_after_its_detached_end() {
    for (name, owner, state, minutes, expected) in [
        (NAME, "alive", "running", 60, false),
        (NAME, "expired", "running", 0, true),
        ("shop_web", "expired", "running", 0, false),
        (NAME, DETACHED, "running", 60, false),
        (NAME, DETACHED, "failed", 9, false),
        (NAME, DETACHED, "failed", 11, true),
    ] {
        let service =
            Service(json!({ "ID": "", "Spec": { "Name": name, "Labels": { RUN_LABEL: owner } } }));
        let tasks = [task("n1", state, "")];
        let found = is_abandoned(
            &service,
            &tasks,
            |id| id == "alive",
            UnixMillis(minutes * 60_000),
        );
        assert_eq!(found, expected, "{name} {owner} {state} {minutes}");
    }
}

#[test]
fn a_second_instance_of_a_service_with_data_needs_confirmation() {
    let service = service(&json!({ "Mounts": [{ "Type": "volume", "Source": "db" }] }));
    for (command, state, asks) in [
        ("", "running", true),
        ("psql", "running", false),
        ("", "complete", false),
    ] {
        let overrides = Overrides {
            command: split(command),
            ..Overrides::default()
        };
        let run = Run {
            tasks: &[task("n1", state, "")],
            ..run(&service, &overrides)
        };
        assert_eq!(run.risk().is_some(), asks, "{command} {state}");
    }
}

#[test]
fn a_run_of_a_stopped_global_service_lacks_the_constraint_that_stops_it() {
    let mut service = service(&json!({}));
    service.spec_mut().stop(1);
    let overrides = Overrides::default();
    assert_eq!(run(&service, &overrides).constraints(), Ok(Vec::new()));
}

#[test]
fn an_added_volume_replaces_the_mount_at_its_path_and_decides_the_node() {
    let own = json!({ "Type": "tmpfs", "Target": "/data" });
    let service = service(&json!({ "Mounts": [own] }));
    let tasks = [task("n1", "running", "")];
    let mount =
        |name: &str| json!({ "Type": "volume", "Source": name, "Target": format!("/{name}") });
    let pinned = [("data", "w2"), ("far", "w3")].map(|(name, owner)| Summary {
        name: name.into(),
        owner: owner.into(),
        ..Summary::default()
    });
    for (volumes, node, expected) in [
        ("data", None, Some("node.labels.volume.data == here")),
        ("restored", Some("n2"), Some("node.id == n2")),
        ("data far", None, None),
    ] {
        let overrides = Overrides {
            mounts: volumes.split(' ').map(mount).collect(),
            node: node.map(str::to_owned),
            ..Overrides::default()
        };
        let plan = Run {
            tasks: &tasks,
            pinned_volumes: &pinned,
            ..run(&service, &overrides)
        };
        let task = plan
            .spec(NAME, "session", MainProcess::Shell)
            .ok()
            .map(|spec| spec["TaskTemplate"].clone());
        let constraints = task
            .as_ref()
            .map(|task| task["Placement"]["Constraints"].clone());
        assert_eq!(constraints, expected.map(|one| json!([one])), "{volumes}");
        if volumes == "data" {
            assert_eq!(
                task.unwrap()["ContainerSpec"]["Mounts"],
                json!([mount("data")])
            );
        }
    }
}

#[test]
fn only_a_task_that_swarm_has_given_up_has_a_reason_for_its_stop() {
    let node = |id, availability| {
        Node(
            json!({ "ID": id, "Description": { "Hostname": id }, "Spec": { "Availability": availability } }),
        )
    };
    let nodes = [node("w1", "active"), node("w2", "drain")];
    let lost = "the servers have lost contact with node w1";
    for (node, state, is_wanted, expected) in [
        ("w1", "running", true, None),
        ("w1", "failed", false, None),
        ("w1", "complete", false, None),
        ("w1", "running", false, Some(lost)),
        ("w1", "shutdown", false, Some(lost)),
        ("w2", "shutdown", false, Some("node w2 was drained")),
        ("w3", "orphaned", false, Some("its node has left the Swarm")),
    ] {
        let task = Task {
            node: node.to_owned(),
            state: state.to_owned(),
            is_wanted,
            ..Task::default()
        };
        assert_eq!(stop_reason(Some(&task), &nodes).as_deref(), expected);
    }
    assert!(stop_reason(None, &nodes).unwrap().contains("was removed"));
}
