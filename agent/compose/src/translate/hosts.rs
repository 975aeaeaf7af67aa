//! Routes the names of `--host` through the proxy, by giving their services the proxy's labels.

use std::collections::BTreeSet;

use serde_json::json;

use super::context::{Context, Service, texts_at};
use super::ports::Port;

const HOST: &str = "swarmer.host";
const PORT: &str = "swarmer.port";
const PROTOCOL: &str = "swarmer.protocol";

/// Returns the container ports that the names lead to.
pub(super) fn route(context: &Context<'_>, service: &mut Service<'_>, ports: &[Port]) -> Vec<u16> {
    let hosts = context.inputs.choices.hosts.get(service.name);
    let Some(hosts) = hosts.filter(|hosts| !hosts.is_empty()) else {
        return Vec::new();
    };
    let labels = &service.spec["Labels"];
    let in_file = labels[HOST].as_str().map(str::to_owned);
    let labelled: Option<u16> = labels[PORT].as_str().and_then(|text| text.parse().ok());
    let needs_default = labelled.is_none() && hosts.iter().any(|host| host.port.is_none());
    let default = if needs_default {
        default_port(context, service, ports)
    } else {
        labelled
    };
    // The port label has the first name's port, and only other ports follow their names.
    let first = hosts.first().and_then(|host| host.port);
    let shared = default.or(first.filter(|_| in_file.is_none() && !needs_default));
    let mut names: Vec<String> = in_file.into_iter().collect();
    let mut routed = Vec::new();
    for host in hosts {
        let port = host.port.or(default);
        let (name, path) = host
            .name
            .split_at(host.name.find('/').unwrap_or(host.name.len()));
        names.push(match port {
            Some(port) if Some(port) != shared => format!("{name}:{port}{path}"),
            _ => host.name.clone(),
        });
        let to = port.map_or("the image's port".to_owned(), |port| format!("port {port}"));
        let text = format!("the proxy routes https://{} to {to}", host.name);
        context.notes.add(service.name, text);
        routed.extend(port);
    }
    let labels = &mut service.spec["Labels"];
    labels[HOST] = json!(names.join(" "));
    if let Some(port) = shared {
        labels[PORT] = json!(port.to_string());
    }
    if routed.contains(&443) && labels.get(PROTOCOL).is_none() {
        labels[PROTOCOL] = json!("443=https");
    }
    routed
}

/// Takes the port from `ports`, or else from `expose`. Returns `None` if the proxy can take it from the image.
fn default_port(context: &Context<'_>, service: &Service<'_>, ports: &[Port]) -> Option<u16> {
    let tcp = ports.iter().filter(|port| port.protocol == "tcp");
    let mut candidates: BTreeSet<u16> = tcp
        .flat_map(|port| [port.target.0, port.target.1])
        .collect();
    if candidates.is_empty() {
        for (text, _) in texts_at(&service.field, "expose") {
            candidates.extend(text.trim_end_matches("/tcp").parse::<u16>());
        }
    }
    if candidates.is_empty() {
        let image = context.inputs.images.get(&service.full_name())?;
        if image.exposed_ports.len() <= 1 {
            return None;
        }
        candidates.extend(&image.exposed_ports);
    }
    if candidates.len() == 1 {
        return candidates.pop_first();
    }
    if candidates.contains(&80) {
        return Some(80);
    }
    let numbers: Vec<String> = candidates.iter().map(u16::to_string).collect();
    let name = service.name;
    let message = format!(
        "--host needs a port, because the service has the ports {}: use `--host {name}:PORT=NAME`",
        numbers.join(", ")
    );
    context.refuse(&service.field, message);
    None
}
