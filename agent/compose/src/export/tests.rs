use std::fs;
use std::path::{Path, PathBuf};

use swarmer_plan::spec::Spec;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::{Act, Change};

use super::*;

fn read(text: &str, stack: &str, directory: &Path) -> Stack {
    let file = ComposeFile {
        name: stack,
        text,
        stack,
        directory: Some("/srv"),
        variable: &|name| (name == "SWARMER_CA").then(|| "password.txt".to_owned()),
        file: &|name| Some(fs::read(directory.join(name)).unwrap_or_default()),
    };
    file.read()
        .unwrap_or_else(|errors| panic!("{errors}\n{text}"))
}

/// Without what says nothing: Docker leaves it out.
fn tidy(value: &Value) -> Value {
    let keep = |value: &Value| !is_blank(value);
    match value {
        Value::Array(items) => items.iter().map(tidy).filter(keep).collect(),
        Value::Object(entries) => {
            let entries = entries
                .iter()
                .map(|(key, value)| (key.clone(), tidy(value)));
            entries.filter(|(_, value)| keep(value)).collect()
        }
        other => other.clone(),
    }
}

fn stacks() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let examples = fs::read_dir(root.join("examples")).unwrap();
    let examples = examples.map(|entry| entry.unwrap().path().join("stack.yml"));
    let others = fs::read_dir(root.join("tests/tests/docker/stacks")).unwrap();
    let others = others.map(|entry| entry.unwrap().path());
    let all = examples.chain(others);
    let all = all.filter(|path| path.extension().is_some_and(|end| end == "yml"));
    all.filter(|path| path.exists()).collect()
}

#[test]
fn a_service_of_any_stack_is_the_same_after_a_deploy_of_its_file() {
    let stacks = stacks();
    assert!(stacks.len() > 10, "{stacks:?}");
    for path in stacks {
        let text = fs::read_to_string(&path).unwrap();
        let stack = read(&text, "shop", path.parent().unwrap());
        for (name, spec) in &stack.services {
            let text = compose_file(spec, &stack.networks);
            let again = read(&text, "shop", Path::new("/"));
            let again = &again.services[name];
            let found = service_changes(name, Some(spec), again);
            let none: &[Change] = &[];
            assert_eq!((found.act, &*found.changes), (Act::Keep, none), "{text}");
            let container = |spec: &Spec| tidy(&spec["TaskTemplate"]["ContainerSpec"]);
            assert_eq!(container(again), container(spec), "{text}");
            assert!(!text.contains("Not in this file"), "{text}");
        }
    }
}

#[test]
fn the_file_is_what_a_person_would_write() {
    let spec = Spec(json!({
        "Name": "shop_web",
        "Labels": { STACK_LABEL: "shop", IMAGE_LABEL: "nginx:1.29" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "nginx:1.29@sha256:aa",
                "Env": ["PRICE=$5", "TTL=1"],
                "Groups": ["1000"],
                "StopGracePeriod": 30_000_000_000_u64,
                "Secrets": [{ "SecretName": "key", "File": { "Name": "key", "UID": "0", "GID": "0", "Mode": 292 } }],
            },
            "Resources": { "Limits": { "MemoryBytes": 536_870_912 } },
            "RestartPolicy": { "Condition": "any", "Delay": 5_000_000_000_u64, "MaxAttempts": 0 },
            "Networks": [{ "Target": "shop_default", "Aliases": ["web"] }],
        },
        "Mode": { "Replicated": { "Replicas": 3 } },
        "EndpointSpec": { "Mode": "vip", "Ports": [{ "TargetPort": 80, "PublishedPort": 8080, "Protocol": "tcp", "PublishMode": "ingress" }] },
    }));
    let default = json!({ "Driver": "overlay", "Labels": { STACK_LABEL: "shop" } });
    let networks = BTreeMap::from([("shop_default".to_owned(), default)]);
    let expected = "\
# The current definition of shop_web. Deploy it with `swarmer deploy --name shop FILE`.
# Not in this file: groups: 1000
services:
  web:
    image: nginx:1.29
    deploy:
      replicas: 3
      resources:
        limits:
          memory: 512M
    environment:
      PRICE: $$5
      TTL: '1'
    ports:
    - 8080:80
    secrets:
    - key
    stop_grace_period: 30s
secrets:
  key:
    external: true
";
    assert_eq!(compose_file(&spec, &networks), expected);
}

#[test]
fn a_service_of_docker_service_create_says_only_what_it_was_given() {
    let update = json!({
        "Parallelism": 1, "FailureAction": "rollback", "Monitor": 5_000_000_000_u64,
        "MaxFailureRatio": 0.2, "Order": "stop-first",
    });
    let spec = Spec(json!({
        "Name": "greeter",
        "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "busybox:latest@sha256:aa",
                "Args": ["sh", "-c", "echo a b"],
                "Init": false,
                "DNSConfig": {},
                "Isolation": "default",
            },
            "Resources": { "Limits": {}, "Reservations": {} },
            "RestartPolicy": { "Condition": "any", "Delay": 0, "MaxAttempts": 0 },
            "Placement": { "Platforms": [{ "Architecture": "amd64", "OS": "linux" }] },
            "ForceUpdate": 0,
            "Runtime": "container",
        },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "UpdateConfig": update,
        "EndpointSpec": { "Mode": "vip" },
    }));
    let expected = "\
# The current definition of greeter. It is not part of a stack, so deploying this file creates a second service, STACK_greeter.
services:
  greeter:
    image: busybox:latest
    command:
    - sh
    - -c
    - echo a b
    deploy:
      restart_policy:
        delay: 0s
      update_config:
        failure_action: rollback
        max_failure_ratio: 0.2
        monitor: 5s
        parallelism: 1
";
    assert_eq!(compose_file(&spec, &BTreeMap::new()), expected);
}
