//! The start guard never keeps Docker from starting, and never hurts a container that it does not have to hold.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::phases::Phases;
use harness::{Cluster, needs};

use super::silent_nodes::{docker, writers};

const SETTLES_WITHIN: Duration = Duration::from_secs(120);
const SERVICE: &str = "service create -d --no-resolve-image --name db --stop-grace-period 10m --restart-delay 0s \
                       --network host --env TASK={{.Task.ID}} --mount source=data,target=/data busybox:test sh -c";
/// It ends at SIGTERM, but only while the file `busy` is absent.
const WRITER: &str = "trap 'echo $TASK >>/data/signals; [ -e /data/busy ] || exit' TERM; \
                      while :; do echo $TASK >>/data/writers; sleep 0.1; done";
const DATA: &str = "/var/lib/docker/volumes/data/_data";

/// The guard's script, once the engine uses it. Before version 25, as on Debian 12, it is in containerd's `PATH`.
pub(super) fn installed_script(cluster: &Cluster) -> Result<PathBuf> {
    let machine = Arc::clone(cluster.engine("s1").machine());
    let runtime = docker(cluster, "s1", "info --format {{.DefaultRuntime}}")?;
    let script = machine.path(match runtime.trim() {
        "runc" => "/etc/docker/swarmer-path/runc",
        _ => "/etc/docker/swarmer-runc",
    });
    ensure!(script.exists(), "{} is missing", script.display());
    Ok(script)
}

#[test]
fn v8_docker_starts_again_after_it_died_while_a_task_waited() -> Result<()> {
    if !needs::met(lab::ENGINE_NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("Docker dies while the start guard holds a database's new task");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).in_lab(&lab).docker().start()?;
    let docker = |line: &str| docker(&cluster, "s1", line);
    let machine = Arc::clone(cluster.engine("s1").machine());
    let script = cluster.wait("the engine is ready", SETTLES_WITHIN, || {
        docker("node ls")?;
        installed_script(&cluster)
    })?;
    cluster.engine("s1").import_busybox("busybox:test")?;
    let create: Vec<&str> = SERVICE.split_whitespace().chain([WRITER]).collect();
    cluster.engine("s1").docker(&create)?;
    let has_had = |count: usize| {
        cluster.wait(
            &format!("{count} tasks have written"),
            SETTLES_WITHIN,
            || {
                let turns = writers(&cluster, "s1")?;
                ensure!(turns.len() >= count, "{turns:?}");
                Ok(turns)
            },
        )
    };
    has_had(1)?;

    phases.phase("a container that was restarted by hand gets SIGTERM before its successor starts");
    docker(&format!("restart {}", docker("ps -q")?))?;
    has_had(2)?;
    let signals = std::fs::read_to_string(machine.path(&format!("{DATA}/signals")))?;
    ensure!(signals.lines().count() == 2, "{signals}");

    phases.phase("the script loses its mode");
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o644))?;
    cluster.wait("the mode is repaired", SETTLES_WITHIN, || {
        ensure!(script.metadata()?.permissions().mode() & 0o777 == 0o755);
        Ok(())
    })?;
    // Docker starts this container before it serves its API.
    docker(
        "run -d --restart always --network none -l com.docker.swarm.task.id=1 busybox:test sleep 86400",
    )?;

    phases.phase("Docker dies while a task waits");
    std::fs::write(machine.path(&format!("{DATA}/busy")), "")?;
    // Swarm does not wait for the old container if a second update arrives.
    cluster.wait("the guard holds a task", SETTLES_WITHIN, || {
        docker("service update -qd --force db")?;
        cluster.wait("a task is starting", Duration::from_secs(5), || {
            let tasks =
                docker("service ps -f desired-state=running --format {{.CurrentState}} db")?;
            ensure!(tasks.starts_with("Starting"), "{tasks}");
            Ok(())
        })
    })?;
    cluster.engine("s1").kill()?;
    cluster.engine("s1").resume()?;
    let turns = has_had(3)?;
    let tasks: BTreeSet<&String> = turns.iter().collect();
    ensure!(tasks.len() == turns.len(), "they wrote together: {turns:?}");
    Ok(())
}
