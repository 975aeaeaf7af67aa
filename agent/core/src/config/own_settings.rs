//! The blocks `agent`, `cloud_config` and `site` of `servers.yml`, which are copied into each machine's user data.
//!
//! `terraform/modules/cluster/own_settings.tf` has the same rules.

use ipnet::Ipv4Net;
use serde_json::{Map, Value as Json, json};

use super::diagnostics::Diagnostics;
use super::error::Problem;
use super::field::Field;
use super::key::Key;
use super::section::{Section as _, empty_schema};
use super::site::SiteSettings;
use super::swarmer_yaml::Config;
use super::yaml::{self, Node, Value};
use crate::paths::normalized;

/// The keys of a block with their values, in alphabetical order. The values may be secrets.
pub type Block = Map<String, Json>;

/// The keys of `swarmer.yaml` that follow from the rest of `servers.yml`.
const GENERATED_SETTINGS: [&str; 8] = [
    "stack",
    "dc",
    "role",
    "name",
    "expect",
    "admin_network",
    "join",
    "token",
];
/// The keys of the cloud-config that the user data sets.
const GENERATED_KEYS: [&str; 2] = ["hostname", "manage_etc_hosts"];
/// The lists of the cloud-config that are appended to the generated ones.
const MERGED_LISTS: [&str; 2] = ["ssh_authorized_keys", "write_files"];

/// Whether Terraform copies the value at this path into the user data as it has read it. It restores the word `off`
/// for the two settings that have it.
pub(super) fn is_copied(path: &str) -> bool {
    matches!(
        path.split('.').nth(1),
        Some("agent" | "cloud_config" | "site")
    ) && ![".agent.http.containers", ".agent.docker.swarm"].contains(&path)
}

pub(super) fn agent() -> Key<Block> {
    let mut schema = empty_schema();
    let all = Config::schema();
    for name in agent_keys() {
        schema["properties"][name] = all["properties"][name].clone();
    }
    block(schema)
}

pub(super) fn cloud_config() -> Key<Block> {
    block(json!({ "type": ["object", "null"] })).check(check_cloud_config)
}

pub(super) fn site() -> Key<Block> {
    block(SiteSettings::schema())
}

fn agent_keys() -> impl Iterator<Item = &'static str> {
    let all = Config::KEYS.iter().copied();
    all.filter(|name| !GENERATED_SETTINGS.contains(name))
}

fn block(schema: Json) -> Key<Block> {
    let key = Key::new("a map", schema, Block::new(), |_| None).or(Block::new());
    key.reporting(|field, errors| Some(to_block(field, errors)))
}

/// Validates the block `agent` as a part of a server's `swarmer.yaml`.
pub(super) fn check_agent(agent: &Field<'_>, admin_network: Ipv4Net, errors: &mut Diagnostics) {
    for field in GENERATED_SETTINGS.iter().filter_map(|name| agent.get(name)) {
        refuse_generated(&field, errors);
    }
    // Earlier errors would be repeated, and the placeholder of an invalid network overlaps every address pool.
    if errors.has(&agent.path) || errors.has("admin_network") {
        return;
    }
    let generated = format!(
        "{{stack: a, dc: a, role: server, expect: 1, admin_network: {admin_network}, token: 'file:/token'}}"
    );
    let Ok(Value::Map(mut entries)) = yaml::read(&generated).map(|root| root.value) else {
        return;
    };
    let known: Vec<&str> = agent_keys().collect();
    for (name, field) in agent.entries(Some(&known), errors) {
        let number = field.key();
        let value = Value::Text(name.to_owned());
        entries.push((Node { number, value }, field.node().clone()));
    }
    let number = agent.key();
    let value = Value::Map(entries);
    let node = Node { number, value };
    let file = agent.with(&node);
    Config::read(&file, errors).check(&file, errors);
}

fn refuse_generated(field: &Field<'_>, errors: &mut Diagnostics) {
    let problem = Problem::wrong("a key that Swarmer sets", "only other keys");
    errors.add(field.key(), &field.path, problem);
}

fn check_cloud_config(_: &Block, block: &Field<'_>, errors: &mut Diagnostics) {
    for field in GENERATED_KEYS.iter().filter_map(|name| block.get(name)) {
        refuse_generated(&field, errors);
    }
    for field in MERGED_LISTS.iter().filter_map(|name| block.get(name)) {
        if field.items().is_none() && !field.is_null() {
            let problem = Problem::wrong(field.kind(), "a list");
            errors.add(field.place(), &field.path, problem);
        }
    }
    let files = block.get("write_files").and_then(|files| files.items());
    for file in files.unwrap_or_default() {
        let path = file.get("path").and_then(|path| path.text());
        // cloud-init runs in the root directory.
        match path.map(normalized) {
            None => file.wrong_key("path", "the file's path", errors),
            Some(path) if [Config::PATH, SiteSettings::PATH].contains(&path.as_str()) => {
                let expected = "another file: the blocks agent and site fill Swarmer's own files";
                file.wrong_key("path", expected, errors);
            }
            Some(_) => {}
        }
        // Terraform reads 0644 as a decimal number, and cloud-init as an octal one.
        if (file.get("permissions")).is_some_and(|mode| mode.text().is_none()) {
            file.wrong_key("permissions", "a mode in quotes, like \"0644\"", errors);
        }
    }
}

fn to_block(map: &Field<'_>, errors: &mut Diagnostics) -> Block {
    let mut block = Block::new();
    for (name, field) in map.entries(None, errors) {
        if name == "<<" {
            let problem = Problem::wrong("a merge key", "the keys themselves");
            errors.add(field.key(), &map.path, problem);
        }
        block.insert(name.to_owned(), to_json(&field, errors));
    }
    block
}

fn to_json(field: &Field<'_>, errors: &mut Diagnostics) -> Json {
    match &field.node().value {
        Value::Null => Json::Null,
        Value::Map(_) => to_block(field, errors).into(),
        Value::List(_) => {
            let items = field.items().unwrap_or_default();
            items.iter().map(|item| to_json(item, errors)).collect()
        }
        Value::Text(text) => {
            if text.chars().any(is_unreadable) {
                let problem =
                    Problem::wrong("a control character", "text that cloud-init can read");
                errors.add(field.place(), &field.path, problem);
            }
            text.as_str().into()
        }
        // Like Terraform, this makes 1 of 1.0.
        Value::Bool(_) | Value::Whole(_) | Value::Real(_) => {
            let text = field.scalar().unwrap_or_default();
            serde_json::from_str(&text).unwrap_or_else(|_| text.into())
        }
    }
}

/// JSON does not escape these characters, and cloud-init's YAML parser refuses them or takes them for a line break.
fn is_unreadable(character: char) -> bool {
    matches!(character, '\u{7f}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}')
}
