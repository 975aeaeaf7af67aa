//! What the archive of `swarmer support` may contain (T18). Structured data is reduced to chosen fields. Messages and
//! log lines are free text, so [`mask`] also removes the parts that may quote a secret.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value, json};
use swarmer_core::config::{Config, Recursors, Storage};
use swarmer_core::model::event_code::{FAILURE_BEGAN, FAILURE_ENDED};
use swarmer_core::model::{ClusterStatus, EventSummary};

use crate::spec::health_output::failed_checks;
use crate::spec::mask::{HIDDEN, mask_passwords};
use crate::spec::views::ContainerView;

/// The fields of Docker's `/info`. Others have proxy URLs, labels and the options of runtimes.
pub const DOCKER_FIELDS: &str = "ServerVersion OperatingSystem KernelVersion Architecture NCPU MemTotal Driver \
    LoggingDriver CgroupDriver CgroupVersion DefaultRuntime DockerRootDir LiveRestoreEnabled SecurityOptions Debug \
    ContainersRunning ContainersPaused ContainersStopped Images Warnings";
pub const SWARM_FIELDS: &str =
    "NodeID NodeAddr LocalNodeState ControlAvailable Error Nodes Managers RemoteManagers";
pub const CONTAINER_FIELDS: &str = "Names Image State Status";
/// The facts that are kept of a node's report. The findings have what matters of the others.
const FACTS: &str = "architecture certificate_expires clock_offset disk_free disk_size low_disks engine_role ipvs \
    host_problems overlay_probes slow_servers memory_kills swarm swarm_generation swarm_leads swarm_lacks swarm_node \
    swarm_tasks";

/// Each pattern's second group is hidden, and its first and third are kept. The order matters for URLs.
const SECRET_PARTS: [&str; 11] = [
    // The output of an application's command, up to the next line of the agent's log.
    r"(?s)(pre-backup command exited with code -?\d+:)( .*?)(\n[^\n]*?\d\.\d{6}Z|$)",
    // A container's command line, in the error of its runtime.
    r#"(?m)(exec: \\*")(.*?)(: (?:executable file not found|no such file|permission denied)|$)"#,
    // A URL whose password has a slash, a URL's user and password, and its path and query.
    r#"(://)([^\s"]*/[^\s"]*@[^\s"\\]*)"#,
    r#"(://)([^\s"/]*)(@)"#,
    r#"(://[^\s"/?]+[/?])([^\s"\\]+)"#,
    // `user:password@host`, but not `image:tag@sha256:`.
    r#"([\w.-]:)([^\s"/]+)(@(?:[^s]|s[^h]|sh[^a]))"#,
    r"(swarmer-[a-z]+-)([0-9A-Za-z]{30,})",
    r"(SWMTKN-|SWMKEY-|AKIA|ASIA)([\w+/-]{12,})",
    r#"((?:Bearer|Basic) )([^\s"\\]{8,})"#,
    r#"(?i)((?:password|secret|token|key|credential|signature)(?:=|\\*": ?)\\*"?)([^\s"\\]+)"#,
    // An environment variable.
    r#"(\b[A-Z][A-Z0-9_]+=\\*"?)([^\s"\\]+)"#,
];

static PATTERNS: LazyLock<Option<Vec<Regex>>> = LazyLock::new(|| {
    let compiled = SECRET_PARTS.iter().map(|part| Regex::new(part).ok());
    compiled.collect()
});
static COLOUR: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"\x1b\[[0-9;]*m").ok());
static DEBUG_LEVEL: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(?i)level"?[=:]"?(debug|trace)|\dZ\S* +\S*(debug|trace)"#).ok());

/// Hides the parts of a text that may be secrets, and removes its colours.
pub fn mask(text: &str) -> String {
    let (Some(patterns), Some(colour)) = (PATTERNS.as_ref(), COLOUR.as_ref()) else {
        return HIDDEN.to_owned();
    };
    let replacement = format!("${{1}}{HIDDEN}${{3}}");
    let mut text = colour.replace_all(text, "").into_owned();
    for pattern in patterns {
        text = pattern.replace_all(&text, &replacement).into_owned();
    }
    mask_passwords(&text)
}

/// Applies [`mask`] to each string.
pub fn mask_json(value: &mut Value) {
    match value {
        Value::String(text) => *text = mask(text),
        Value::Array(items) => items.iter_mut().for_each(mask_json),
        Value::Object(fields) => fields.values_mut().for_each(mask_json),
        _ => {}
    }
}

/// Debug lines are left out, because Docker's quote whole requests with their variables.
pub fn is_debug_line(line: &str) -> bool {
    DEBUG_LEVEL
        .as_ref()
        .is_none_or(|level| level.is_match(line))
}

/// Tells the proxy's own lines in the journal from its access log, which has visitors' addresses and URLs.
pub fn is_proxy_message(line: &str) -> bool {
    line.split_once("]: ").is_some_and(|(source, message)| {
        let starts = ["{\"timestamp\"", "swarmer: ", "thread '"];
        source.ends_with(" systemd[1") || starts.iter().any(|start| message.starts_with(start))
    })
}

/// The fields of an object that `names` lists, separated by spaces.
pub fn choose(object: &Value, names: &str) -> Value {
    let fields = names
        .split(' ')
        .filter_map(|name| Some((name.to_owned(), object.get(name)?.clone())));
    Value::Object(fields.collect::<Map<_, _>>())
}

/// A node's settings, without its token, its metadata, the arguments of cloud discovery, and the bucket's keys.
pub fn settings(config: &Config) -> Value {
    let recursors = |recursors: &Recursors| match recursors {
        Recursors::Auto => json!("auto"),
        Recursors::List(servers) => json!(servers),
    };
    let storage = match &config.registry.storage {
        Storage::Filesystem(directory) => json!({ "filesystem": directory.display().to_string() }),
        Storage::S3(s3) => json!({ "s3": { "bucket": s3.bucket, "region": s3.region } }),
    };
    let Config {
        docker,
        listen,
        timing,
        ..
    } = config;
    json!({
        "stack": config.stack, "dc": config.dc, "name": config.name, "role": config.role.to_string(),
        "expect": config.expect, "admin_network": config.admin_network.to_string(),
        "join": texts(&config.join), "data_dir": config.data_dir.display().to_string(),
        "dns": {
            "port": config.dns.port, "recursors": recursors(&config.dns.recursors),
            "container_recursors": recursors(&config.dns.container_recursors),
        },
        "http": { "containers": config.http.containers },
        "firewall": { "enabled": config.firewall.enabled, "allow": texts(&config.firewall.allow) },
        "docker": {
            "enabled": docker.enabled, "swarm": docker.swarm, "data_port": docker.data_port,
            "address_pool": docker.address_pool.map(|pool| pool.to_string()),
            "socket": docker.socket.display().to_string(), "registrator": { "enabled": docker.registrator.enabled },
        },
        "registry": { "enabled": config.registry.enabled, "copies": config.registry.copies, "storage": storage },
        "log": { "level": config.log.level, "format": config.log.format },
        "listen": {
            "rpc": listen.rpc, "http": listen.http, "https": listen.https, "registry": listen.registry,
            "docker": listen.docker,
        },
        "timing": {
            "multiplier": timing.multiplier, "lease": format!("{:?}", timing.lease),
            "session_grace": format!("{:?}", timing.session_grace), "grace": format!("{:?}", timing.grace),
            "reap": format!("{:?}", timing.reap), "certificate": format!("{:?}", timing.certificate),
        },
    })
}

fn texts(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

/// Removes the output of health checks, which is an application's own, and the facts that were not chosen.
pub fn reduce_status(status: &mut ClusterStatus) {
    for service in &mut status.failing {
        for instance in &mut service.failing {
            HIDDEN.clone_into(&mut instance.output);
        }
        for finding in &mut status.findings {
            if finding.subject.is_named(&service.name) {
                finding.evidence.clear();
            }
        }
    }
    for finding in &mut status.findings {
        finding.evidence = mask(&finding.evidence);
    }
    for member in &mut status.members {
        let report = &mut member.report;
        report.retain(|key, _| FACTS.split(' ').any(|fact| fact == key));
    }
}

/// The chosen fields of an event. The evidence about a service is left out if it may be the service's output.
pub fn event(event: &EventSummary, time: &str) -> Value {
    let is_harmless =
        event.kind != "service" || [FAILURE_BEGAN, FAILURE_ENDED].contains(&event.code.as_str());
    let seen = is_harmless.then_some(&event.seen);
    json!({
        "time": time, "index": event.index, "what": event.what, "seen": seen, "decided": event.decided,
        "by": event.by, "cause": event.cause,
    })
}

/// The exit code and the time of the last health check in `docker inspect`, if the checks fail. Their output stays out.
pub fn failed_health_check(container: &Value) -> Option<Value> {
    let streak = ContainerView(container).failing_streak()?;
    let last = failed_checks(container).last().filter(|_| streak > 0)?;
    Some(json!({ "FailingStreak": streak, "ExitCode": last["ExitCode"], "End": last["End"] }))
}

/// The most bytes that each file may have, so that all fit into `total`. Only the largest files are cut.
pub fn file_limit(mut sizes: Vec<usize>, total: usize) -> usize {
    sizes.sort_unstable();
    let mut left = total;
    for (index, size) in sizes.iter().enumerate() {
        let share = left / (sizes.len() - index);
        if *size > share {
            return share;
        }
        left -= size;
    }
    total
}

#[cfg(test)]
mod tests;
