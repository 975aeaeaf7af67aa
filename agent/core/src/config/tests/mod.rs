//! Valid, invalid and hostile configuration files.

mod bad;
mod good;
mod hostile;
mod own_settings;
mod schema;
mod servers;
mod site;

use super::*;

/// The smallest valid configuration of a server.
const BASE: &str = "\
stack: vagrant
dc: dev
role: server
expect: 3
admin_network: 192.168.101.0/24
token: s3cret-t0ken
";

/// Returns [`BASE`] with `lines` applied. Each line replaces the line with the same key, or is appended. `-key` removes
/// a line.
fn base_with(lines: &[&str]) -> String {
    let mut text: Vec<String> = BASE.lines().map(str::to_owned).collect();
    for line in lines {
        let key = line.split(':').next().unwrap_or_default();
        let key = key.trim_start_matches('-');
        let place = text
            .iter()
            .position(|old| old.starts_with(&format!("{key}:")));
        match place {
            Some(at) if line.starts_with('-') => drop(text.remove(at)),
            Some(at) => (*line).clone_into(&mut text[at]),
            None => text.push((*line).to_owned()),
        }
    }
    text.join("\n")
}

fn parse(text: &str) -> Result<Config, ConfigErrors> {
    Config::parse("swarmer.yaml", text)
}

fn errors(text: &str) -> Vec<String> {
    match parse(text) {
        Ok(config) => panic!("{text}\nwas accepted: {config:?}"),
        Err(errors) => errors.0.iter().map(ToString::to_string).collect(),
    }
}
