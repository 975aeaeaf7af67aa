//! Finds the pins that a Compose file lacks, and adds them without changing the file's comments and layout.

use std::collections::BTreeSet;
use std::ops::Range;

use serde_yaml::Value;

use crate::spec::pins::{ServiceVolumes, constraint, misuse, names_a_host};

const PATH: [&str; 3] = ["deploy", "placement", "constraints"];

/// The constraints that a service with one replica needs to stay with its data.
pub fn missing_pins(service: &ServiceVolumes) -> Vec<String> {
    let applies = service.replicas == Some(1) && !service.writes.is_empty();
    let missing = service.mounts.difference(&service.pins);
    let missing = missing.filter(|volume| applies && !service.caches.contains(*volume));
    missing.map(|volume| constraint(volume)).collect()
}

/// The warnings of a deploy plan about the stack's pinned volumes.
pub fn warnings(services: &[ServiceVolumes]) -> Vec<String> {
    let pinned: BTreeSet<&String> = services.iter().flat_map(|service| &service.pins).collect();
    let misused = pinned
        .into_iter()
        .flat_map(|volume| misuse(volume, services));
    let mut found: Vec<String> = misused.collect();
    for service in services {
        let name = &service.name;
        let is_mounted =
            |pin: &&String| services.iter().any(|service| service.mounts.contains(*pin));
        found.extend(service.pins.iter().filter(|pin| !is_mounted(pin)).map(|pin| {
            format!("{name} is pinned to the volume {pin}, but no service of this stack mounts that volume: volume names begin with the stack's name, as in STACK_VOLUME")
        }));
        if service.pins.is_empty() || !service.binds.is_empty() {
            continue;
        }
        let host = service
            .constraints
            .iter()
            .find(|constraint| names_a_host(constraint));
        found.extend(host.map(|host| {
            format!("{name} and its volumes cannot move to another node while it has the constraint `{host}`")
        }));
    }
    found
}

/// Returns the file with these constraints in place of those that name a node. Returns `None` if the file cannot
/// be edited safely, for example because it uses anchors or flow mappings.
pub fn with_pins(text: &str, service: &str, pins: &[String]) -> Option<String> {
    let mut wanted = meaning(text)?;
    let mut list = wanted.get_mut("services")?.get_mut(service)?;
    for key in PATH {
        if list.is_null() {
            *list = Value::Mapping(serde_yaml::Mapping::new());
        }
        let entry = list.as_mapping_mut()?.entry(key.into());
        list = entry.or_insert(Value::Null);
    }
    let present = list.as_sequence().into_iter().flatten();
    let present = present.filter_map(Value::as_str);
    let staying = present
        .filter(|constraint| !names_a_host(constraint))
        .map(str::to_owned);
    let all: Vec<String> = staying.chain(pins.iter().cloned()).collect();
    *list = all.clone().into();
    let changed = edited(text, service, &all, pins)?;
    (meaning(&changed)? == wanted).then_some(changed)
}

fn meaning(text: &str) -> Option<Value> {
    let mut value: Value = serde_yaml::from_str(text).ok()?;
    value.apply_merge().ok()?;
    Some(value)
}

/// Edits the text so that the service has the constraints `all`, of which `pins` are new.
fn edited(text: &str, service: &str, all: &[String], pins: &[String]) -> Option<String> {
    let end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let services = find(&lines, 0..lines.len(), "services")?;
    let mut at = find(&lines, block(&lines, services), service)?;
    let step = indent(&lines[at])? - indent(&lines[services])?;
    let inside = |lines: &[String], at: usize| {
        let first = lines[block(lines, at)].iter().find_map(|line| indent(line));
        Some(" ".repeat(first.unwrap_or(indent(&lines[at])? + step)))
    };
    for key in PATH {
        let below = block(&lines, at);
        at = match find(&lines, below.clone(), key) {
            Some(found) => found,
            None => {
                lines.insert(below.end, format!("{}{key}:", inside(&lines, at)?));
                below.end
            }
        };
    }
    if let Some((open, close)) = lines[at].find('[').zip(lines[at].find(']')) {
        let before = &lines[at][..open];
        let after = &lines[at][close..];
        lines[at] = format!("{before}[{}{after}", all.join(", "));
    } else {
        let below = block(&lines, at);
        let margin = inside(&lines, at)?;
        let mut items = lines[below.clone()].to_vec();
        items.retain(|line| !names_a_host(line.trim_start_matches([' ', '-', '"', '\''])));
        items.extend(pins.iter().map(|pin| format!("{margin}- {pin}")));
        lines.splice(below, items);
    }
    Some(lines.join(end) + end)
}

/// The line's indentation, or `None` for an empty line or a comment.
fn indent(line: &str) -> Option<usize> {
    let rest = line.trim_start();
    (!rest.is_empty() && !rest.starts_with('#')).then(|| line.len() - rest.len())
}

/// The lines of the value of the key in line `at`. A list may have the same indentation as its key.
fn block(lines: &[String], at: usize) -> Range<usize> {
    let own = indent(&lines[at]);
    let mut end = at + 1;
    for (number, line) in lines.iter().enumerate().skip(at + 1) {
        match indent(line) {
            None => {}
            depth if depth > own || depth == own && line.trim_start().starts_with("- ") => {
                end = number + 1;
            }
            _ => break,
        }
    }
    at + 1..end
}

fn find(lines: &[String], mut block: Range<usize>, key: &str) -> Option<usize> {
    let depth = lines[block.clone()].iter().find_map(|line| indent(line))?;
    block.find(|at| {
        let name = lines[*at].split(':').next().unwrap_or_default();
        indent(&lines[*at]) == Some(depth) && name.trim_matches([' ', '"', '\'']) == key
    })
}
