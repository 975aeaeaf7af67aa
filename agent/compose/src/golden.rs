//! Whether files mean what `docker stack deploy` makes of them. `tests/fixtures/compose` has its answers.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmer_plan::spec::stack::Stack;

use super::ComposeFile;

const ANSWERS: &str = include_str!("../../../tests/fixtures/compose/golden.jsonl");
const FILE: &[u8] = b"A=1\nQ=\"x\"\n#c\n";

/// What is read otherwise on purpose, and why.
const DIFFERENT: [(&str, &[&str]); 6] = [
    (
        "Docker ignores it, and the program would run otherwise than the file says",
        &[
            "cgroupns_mode:",
            "cgroup_parent:",
            "devices:",
            "external_links:",
            "ipc:",
            "mac_address:",
            "network_mode:",
            "ipv4_address:",
            "pid:",
            "privileged:",
            "restart: \"no\"",
            "security_opt:",
            "shm_size:",
            "tmpfs: [",
            "userns_mode:",
        ],
    ),
    (
        "Docker opens the port to everybody",
        &["127.0.0.1:8080:80", "[::]:8080:80"],
    ),
    (
        "it is for Windows, or Docker takes it for that",
        &["credential_spec:", "isolation:", "npipe", "x:/data"],
    ),
    (
        "newer engines have it, others refuse the service",
        &["type: image"],
    ),
    ("Docker loses it", &["oom_score_adj:"]),
    (
        "what it means is clear, or the engine says what is wrong",
        &[
            "update_config: }",
            "published: \"8080\"",
            "tmpfs: {size: 64m}",
            "image: Nginx",
            "${NESTED:-${OTHER:-b}}",
            "version: 3.8",
            "name: x",
        ],
    ),
];

/// As the files were read by Docker's command.
fn read(text: &str) -> Result<Stack, String> {
    let variable = |name: &str| match name {
        "HOME" => Some("/srv/x/home".to_owned()),
        "PWD" => Some("/srv/x".to_owned()),
        _ => None,
    };
    let file = ComposeFile {
        name: "x.yml",
        text,
        stack: "x",
        directory: Some("/srv/x"),
        variable: &variable,
        file: &|name| (name.trim_start_matches("./") == "a.env").then(|| FILE.to_vec()),
    };
    file.read().map_err(|errors| errors.to_string())
}

/// Docker's defaults, by the end of their path.
const DEFAULTS: [(&str, &str); 11] = [
    ("EndpointSpec.Mode", "\"vip\""),
    ("Replicated.Replicas", "1"),
    ("MaxConcurrent", "1"),
    ("TotalCompletions", "1"),
    ("UpdateConfig.FailureAction", "\"pause\""),
    ("RollbackConfig.FailureAction", "\"pause\""),
    ("UpdateConfig.Order", "\"stop-first\""),
    ("RollbackConfig.Order", "\"stop-first\""),
    ("Ports.Protocol", "\"tcp\""),
    ("Ports.PublishMode", "\"ingress\""),
    ("IPAM.Driver", "\"default\""),
];

/// Only the engine knows the ids, and it drops the last.
const LEFT_OUT: [&str; 3] = [".ConfigID", ".SecretID", ".Consistency"];

/// `path = value` for each value that is no default.
fn facts(path: &str, value: &Value, all: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                facts(&format!("{path}.{name}"), value, all);
            }
        }
        Value::Array(items) => {
            for (at, item) in items.iter().enumerate() {
                let mut own = BTreeSet::new();
                facts(path, item, &mut own);
                all.extend(own.into_iter().map(|fact| format!("{at} {fact}")));
            }
        }
        value => {
            let text = value.to_string();
            let is_default = DEFAULTS
                .iter()
                .any(|(end, default)| path.ends_with(end) && text == *default);
            let is_left_out = LEFT_OUT.iter().any(|end| path.ends_with(end));
            let is_zero = ["null", "false", "0", "0.0", "\"\""].contains(&text.as_str());
            if !is_default && !is_zero && !is_left_out {
                let text = text.replace(":latest\"", "\"");
                let text = text.replace("\"docker.io/library/", "\"");
                all.insert(format!("{path} = {text}"));
            }
        }
    }
}

fn made(stack: &Stack) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for (name, spec) in &stack.services {
        facts(name, spec, &mut all);
    }
    for (name, spec) in &stack.networks {
        facts(name, spec, &mut all);
    }
    all
}

fn made_by_docker(made: &Value) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for kind in ["services", "networks"] {
        for (name, spec) in made[kind].as_object().into_iter().flatten() {
            let mut spec = spec.clone();
            if kind == "networks" {
                spec["Name"] = Value::Null;
            }
            facts(name, &spec, &mut all);
        }
    }
    all
}

#[test]
fn files_mean_what_docker_makes_of_them() {
    let mut wrong = Vec::new();
    let known = DIFFERENT.iter().flat_map(|(_, keys)| *keys);
    let mut unseen: BTreeSet<&&str> = known.clone().collect();
    for line in ANSWERS.lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        let text = row["file"].as_str().unwrap();
        let Some(found) = difference(text, &row) else {
            continue;
        };
        match known.clone().find(|key| text.contains(**key)) {
            Some(key) => drop(unseen.remove(key)),
            None => wrong.push(format!("{text}{found}\n")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(unseen.is_empty(), "read as by Docker: {unseen:?}");
}

fn difference(text: &str, row: &Value) -> Option<String> {
    match (read(text), row.get("made")) {
        (Ok(ours), Some(theirs)) => {
            let ours = made(&ours);
            let theirs = made_by_docker(theirs);
            let only = |left: &BTreeSet<String>, other| -> Vec<String> {
                left.difference(other).cloned().collect()
            };
            let more = only(&ours, &theirs);
            let less = only(&theirs, &ours);
            (ours != theirs).then(|| format!("ours {more:?}, Docker's {less:?}"))
        }
        (Err(why), Some(_)) => Some(format!("refused: {why}")),
        (Ok(_), None) => Some(format!("Docker refuses it: {}", row["refused"][0])),
        (Err(_), None) => None,
    }
}
