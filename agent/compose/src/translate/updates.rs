//! How a service that answers visitors is replaced without failing a request.

use std::collections::BTreeSet;

use serde_json::json;
use swarmer_plan::spec::choices::is_shell_command;
use swarmer_plan::spec::json::container_spec;
use swarmer_plan::spec::stack::PORT_CHECK;
use swarmer_plan::spec::views::PortView;

use super::backends::Backends;
use super::context::{Context, Service};
use super::lifecycle::{SECOND, START_PERIOD};
use super::ports::tcp_targets;
use super::volumes::Volumes;

/// A service with one of these words in its name may have a status page, but must not run twice.
const BACKGROUND: &[&str] = &["worker", "scheduler", "cron", "beat"];
/// Succeeds if a socket listens on one of `PORTS`, or if the container is a minute old. The second condition keeps
/// a wrongly guessed port from failing the service. The script uses only the shell's built-in commands.
const LISTENS: &str = "for f in /proc/net/tcp /proc/net/tcp6; do [ -r $f ] && while read -r _ a _ s _; do \
    case $s${a#*:} in PORTS) exit 0;; 0A*|st*) ;; *) break;; esac; done <$f; done; \
    read -r t _ </proc/uptime; read -r s </proc/1/stat; set -- ${s##*) }; [ $((${t%.*} - ${20} / 100)) -ge 60 ]";

pub(super) fn translate(context: &Context<'_>, services: &mut [Service<'_>], volumes: &Volumes) {
    let backends = Backends::find(context, services, &volumes.shipped);
    let jobs = services.iter().filter(|service| service.is_job());
    let jobs: BTreeSet<&str> = jobs.map(|job| job.name).collect();
    for service in services {
        let ports = backends.ports.get(service.name);
        let is_published = service.spec.ports().next().is_some();
        let is_public_web_server = is_published && backends.web_servers.contains(service.name);
        let has_visitors = service.is_behind_proxy() || ports.is_some() || is_public_web_server;
        // The rules for a backend's volumes do not apply to a service that the proxy reaches directly.
        let is_only_backend = ports.is_some() && !service.is_behind_proxy();
        let web_servers = is_only_backend.then_some(&backends.web_servers);
        let has_exclusive_data = volumes.has_exclusive_data(service, &jobs, web_servers);
        let obstacle = obstacle(service, has_exclusive_data);
        update_order(context, service, has_visitors, obstacle);
        if obstacle.is_some() || service.spec["UpdateConfig"]["Order"] != "start-first" {
            continue;
        }
        if ports.is_some() || service.is_behind_proxy() {
            volumes.share_served_files(service, &backends.web_servers);
        }
        if let Some(ports) = ports {
            await_listening(context, service, ports);
        } else if is_public_web_server {
            await_listening(context, service, &tcp_targets(&service.field).collect());
        }
    }
}

fn holds_node_port(service: &Service<'_>) -> bool {
    let is_on_node = |port: PortView| port.is_host_mode() && port.published() != Some(0);
    service.uses_host_network() || service.spec.ports().any(is_on_node)
}

/// Why two of the service's containers cannot run at once. `has_exclusive_data`: the service writes to storage that
/// may not tolerate a second writer.
fn obstacle(service: &Service<'_>, has_exclusive_data: bool) -> Option<&'static str> {
    let is_limited = service.spec["TaskTemplate"]["Placement"]["MaxReplicas"].as_u64() > Some(0);
    let is_background =
        !service.is_behind_proxy() && BACKGROUND.iter().any(|word| service.name.contains(word));
    let obstacles = [
        (
            has_exclusive_data,
            "its data may not tolerate a second writer",
        ),
        (holds_node_port(service), "it holds a port of its node"),
        (is_limited, "of max_replicas_per_node"),
        (is_background, "its name suggests background work"),
    ];
    let found = obstacles.into_iter().find(|(applies, _)| *applies);
    found.map(|(_, reason)| reason)
}

/// Updates a service that has visitors start-first, unless there is an obstacle or the file sets the order.
fn update_order(
    context: &Context<'_>,
    service: &mut Service<'_>,
    has_visitors: bool,
    obstacle: Option<&str>,
) {
    let order = &service.spec["UpdateConfig"]["Order"];
    if order == "start-first" && holds_node_port(service) {
        let text = "the update order is start-first, but the old container holds a port of its node, so the new one needs another node";
        context.notes.warn(service.name, text);
    }
    if !order.is_null() || !has_visitors || service.is_job() {
        return;
    }
    if let Some(reason) = obstacle {
        let text = format!("an update stops the old container first, because {reason}");
        return context.notes.add(service.name, text);
    }
    let update = &mut service.spec["UpdateConfig"];
    if update.is_null() {
        update["Parallelism"] = json!(1);
    }
    update["Order"] = json!("start-first");
    let text = "an update starts the new container before it stops the old one";
    context.notes.add(service.name, text);
}

/// Gives a service without a health check one that waits for its port. Swarm would otherwise replace the old container
/// as soon as the new one's process exists. Unlike the cluster's proxy, nginx and the routing mesh do not retry a
/// refused connection.
fn await_listening(context: &Context<'_>, service: &mut Service<'_>, ports: &BTreeSet<u16>) {
    let container = container_spec(&service.spec);
    // Only a dry run lacks the image. It assumes the usual one, which has a shell and no health check.
    let image = context.inputs.images.get(&service.full_name());
    let image_has_check = image.is_some_and(|image| image.health_check.is_some());
    if container["Healthcheck"]["Test"][0].is_string() || image_has_check || ports.is_empty() {
        return;
    }
    let runs_shell =
        is_shell_command(&container["Command"]) || is_shell_command(&container["Args"]);
    // An image about which nothing is known may have a health check, which this one would replace.
    let has_shell = image.map_or(Some(true), |image| image.has_shell);
    if !has_shell.is_some_and(|has_shell| has_shell || runs_shell) {
        let text = "without a health check, requests fail during an update until the new container listens. Add a `healthcheck`, unless the image has one";
        return context.notes.warn(service.name, text);
    }
    // The kernel lists a socket's state and its port in hexadecimal. The state 0A is LISTEN.
    let patterns: Vec<String> = ports.iter().map(|port| format!("0A{port:04X}")).collect();
    service.container()["Healthcheck"] = json!({
        "Test": ["CMD", "/bin/sh", "-c", LISTENS.replace("PORTS", &patterns.join("|")), PORT_CHECK],
        "Interval": 10 * SECOND,
        // The check cannot run in a container that is out of processes or CPU time. Swarm must not kill it for that.
        "Retries": i32::MAX,
        "StartPeriod": START_PERIOD,
        "StartInterval": SECOND,
    });
    let numbers: Vec<String> = ports.iter().map(u16::to_string).collect();
    let text = format!(
        "a new container gets requests when it listens on port {}, or after a minute",
        numbers.join(" or ")
    );
    context.notes.add(service.name, text);
}
