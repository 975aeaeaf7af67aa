//! Inspects, configures and restarts the host's Docker Engine.

use std::path::Path;

use serde_json::Value;
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::changes::needs_start;
use swarmer_cli::hosts::facts::{Container, Docker, Engine, Swarm};
use swarmer_plan::daemon_json::{self, Additions, DaemonJson};
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::spec::labels::TASK_ID_LABEL;
use swarmer_plan::spec::views::{ContainerView, InfoView, ListedContainerView};
use swarmer_runtime::disk;
use swarmer_runtime::http_client::{AgentClient, Answer, Request, Target};
use swarmer_runtime::task;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use super::record::{DaemonJsonEdit, Record};
use super::{apt, files, program, report};

const UNIT: &str = "docker.service";
pub(super) const SOCKET: &str = "/var/run/docker.sock";
const SEE_LOG: &str = "See `journalctl -u docker` on that host, and run this command again.";

pub(super) fn inspect(runtime: &Runtime, record: &Record) -> Result<Docker, Failure> {
    // A request to the socket would start an engine that is stopped.
    let state = program::property(UNIT, "ActiveState");
    let is_running = ["active", "activating", "reloading"].contains(&state.as_str())
        && program::property(UNIT, "SubState") != "auto-restart";
    let is_half_installed = apt::status("docker.io").is_some_and(|(state, _)| {
        ["half-installed", "unpacked", "half-configured"].contains(&state.as_str())
    });
    Ok(if is_running {
        Docker::Running(Box::new(engine(runtime, record)?))
    } else if Path::new("/snap/bin/docker").is_symlink() {
        Docker::Snap
    } else if apt::status("podman-docker").is_some() {
        Docker::Podman
    } else if has_rootless_engine() {
        Docker::Rootless
    } else if program::find("dockerd").is_some() && !is_half_installed {
        if has_swarm_state() {
            Docker::StoppedInSwarm
        } else {
            Docker::Stopped
        }
    } else {
        Docker::Missing
    })
}

fn has_swarm_state() -> bool {
    let file = DaemonJson::parse(Some(&files::lossy(daemon_json::PATH))).ok();
    let root = file
        .as_ref()
        .and_then(|file| file.get("data-root")?.as_str());
    Path::new(root.unwrap_or("/var/lib/docker"))
        .join("swarm/docker-state.json")
        .exists()
}

fn has_rootless_engine() -> bool {
    let users = files::entries("/run/user");
    users.iter().any(|user| user.join("docker.sock").exists())
}

fn engine(runtime: &Runtime, record: &Record) -> Result<Engine, Failure> {
    let info = get(runtime, "/info")?;
    let pid = program::property(UNIT, "MainPID");
    let command = files::lossy(format!("/proc/{pid}/cmdline"));
    Ok(Engine {
        version: InfoView(&info).version().to_owned(),
        data_root: InfoView(&info).data_root().to_owned(),
        live_restore: info["LiveRestoreEnabled"] == true,
        arguments: command.split_terminator('\0').map(str::to_owned).collect(),
        swarm: swarm(&info["Swarm"]),
        containers: containers(runtime)?,
        restart_pending: is_outdated(record),
    })
}

fn swarm(info: &Value) -> Option<Swarm> {
    let state = info["LocalNodeState"].as_str()?;
    let cluster = &info["Cluster"];
    let managers = items(&info["RemoteManagers"]).map(|manager| string(&manager["Addr"]));
    (state != "inactive").then(|| Swarm {
        state: state.to_owned(),
        node_id: string(&info["NodeID"]).to_owned(),
        address: string(&info["NodeAddr"]).to_owned(),
        is_manager: info["ControlAvailable"] == true,
        is_autolocked: cluster["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true,
        cluster_id: Some(string(&cluster["ID"]).to_owned()).filter(|id| !id.is_empty()),
        nodes: number(&info["Nodes"]),
        data_port: number(&cluster["DataPathPort"]),
        address_pools: items(&cluster["DefaultAddrPool"])
            .map(|pool| string(pool).to_owned())
            .collect(),
        managers: managers.map(str::to_owned).collect(),
    })
}

/// The running containers, oldest first.
pub(super) fn containers(runtime: &Runtime) -> Result<Vec<Container>, Failure> {
    let list = get(runtime, "/containers/json")?;
    let mut containers = Vec::new();
    for listed in list.as_array().into_iter().flatten().rev() {
        let id = ListedContainerView(listed).id().to_owned();
        let answer = send(runtime, Request::get(&format!("/containers/{id}/json")))?;
        if !answer.is_success() {
            // The container was removed in the meantime.
            continue;
        }
        let details: Value = answer.json().unwrap_or_default();
        let name = ContainerView(&details).name();
        containers.push(Container {
            id,
            name: name.trim_start_matches('/').to_owned(),
            is_task: ListedContainerView(listed).has_label(TASK_ID_LABEL),
            auto_remove: details["HostConfig"]["AutoRemove"] == true,
        });
    }
    Ok(containers)
}

/// Docker reports unknown numbers as 0.
fn number<T: TryFrom<u64>>(value: &Value) -> Option<T> {
    T::try_from(value.as_u64().filter(|number| *number > 0)?).ok()
}

fn send(runtime: &Runtime, request: Request<'_>) -> Result<Answer, Failure> {
    let client = AgentClient::new(Target::Socket(SOCKET.into()));
    task::block_on(runtime, client.send(request))
        .map_err(|error| Failure::new(format!("Docker does not answer: {error}"), SEE_LOG))
}

pub(super) fn get(runtime: &Runtime, path: &str) -> Result<Value, Failure> {
    let answer = send(runtime, Request::get(path))?;
    let value = answer.json().ok().filter(|_| answer.is_success());
    value.ok_or_else(|| Failure::new(format!("Docker refused {path}: {}", answer.text()), SEE_LOG))
}

/// The ID that systemd gave to this run of the engine, if the engine is running.
fn invocation() -> Option<String> {
    program::is_active(UNIT).then(|| program::property(UNIT, "InvocationID"))
}

pub(super) fn is_running() -> bool {
    invocation().is_some()
}

/// Whether the engine was started before daemon.json was last changed.
pub(super) fn is_outdated(record: &Record) -> bool {
    record.outdated_engine.is_some() && record.outdated_engine == invocation()
}

fn parse(text: Option<&str>) -> Result<DaemonJson, Failure> {
    DaemonJson::parse(text).map_err(|why| {
        let found = format!("{} is invalid: {why}", daemon_json::PATH);
        Failure::new(found, "Correct the file, and run this command again.")
    })
}

pub(super) fn settings() -> Result<DaemonJson, Failure> {
    parse(files::text(daemon_json::PATH)?.as_deref())
}

/// Whether the unit gives dockerd this flag.
pub(super) fn has_flag(flag: &str) -> bool {
    let defaults = files::lossy("/etc/default/docker");
    let mut defaults = defaults
        .lines()
        .filter(|line| !line.trim().starts_with('#'));
    defaults.any(|line| line.contains(flag)) || program::property(UNIT, "ExecStart").contains(flag)
}

/// Records that a running engine needs a restart.
pub(super) fn mark_outdated(record: &mut Record) -> Result<(), Failure> {
    record.outdated_engine = invocation();
    record.save()
}

/// Writes daemon.json as UTF-8, or deletes it.
pub(super) fn write_settings(text: Option<&str>) -> Result<(), Failure> {
    let Some(text) = text else {
        return files::remove(disk::link_target(Path::new(daemon_json::PATH)));
    };
    files::edit(daemon_json::PATH, text.as_bytes())
}

pub(super) fn add_settings(wanted: Additions, record: &mut Record) -> Result<(), Failure> {
    let present = settings()?;
    if present.with(wanted) == present.with(Additions::default()) {
        return Ok(());
    }
    // An earlier run may have added another address, or only one of the settings.
    let earlier = record.daemon_json.as_ref().map(|edit| edit.additions);
    let earlier = earlier.unwrap_or_default();
    remove_settings(record)?;
    let original = files::text(daemon_json::PATH)?;
    let file = parse(original.as_deref())?;
    let additions = Additions {
        server: wanted.server.or(earlier.server),
        log_limit: (wanted.log_limit || earlier.log_limit) && !file.has_log_settings(),
    };
    let edited = file.with(additions);
    record.daemon_json = Some(DaemonJsonEdit {
        additions,
        original,
    });
    record.outdated_engine = invocation();
    record.save()?;
    write_settings(Some(&edited))
}

/// Removes the agent's runtime wrapper from daemon.json. The script stays, because the engine keeps using it until its
/// next start, and a configuration tool may restore the settings.
/// The copy in containerd's `PATH` is deleted, because containerd then finds runc.
pub(super) fn remove_runtime() -> Result<(), Failure> {
    files::remove(daemon_json::PATH_WRAPPER)?;
    let _ = Path::new(daemon_json::PATH_WRAPPER)
        .parent()
        .map(std::fs::remove_dir);
    let file = settings()?;
    file.without_runtime()
        .map_or(Ok(()), |text| write_settings(Some(&text)))
}

/// What [`remove_settings`] would write, or `None` if it would change nothing.
fn restored(record: &Record) -> Result<Option<Restored>, Failure> {
    let Some(edit) = &record.daemon_json else {
        return Ok(None);
    };
    let present = files::text(daemon_json::PATH)?;
    let file = parse(present.as_deref())?;
    let text = file.without(edit.additions, edit.original.as_deref());
    Ok(file.has_any(edit.additions).then_some(Restored { text }))
}

struct Restored {
    text: Option<String>,
}

pub(super) fn has_own_settings(record: &Record) -> Result<bool, Failure> {
    Ok(restored(record)?.is_some())
}

pub(super) fn remove_settings(record: &mut Record) -> Result<(), Failure> {
    if let Some(Restored { text }) = restored(record)? {
        // An engine that was never restarted still has the original settings.
        record.outdated_engine = invocation().filter(|_| !is_outdated(record));
        record.save()?;
        write_settings(text.as_deref())?;
    }
    record.daemon_json = None;
    record.save()
}

pub(super) fn start(record: &mut Record) -> Result<(), Failure> {
    program::systemctl(&["enable", UNIT])?;
    program::start("start", UNIT).map_err(|why| roll_back(&why, record))
}

/// Restarts the engine if its settings have changed, and records the containers that it stops.
pub(super) fn restart(runtime: &Runtime, record: &mut Record) -> Result<(), Failure> {
    if !is_outdated(record) {
        return Ok(());
    }
    ignore_interruptions(runtime);
    record_containers(runtime, record)?;
    program::start("restart", UNIT).map_err(|why| roll_back(&why, record))
}

/// Restarts the engine, even if it has failed, and then the containers that it does not start by itself.
pub(super) fn restart_with_containers(
    runtime: &Runtime,
    record: &mut Record,
) -> Result<(), Failure> {
    if is_running() {
        record_containers(runtime, record)?;
    }
    program::start("restart", UNIT)
        .map_err(|why| Failure::new(format!("Docker did not start: {why}"), ""))?;
    start_containers(runtime, record)
}

/// For a unit that is ordered before Docker, and so cannot wait for the restart.
pub(super) fn restart_if_idle(runtime: &Runtime) -> Result<(), Failure> {
    if containers(runtime)?.is_empty() {
        return program::systemctl(&["--no-block", "try-restart", UNIT]);
    }
    report::warning("Docker gets its new settings at its next start.");
    Ok(())
}

fn record_containers(runtime: &Runtime, record: &mut Record) -> Result<(), Failure> {
    let mut running = containers(runtime)?;
    running.retain(|container| {
        needs_start(container) && !record.stopped_containers.contains(container)
    });
    record.stopped_containers.extend(running);
    record.save()
}

/// From here on, Ctrl-C would leave the user's containers stopped. Tokio's handlers stay installed
/// until the process ends.
fn ignore_interruptions(runtime: &Runtime) {
    let _context = runtime.enter();
    for kind in [SignalKind::interrupt(), SignalKind::hangup()] {
        let _ = signal(kind);
    }
}

/// Restores daemon.json after the engine has failed to start, and starts the engine with it.
fn roll_back(why: &str, record: &mut Record) -> Failure {
    let mut found = format!("Docker did not start: {why}");
    if record.daemon_json.is_some() {
        let restored = remove_settings(record).map_err(|failure| failure.to_string());
        found += &match restored.and_then(|()| program::start("restart", UNIT)) {
            Ok(()) => "\n  daemon.json was restored, and Docker runs again.".to_owned(),
            Err(why) => format!("\n  Starting it with the former daemon.json also failed: {why}"),
        };
    }
    Failure::new(found, SEE_LOG)
}

/// Gives the engine its former settings back.
pub(super) fn restore_settings(runtime: &Runtime, record: &mut Record) -> Result<(), Failure> {
    remove_settings(record)?;
    restart(runtime, record)
}

/// Starts the recorded containers. Docker starts only those with a restart policy by itself.
pub(super) fn start_containers(runtime: &Runtime, record: &mut Record) -> Result<(), Failure> {
    if record.stopped_containers.is_empty() {
        return Ok(());
    }
    for Container { id, name, .. } in &record.stopped_containers {
        let path = format!("/containers/{id}/start");
        let answer = send(runtime, Request::new("POST", &path, bytes::Bytes::new()))?;
        // 304 means that the container is running, and 404 that the user has removed it.
        if !answer.is_success() && ![304, 404].contains(&answer.status) {
            let body: Value = answer.json().unwrap_or_default();
            report::warning(format!(
                "The container {name} did not start again: {}. Start it with `docker start {name}`.",
                string(&body["message"])
            ));
        }
    }
    record.stopped_containers.clear();
    record.save()
}
