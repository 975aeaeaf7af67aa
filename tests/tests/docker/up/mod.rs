//! `swarmer up` and the commands around it, on real engines. The checks share one cluster and run in parallel,
//! each with a stack of its own.

mod builds;
mod changes;
mod colleague;
pub(crate) mod commands;
mod crashes;
mod data;
pub(crate) mod disks;
mod everyday;
mod findings;
mod graphs;
mod input_checks;
mod lifecycle;
mod returning_nodes;
mod rolled_back;
mod slow_stops;
pub(crate) mod team;
mod together;
mod variables;
mod visitors;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::process::{self, Process, printed};
use harness::{Cluster, Node, binary, wait};
use swarmer_launcher::services::BUSYBOX;

/// For engines and the registry to start, and for tasks to run, on two busy cores.
const WITHIN: Duration = Duration::from_secs(120);
/// BusyBox with all its applets and an empty `/www`, in the cluster's registry.
pub(crate) const BASE: &str = "registry.service.dev.test:5000/base:1";
/// The same with `VOLUME /data`.
pub(crate) const WITH_VOLUME: &str = "registry.service.dev.test:5000/database:1";

type Check = fn(&Cluster) -> Result<()>;

#[test]
fn v5_v10_compose_projects_run_on_a_cluster() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let checks: &[(&str, Check)] = &[
        ("lifecycle", lifecycle::check),
        ("everyday commands", everyday::check),
        ("builds", builds::check),
        ("local data", data::check),
        ("a Compose host", data::check_compose_host),
        ("a slow database", slow_stops::check_restart),
    ];
    run_in_parallel(&start(1)?, checks)
}

#[test]
#[ignore = "make release-check"]
fn data_survives_conversions_removals_and_rivals() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let checks: &[(&str, Check)] = &[
        ("conversion", data::check_conversion),
        ("a removed service", data::check_removed_service),
        ("two stacks", data::check_two_stacks),
    ];
    run_in_parallel(&start(1)?, checks)
}

#[test]
#[ignore = "make release-check"]
fn a_deploy_is_judged_by_what_visitors_get() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let (cluster, _proxy) = &start_with_proxy()?;
    let checks: &[(&str, Check)] = &[
        ("a site that never worked", visitors::check_never_worked),
        ("a slow starter", visitors::check_slow_starter),
        ("a front server", visitors::check_front_server),
        ("a failing health check", visitors::check_unhealthy_release),
        ("the first crash", crashes::check_first_crash),
        ("a kill for lack of memory", crashes::check_memory_kill),
    ];
    run_in_parallel(cluster, checks)
}

#[test]
#[ignore = "make release-check"]
fn changes_are_applied_and_slips_are_not() -> Result<()> {
    if !is_possible(&[Need::Program("git")]) {
        return Ok(());
    }
    let checks: &[(&str, Check)] = &[
        ("networks and volumes", changes::check_objects),
        ("dependencies", changes::check_dependencies),
        ("one service", changes::check_one_service),
        ("inputs", input_checks::check_inputs),
    ];
    run_in_parallel(&start(0)?, checks)
}

fn run_in_parallel(cluster: &Cluster, checks: &[(&str, Check)]) -> Result<()> {
    let failures: Vec<String> = std::thread::scope(|scope| {
        let threads = checks
            .iter()
            .map(|(name, check)| (name, scope.spawn(move || wait::timed(|| check(cluster)))));
        let results = threads
            .collect::<Vec<_>>()
            .into_iter()
            .map(|(name, thread)| {
                let (took, result) = thread
                    .join()
                    .unwrap_or_else(|_| (Duration::ZERO, Err(anyhow!("panicked"))));
                eprintln!("    {name} took {:.1} s", took.as_secs_f64());
                result.err().map(|error| format!("{name}: {error:#}"))
            });
        results.flatten().collect()
    });
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

pub(crate) fn is_possible(more: &[Need]) -> bool {
    let own = [
        Need::Program("curl"),
        Need::Program("restic"),
        Need::Target("compose"),
    ];
    needs::met(&[lab::ENGINE_NEEDS, &own, more].concat())
}

/// Starts one server and these workers, logs the operator in, and pushes the images.
pub(crate) fn start(workers: usize) -> Result<Cluster> {
    start_with(1, workers, "")
}

/// Starts one server, whose proxy has certificates from the cluster's CA.
fn start_with_proxy() -> Result<(Cluster, Process)> {
    let cluster = start(0)?;
    let proxy = crate::docker::proxy::entry(cluster.node("s1"))?;
    Project::new(&cluster, "proxy")?.run("proxy on --ca cluster")?;
    Ok((cluster, proxy))
}

/// Like [`start`], with several servers, and with more lines for the agents' configuration.
pub(crate) fn start_with(servers: usize, workers: usize, more: &str) -> Result<Cluster> {
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(servers)
        .workers(workers)
        .with(more)
        .in_lab(&lab)
        .docker()
        .registry()
        .start()?;
    set_up(&cluster)?;
    Ok(cluster)
}

/// Logs the operator in, and pushes the images.
pub(crate) fn set_up(cluster: &Cluster) -> Result<()> {
    let server = cluster.node("s1");
    let mut login = operator(cluster).swarmer(&["login", &server.address().to_string()])?;
    process::run(login.env("SWARMER_TOKEN", cluster.token()))?;
    until(cluster, "all engines are in the Swarm", || {
        let nodes = sh(server, "docker node ls --format {{.Status}}")?;
        ensure!(
            nodes.matches("Ready").count() == cluster.nodes().len(),
            "{nodes}"
        );
        Ok(())
    })?;
    push(cluster, BASE, "", "")?;
    push(cluster, WITH_VOLUME, "", "--change 'VOLUME /data'")
}

/// Makes an image of BusyBox and of what `script` adds to `$root`, and pushes it.
pub(crate) fn push(cluster: &Cluster, image: &str, script: &str, options: &str) -> Result<()> {
    let server = cluster.node("s1");
    let import =
        format!("tar -C $root -c . | docker import --change 'CMD [\"sh\"]' {options} - {image}");
    sh(
        server,
        &format!("{BUSYBOX}\n{script}\n{import}\nrm -r $root"),
    )?;
    until(cluster, "the image is pushed", || {
        sh(server, &format!("docker push -q {image}")).map(drop)
    })
}

/// The machine on which the operator works: the first worker if there is one.
fn operator(cluster: &Cluster) -> &Node {
    let worker = cluster.nodes().iter().find(|node| node.name() == "w1");
    worker.unwrap_or_else(|| cluster.node("s1"))
}

pub(crate) fn sh(node: &Node, script: &str) -> Result<String> {
    process::run(node.command("sh").args(["-ec", script]))
}

pub(crate) fn until<T>(
    cluster: &Cluster,
    fact: &str,
    mut look: impl FnMut() -> Result<T>,
) -> Result<T> {
    cluster.wait(fact, WITHIN, || {
        look().inspect_err(|_| wait::briefly(Duration::from_millis(300)))
    })
}

/// A project's directory on the operator's machine. Its name is the stack's name.
pub(crate) struct Project<'c> {
    pub(crate) cluster: &'c Cluster,
    directory: PathBuf,
    /// Commands use this viewer or deployer token instead of the operator's login.
    token: Option<String>,
}

impl<'c> Project<'c> {
    pub(crate) fn new(cluster: &'c Cluster, name: &str) -> Result<Self> {
        let directory = cluster.folder().join("projects").join(name);
        fs::create_dir_all(&directory)?;
        Ok(Self {
            cluster,
            directory,
            token: None,
        })
    }

    pub(crate) fn write(&self, file: &str, text: &str) -> Result<()> {
        let path = self.directory.join(file);
        fs::create_dir_all(path.parent().context("no directory")?)?;
        Ok(fs::write(path, text)?)
    }

    /// Writes a Compose file. Each service gets BusyBox, and `run` is its shell script.
    pub(crate) fn compose(&self, mut file: serde_json::Value) -> Result<()> {
        for service in file["services"]
            .as_object_mut()
            .context("no services")?
            .values_mut()
        {
            let script = service.as_object_mut().and_then(|keys| keys.remove("run"));
            let script = script.unwrap_or_else(|| "exec sleep 1000".into());
            service["command"] = serde_json::json!(["sh", "-c", script]);
            service["image"] = BASE.into();
            service["stop_signal"] = "SIGKILL".into();
        }
        self.write("compose.yaml", &file.to_string())
    }

    /// Runs a script in a service's container, and returns its output without the last line break.
    pub(crate) fn inside(&self, service: &str, script: &str) -> Result<String> {
        let mut command = self.command(&["exec", "-T", service, "sh", "-c", script])?;
        Ok(process::run(&mut command)?.trim_end().to_owned())
    }

    /// Any program, in the project's directory.
    pub(crate) fn program(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = operator(self.cluster).command("env");
        command.arg("-C").arg(&self.directory).arg(program);
        match &self.token {
            Some(token) => command.env("SWARMER_TOKEN", token).env(
                "SWARMER_HTTP",
                format!("https://{}:8501", self.cluster.node("s1").address()),
            ),
            None => command.env("SWARMER_CLUSTER", "test:dev"),
        };
        command
    }

    /// `swarmer` with these words.
    pub(crate) fn command(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.program(binary::swarmer()?);
        command.args(words);
        Ok(command)
    }

    /// Returns whether the command has succeeded, and its standard output and standard error.
    pub(crate) fn attempt(&self, line: &str) -> Result<(bool, String)> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let output = process::output(&mut self.command(&words)?)?;
        let text = printed(&output);
        eprintln!(
            "{}$ swarmer {line}\n{text}",
            self.directory.file_name().unwrap_or_default().display()
        );
        Ok((output.status.success(), text))
    }

    pub(crate) fn run(&self, line: &str) -> Result<String> {
        let (has_succeeded, text) = self.attempt(line)?;
        ensure!(has_succeeded, "swarmer {line} failed: {text}");
        Ok(text)
    }

    /// The command must succeed, and print `expected`.
    pub(crate) fn prints(&self, line: &str, expected: &str) -> Result<String> {
        let text = self.run(line)?;
        ensure!(
            text.contains(expected),
            "swarmer {line} does not print {expected:?}: {text}"
        );
        Ok(text)
    }

    pub(crate) fn fails(&self, line: &str, expected: &str) -> Result<String> {
        let (has_succeeded, text) = self.attempt(line)?;
        ensure!(
            !has_succeeded && text.contains(expected),
            "swarmer {line} does not fail with {expected:?}: {text}"
        );
        Ok(text)
    }

    /// Runs `docker` on the server.
    pub(crate) fn docker(&self, line: &str) -> Result<String> {
        let mut docker = self.cluster.node("s1").command("docker");
        process::run_docker(docker.args(line.split_whitespace()))
    }

    /// The node of a pinned volume.
    pub(crate) fn owner(&self, volume: &str) -> Result<&'c Node> {
        let listed = process::run(&mut self.command(&["volume", "ls", volume, "--json"])?)?;
        let listed: serde_json::Value = serde_json::from_str(&listed)?;
        Ok(self
            .cluster
            .node(listed["home"].as_str().context("the volume has no node")?))
    }

    /// Runs a script in a pinned volume's directory.
    pub(crate) fn in_volume(&self, volume: &str, script: &str) -> Result<String> {
        sh(
            self.owner(volume)?,
            &format!("cd /var/lib/docker/volumes/{volume}/_data; {script}"),
        )
    }

    /// Requests a page through the server's proxy, and verifies its certificate.
    pub(crate) fn https(&self, host: &str, path: &str) -> Result<String> {
        let address = self.cluster.node("s1").address();
        let options = format!(
            "--max-time 20 --cacert ~/.swarmer/test/dev/ca.pem --resolve {host}:443:{address}"
        );
        sh(
            operator(self.cluster),
            &format!("curl -sS --fail {options} https://{host}{path}"),
        )
    }
}
