//! One host's part of the archive of `swarmer support`. The agent collects it, or the command itself while the agent is
//! down. The command masks the texts.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarmer_core::config::{Config, SiteSettings};
use swarmer_plan::spec::json::items;
use swarmer_plan::spec::views::ListedContainerView;
use swarmer_plan::support::{self, CONTAINER_FIELDS, DOCKER_FIELDS, SWARM_FIELDS, choose};
use swarmer_runtime::http_client::{AgentClient, Request, Target};
use swarmer_runtime::task::clock;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// For each source. They are read at the same time.
const TIME_LIMIT: Duration = Duration::from_secs(5);
const LOG_BYTES: usize = 512 * 1024;
const DOCKER_SOCKET: &str = "/var/run/docker.sock";
pub const AGENT_LOG: &str = "agent.log";
const DOCKER_INFO: &str = "docker.json";

/// The keys are file names.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    /// A log is one string.
    pub files: BTreeMap<String, Value>,
    /// Why a file could not be collected.
    pub missing: BTreeMap<String, String>,
}

impl HostReport {
    pub fn add(&mut self, name: &str, content: Result<Value, String>) {
        match content {
            Ok(content) => {
                self.missing.remove(name);
                self.files.insert(name.to_owned(), content);
            }
            Err(why) => {
                self.missing.insert(name.to_owned(), why);
            }
        }
    }

    /// Reads this host. `config` is the node's configuration, or the reason why it cannot be read.
    pub async fn collect(config: Result<&Config, String>) -> Self {
        let socket = config.as_ref().map(|config| config.docker.socket.clone());
        let socket = socket.unwrap_or_else(|_| DOCKER_SOCKET.into());
        let docker = AgentClient::new(Target::Socket(socket)).with_timeout(TIME_LIMIT);
        let (info, containers, agent_log, proxy_log, docker_log, site_log, floating_log) = tokio::join!(
            docker_info(&docker),
            containers(&docker),
            journal("swarmer", None, |_| true),
            journal(
                "swarmer-entry",
                Some("--namespace=+swarmer-entry"),
                support::is_proxy_message
            ),
            journal("docker", None, |_| true),
            journal("swarmer-site", None, |_| true),
            journal("swarmer-floating-ip", None, |_| true),
        );
        let mut report = Self::default();
        report.add("host.json", Ok(host()));
        report.add("config.json", config.map(support::settings));
        report.add(DOCKER_INFO, info);
        report.add("containers.json", containers);
        report.add(AGENT_LOG, agent_log);
        report.add("proxy.log", proxy_log);
        report.add("docker.log", docker_log);
        if Path::new(SiteSettings::PATH).exists() {
            report.add("site.log", site_log);
            report.add("floating-ip.log", floating_log);
        }
        report
    }
}

fn host() -> Value {
    let lines = |path: &str, starts: &[&str]| -> Vec<String> {
        let text = fs::read_to_string(path).unwrap_or_default();
        let lines = text.lines();
        let chosen = lines.filter(|line| starts.iter().any(|start| line.starts_with(start)));
        chosen.map(str::to_owned).collect()
    };
    let first_line = |path| lines(path, &[""]).into_iter().next();
    json!({
        "swarmer": env!("CARGO_PKG_VERSION"),
        "time": clock::utc(clock::unix_millis()),
        "kernel": first_line("/proc/sys/kernel/osrelease"),
        "uptime": first_line("/proc/uptime"),
        "load": first_line("/proc/loadavg"),
        "memory": lines("/proc/meminfo", &["MemTotal", "MemAvailable", "SwapTotal", "SwapFree"]),
        "io_pressure": first_line("/proc/pressure/io"),
    })
}

async fn ask_docker(docker: &AgentClient, path: &str) -> Result<Value, String> {
    let answer = docker.send(Request::get(path)).await;
    let answer = answer.map_err(|error| format!("cannot reach Docker: {error}"))?;
    if !answer.is_success() {
        return Err(format!("Docker has answered: {}", answer.text()));
    }
    answer.json().map_err(|error| error.to_string())
}

/// The chosen fields of `docker info`.
async fn docker_info(docker: &AgentClient) -> Result<Value, String> {
    let info = ask_docker(docker, "/info").await?;
    Ok(json!({
        "Engine": choose(&info, DOCKER_FIELDS),
        "Swarm": choose(&info["Swarm"], SWARM_FIELDS),
    }))
}

async fn containers(docker: &AgentClient) -> Result<Value, String> {
    let list = ask_docker(docker, "/containers/json?all=1&limit=500").await?;
    let mut chosen =
        Vec::from_iter(items(&list).map(|container| choose(container, CONTAINER_FIELDS)));
    let add_health = async {
        for (container, chosen) in items(&list).zip(&mut chosen) {
            let path = format!("/containers/{}/json", ListedContainerView(container).id());
            let inspected = ask_docker(docker, &path).await.unwrap_or_default();
            if let Some(check) = support::failed_health_check(&inspected) {
                chosen["FailedHealthCheck"] = check;
            }
        }
    };
    // The newest containers come first, and the list is also useful without the checks.
    let _ = tokio::time::timeout(TIME_LIMIT, add_health).await;
    Ok(chosen.into())
}

/// The newest lines that a unit has printed, and systemd's lines about it. Docker's log drivers send containers' output
/// in the name of Docker's unit, but by other transports.
async fn journal(
    unit: &str,
    option: Option<&str>,
    is_wanted: fn(&str) -> bool,
) -> Result<Value, String> {
    let mut child = Command::new("journalctl")
        .args(["--quiet", "--reverse", "--utc", "--no-hostname"])
        .arg("--output=short-iso")
        .args(option)
        .arg(format!("_SYSTEMD_UNIT={unit}.service"))
        .args(["_TRANSPORT=stdout", "+", "_PID=1"])
        .arg(format!("UNIT={unit}.service"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot run journalctl: {error}"))?;
    let output = child.stdout.take().ok_or("journalctl has no output")?;
    let mut output = BufReader::new(output).split(b'\n');
    let mut lines = Vec::new();
    let mut bytes = 0;
    let read = async {
        while bytes < LOG_BYTES
            && let Ok(Some(line)) = output.next_segment().await
        {
            let line = String::from_utf8_lossy(&line);
            if is_wanted(&line) && !support::is_debug_line(&line) {
                bytes += line.len();
                lines.push(format!("{line}\n"));
            }
        }
    };
    let is_late = tokio::time::timeout(TIME_LIMIT, read).await.is_err();
    match (lines.is_empty(), is_late) {
        (true, true) => Err("journalctl has found no lines in time".to_owned()),
        (true, false) => Err(format!("the journal has no lines of {unit}.service")),
        (false, _) => Ok(lines.into_iter().rev().collect::<String>().into()),
    }
}
