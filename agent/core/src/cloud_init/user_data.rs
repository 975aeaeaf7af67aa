//! The user-data, which contains `swarmer.yaml`.

use std::fmt::Write as _;

use serde_json::Value;

use crate::config::{Config, Machine, Secret, Servers, SiteSettings};
use crate::model::Role;

pub(super) fn render(
    servers: &Servers,
    machine: &Machine,
    token: &Secret,
    multiplier: u32,
) -> String {
    let mut own = servers.cloud_config.clone();
    let mut take_items = |key: &str| match own.remove(key) {
        Some(Value::Array(items)) => items.iter().map(one_line).collect(),
        _ => Vec::new(),
    };
    let mut keys: Vec<String> = servers
        .ssh_authorized_keys
        .iter()
        .map(|key| quoted(key))
        .collect();
    keys.extend(take_items("ssh_authorized_keys"));
    let files = take_items("write_files");

    let name = &machine.name;
    let mut text = format!("#cloud-config\nhostname: {name}\nmanage_etc_hosts: true\n");
    if !keys.is_empty() {
        text.push_str("ssh_authorized_keys:\n");
    }
    for key in keys {
        let _ = writeln!(text, "  - {key}");
    }
    text.push_str("write_files:\n");
    // The agent may start as soon as its own file exists.
    if !servers.site.is_empty() {
        text.push_str(&private_file(
            SiteSettings::PATH,
            &one_line(&servers.site.clone().into()),
        ));
    }
    let config = swarmer_yaml(servers, machine, token) + &agent_settings(servers, multiplier);
    text.push_str(&private_file(Config::PATH, &config));
    // cloud-init stops at the first file that it cannot write, so the user's files come last.
    for file in files {
        let _ = writeln!(text, "  - {file}");
    }
    for (key, value) in own {
        let _ = writeln!(text, "{}: {}", one_line(&key.into()), one_line(&value));
    }
    text
}

/// An entry of `write_files` that only root can read.
fn private_file(path: &str, content: &str) -> String {
    let mut text = format!(
        "  - path: {path}\n    owner: root:root\n    permissions: \"0600\"\n    content: |\n"
    );
    for line in content.lines() {
        let _ = writeln!(text, "      {line}");
    }
    text
}

fn agent_settings(servers: &Servers, multiplier: u32) -> String {
    let mut settings = servers.agent.clone();
    let mut text = String::new();
    if multiplier > 1 {
        if let Some(Value::Object(timing)) = settings.get_mut("timing") {
            timing.entry("multiplier").or_insert(multiplier.into());
        } else {
            settings.remove("timing");
            let _ = writeln!(text, "timing: {{ multiplier: {multiplier} }}");
        }
    }
    for (key, value) in &settings {
        let _ = writeln!(text, "{key}: {}", one_line(value));
    }
    text
}

fn swarmer_yaml(servers: &Servers, machine: &Machine, token: &Secret) -> String {
    let mut text = format!("stack: {}\ndc: {}\n", servers.stack, servers.dc);
    let _ = writeln!(text, "name: {}\nrole: {}", machine.name, machine.role);
    if machine.role == Role::Server {
        let _ = writeln!(text, "expect: {}", servers.voters().count());
    }
    let _ = writeln!(text, "admin_network: {}", servers.admin_network);
    text.push_str("join:\n");
    for source in &servers.join {
        let _ = writeln!(text, "  - {}", quoted(source.expose()));
    }
    if servers.join.is_empty() {
        for address in servers.voters().filter_map(|voter| voter.ip) {
            let _ = writeln!(text, "  - {address}");
        }
    }
    let _ = writeln!(text, "token: {}", quoted(token.expose()));
    text
}

/// Quotes `text` as a JSON string, which is also a valid YAML string.
fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// The same text as from Terraform's `jsonencode`. Every YAML parser reads it in the same way.
fn one_line(value: &Value) -> String {
    let mut text = value.to_string();
    for character in ['<', '>', '&', '\u{2028}', '\u{2029}'] {
        text = text.replace(character, &format!("\\u{:04x}", u32::from(character)));
    }
    text
}
