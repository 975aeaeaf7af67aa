//! A PostgreSQL database goes through a seeded series of an operator's ordinary actions while rows are written.
//!
//! `SWARMER_SEED` repeats a series.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::faults::{Faults, rounds};
use harness::phases::Phases;
use harness::process::{output, printed};

use super::rows::Rows;
use crate::docker::volumes::postgres::{DATABASE, NEEDS};
use crate::docker::volumes::{
    PRUNE_VOLUMES, docker, home, is_possible, sh, start, status_says, swarmer, until, words,
};

const VOLUME: &str = "shop_data";
const PIN: &str = "node.labels.volume.shop_data == here";
const COMPOSE: &str = r#"
version: "3.8"
services:
  db:
    image: busybox:test
    command: [sh, /database.sh]
    environment: { REVISION: "NUMBER" }
    stop_signal: SIGINT
    stop_grace_period: 60s
    networks: [host]
    volumes:
      - data:/data
      - /usr:/usr:ro
      - /usr/lib:/lib:ro
      - /usr/lib64:/lib64:ro
      - /etc/passwd:/etc/passwd:ro
      - SCRIPT:/database.sh:ro
    deploy:
      update_config: { monitor: 1s }
      rollback_config: { monitor: 1s }
      restart_policy: { delay: 1s }
      placement:
        constraints: [CONSTRAINTS]
networks: { host: { external: true, name: host } }
volumes: { data: {} }
"#;

#[derive(Clone, Copy, Debug)]
enum Action {
    SwarmerDeploy { constraint: bool },
    DockerDeploy { constraint: bool },
    SwarmerRollback,
    DockerRollback,
    ScaleToZero { prune: bool },
    Prune,
    PruneAndRestore,
    Drain,
    Move,
    RestoreToNewName,
    RestartAgent,
    DockerDeployWithoutServer,
}

/// A series consists of shuffled rounds of these actions, so that 60 actions contain each one four times.
const ROUND: [Action; 15] = [
    Action::SwarmerDeploy { constraint: true },
    Action::SwarmerDeploy { constraint: false },
    Action::DockerDeploy { constraint: true },
    Action::DockerDeploy { constraint: false },
    Action::SwarmerRollback,
    Action::DockerRollback,
    Action::ScaleToZero { prune: false },
    Action::ScaleToZero { prune: true },
    Action::Prune,
    Action::PruneAndRestore,
    Action::Drain,
    Action::Move,
    Action::RestoreToNewName,
    Action::RestartAgent,
    Action::DockerDeployWithoutServer,
];

struct Operator<'c> {
    cluster: &'c Cluster,
    random: Faults,
    /// The number of the present action. Each deployed file contains it, so each deploy replaces the task.
    number: usize,
}

impl Operator<'_> {
    fn write_file(&self, constraints: &str) -> Result<PathBuf> {
        let directory = self.cluster.folder();
        let file = directory.join("shop.yml");
        let script = directory.join("database.sh");
        if !script.exists() {
            fs::write(&script, DATABASE)?;
        }
        let text = COMPOSE
            .replace("NUMBER", &self.number.to_string())
            .replace("CONSTRAINTS", constraints)
            .replace("SCRIPT", &script.display().to_string());
        fs::write(&file, text)?;
        Ok(file)
    }

    fn deploy(&self, constraint: bool) -> Result<()> {
        let file = self.write_file(if constraint { PIN } else { "" })?;
        let line = format!("deploy {} --timeout 3m", file.display());
        swarmer(self.cluster, &line).map(drop)
    }

    fn deploy_with_docker(&self, constraint: bool) -> Result<()> {
        let file = self.write_file(if constraint { PIN } else { "" })?;
        let file = file.display();
        let line = format!("docker stack deploy --resolve-image never -c {file} shop");
        sh(self.cluster, "s1", &line).map(drop)
    }

    /// Rolls back to the first deploy, whose file had no constraint.
    fn roll_back(&self) -> Result<()> {
        swarmer(self.cluster, "stack rollback shop 1 --yes --timeout 3m").map(drop)
    }

    /// If the previous version had no replicas, the operator scales the service up again.
    fn roll_back_with_docker(&self) -> Result<()> {
        docker(self.cluster, "service rollback -d shop_db")?;
        let inspect = "service inspect shop_db --format {{.Spec.Mode.Replicated.Replicas}}";
        if docker(self.cluster, inspect)?.trim() == "0" {
            self.scale_to_zero_and_back(false)?;
        }
        Ok(())
    }

    fn prune(&self, script: &str) -> Result<()> {
        let mut nodes = self.cluster.nodes().iter();
        nodes.try_for_each(|node| sh(self.cluster, node.name(), script).map(drop))
    }

    fn prune_all(&self) -> Result<()> {
        self.prune(&format!("docker container prune -f; {PRUNE_VOLUMES}"))
    }

    /// Returns the volume's node.
    fn scale_to_zero(&self) -> Result<String> {
        let cluster = self.cluster;
        let owner = home(self.cluster, VOLUME)?;
        docker(cluster, "service scale -d shop_db=0")?;
        until(cluster, "the database has stopped", || {
            let running = sh(cluster, &owner, "docker ps -qf name=shop_db")?;
            ensure!(running.is_empty(), "{running}");
            Ok(owner.clone())
        })
    }

    fn scale_to_zero_and_back(&self, prune: bool) -> Result<()> {
        let owner = self.scale_to_zero()?;
        if prune {
            // Only the agent's protection remains when the stopped tasks have been removed.
            let remove = "docker ps -aqf name=shop_db | xargs -r docker rm -f";
            sh(self.cluster, &owner, remove)?;
            self.prune(PRUNE_VOLUMES)?;
        }
        docker(self.cluster, "service scale -d shop_db=1").map(drop)
    }

    /// Pruning containers also removes the agent's protection, so the volume may be deleted. The service must then
    /// wait for the restore.
    fn prune_and_restore(&self) -> Result<()> {
        let cluster = self.cluster;
        let owner = self.scale_to_zero()?;
        swarmer(cluster, &format!("volume backup {VOLUME}"))?;
        self.prune_all()?;
        let exists = format!("test -e /var/lib/docker/volumes/{VOLUME}/_data/PG_VERSION");
        let is_deleted = sh(cluster, &owner, &exists).is_err();
        docker(cluster, "service scale -d shop_db=1")?;
        if is_deleted {
            status_says(cluster, &format!("swarmer volume restore {VOLUME}"))?;
            swarmer(cluster, &format!("volume restore {VOLUME} --yes"))?;
        }
        Ok(())
    }

    fn drain(&self) -> Result<()> {
        let cluster = self.cluster;
        let owner = home(self.cluster, VOLUME)?;
        let set = |to: &str| docker(cluster, &format!("node update --availability {to} {owner}"));
        set("drain")?;
        until(cluster, "the volume has left the drained node", || {
            ensure!(home(cluster, VOLUME)? != owner);
            Ok(())
        })?;
        set("active").map(drop)
    }

    fn move_elsewhere(&mut self) -> Result<()> {
        let owner = home(self.cluster, VOLUME)?;
        let names = self.cluster.nodes().iter().map(|node| node.name());
        let others: Vec<&str> = names.filter(|name| *name != owner).collect();
        let target = *self.random.one_of(&others);
        swarmer(self.cluster, &format!("volume move {VOLUME} {target}"))?;
        ensure!(home(self.cluster, VOLUME)? == target);
        Ok(())
    }

    /// The new volume must contain every row that the database had before the backup.
    fn restore_to_new_name(&self, rows: &Rows<'_>) -> Result<()> {
        let cluster = self.cluster;
        let name = format!("drill{}", self.number);
        let before = rows.in_database()?;
        swarmer(cluster, &format!("volume backup {VOLUME}"))?;
        swarmer(cluster, &format!("volume restore {VOLUME} --as {name}"))?;
        let directory = format!("/var/lib/docker/volumes/{name}/_data");
        let mut nodes = cluster.nodes().iter().map(|node| node.name());
        let node = nodes.find(|node| sh(cluster, node, &format!("test -d {directory}")).is_ok());
        let node = node.context("no node has the restored volume")?;
        let restored = rows.in_directory(node, &directory)?;
        let missing = before.difference(&restored).count();
        ensure!(missing == 0, "{name} lacks {missing} rows");
        Ok(())
    }

    fn restart_agent(&mut self) -> Result<()> {
        let node = self.random.one_of(self.cluster.nodes());
        eprintln!("    the agent of {} restarts", node.name());
        if self.random.chance(50) {
            node.terminate()?;
        }
        node.restart()?;
        self.cluster.wait_serving()
    }

    /// Drops the constraint while the only server's agent is stopped, so nothing stops a task on another node
    /// before it has acknowledged rows.
    fn deploy_without_server(&self, rows: &Rows<'_>) -> Result<()> {
        let cluster = self.cluster;
        let owner = home(self.cluster, VOLUME)?;
        let set = |to: &str| docker(cluster, &format!("node update --availability {to} {owner}"));
        // Swarm must choose another node, and a former owner starts no task until the volume's name is free.
        for node in cluster.nodes().iter().filter(|node| node.name() != owner) {
            let free = format!("docker container prune -f; docker volume rm -f {VOLUME}");
            sh(cluster, node.name(), &free)?;
        }
        set("pause")?;
        cluster.node("s1").terminate()?;
        self.deploy_with_docker(false)?;
        until(cluster, "another directory acknowledges rows", || {
            ensure!(rows.has_new_strays());
            Ok(())
        })?;
        cluster.node("s1").start()?;
        set("active")?;
        cluster.wait_serving()
    }

    fn act(&mut self, action: Action, rows: &Rows<'_>) -> Result<()> {
        match action {
            Action::SwarmerDeploy { constraint } => self.deploy(constraint),
            Action::DockerDeploy { constraint } => self.deploy_with_docker(constraint),
            Action::SwarmerRollback => self.roll_back(),
            Action::DockerRollback => self.roll_back_with_docker(),
            Action::ScaleToZero { prune } => self.scale_to_zero_and_back(prune),
            Action::Prune => self.prune_all(),
            Action::PruneAndRestore => self.prune_and_restore(),
            Action::Drain => self.drain(),
            Action::Move => self.move_elsewhere(),
            Action::RestoreToNewName => self.restore_to_new_name(rows),
            Action::RestartAgent => self.restart_agent(),
            Action::DockerDeployWithoutServer => self.deploy_without_server(rows),
        }
    }

    /// Waits until the service has its constraint, and its only task is up to date and runs on the owner.
    fn settle(&self) -> Result<()> {
        let cluster = self.cluster;
        until(cluster, "the only task runs on the volume's node", || {
            let service = docker(cluster, "service inspect shop_db")?;
            let is_updating =
                ["\"updating\"", "rollback_started"].map(|state| service.contains(state));
            ensure!(
                service.contains(PIN) && is_updating == [false; 2],
                "{service}"
            );
            let owner = home(cluster, VOLUME)?;
            for node in cluster.nodes() {
                let running = sh(cluster, node.name(), "docker ps -qf name=shop_db")?;
                let expected = usize::from(node.name() == owner);
                ensure!(
                    running.lines().count() == expected,
                    "{}: {running}",
                    node.name()
                );
            }
            let revision = "docker exec $(docker ps -qf name=shop_db) sh -c 'echo $REVISION'";
            let revision = sh(cluster, &owner, revision)?;
            let is_current = service.find("REVISION=")
                == service.find(&format!("REVISION={}\"", revision.trim()));
            ensure!(is_current, "the task still has revision {revision}");
            Ok(())
        })
    }

    /// Finds the rows that are not in the volume. Status must fail and name the node, and the service's history
    /// must name each directory that has some of them.
    fn find_set_aside(&self, rows: &Rows<'_>, missing: &BTreeSet<String>) -> Result<()> {
        let cluster = self.cluster;
        let list = format!("ls -d /var/lib/docker/swarmer-volumes/{VOLUME}/aside-* || true");
        let places = until(cluster, "the missing rows have been set aside", || {
            let mut left = missing.clone();
            let mut places = Vec::new();
            for node in cluster.nodes().iter().map(|node| node.name()) {
                for directory in sh(cluster, node, &list)?.lines() {
                    // A task that was stopped during `initdb` leaves a directory that does not start.
                    let found = rows.in_directory(node, directory).unwrap_or_default();
                    if !left.is_disjoint(&found) {
                        left.retain(|row| !found.contains(row));
                        places.push((node, directory.to_owned()));
                    }
                }
            }
            ensure!(left.is_empty(), "{} rows are nowhere", left.len());
            Ok(places)
        })?;
        for (node, directory) in places {
            status_says(cluster, &format!("used another directory on {node}"))?;
            let status = output(&mut cluster.node("s1").swarmer_as_root(&["status", "--check"])?)?;
            ensure!(!status.status.success(), "{}", printed(&status));
            until(cluster, "the directory is reported", || {
                let history = swarmer(cluster, "why shop_db")?;
                ensure!(words(&history).contains(&directory.as_str()));
                Ok(())
            })?;
            sh(cluster, node, &format!("rm -r {directory}"))?;
        }
        swarmer(cluster, &format!("volume pin {VOLUME}")).map(drop)
    }
}

#[test]
#[ignore = "takes minutes: make soak"]
fn v1_a_database_keeps_its_rows_through_an_operator_s_actions() -> Result<()> {
    if !is_possible(NEEDS) {
        return Ok(());
    }
    let count = rounds(ROUND.len(), 60);
    let phases = Phases::of("an operator works on a PostgreSQL database while rows are written");
    let mut random = Faults::from_environment();
    let rounds = std::iter::repeat_with(|| random.shuffled(ROUND.to_vec()));
    let actions: Vec<Action> = rounds.flatten().take(count).collect();
    let cluster = start(1, 2)?;
    let mut operator = Operator {
        cluster: &cluster,
        random,
        number: 0,
    };
    operator.deploy(false)?;
    let mut rows = Rows::start(&cluster)?;
    swarmer(&cluster, &format!("volume pin {VOLUME}"))?;
    swarmer(&cluster, &format!("volume backup {VOLUME} --every 1m"))?;
    operator.number += 1;
    operator.deploy(true)?;
    let mut set_aside = 0;
    for (index, action) in actions.into_iter().enumerate() {
        operator.number += 1;
        phases.phase(&format!("action {} of {count}: {action:?}", index + 1));
        operator.act(action, &rows)?;
        operator.settle()?;
        let missing = rows.check()?;
        if !missing.is_empty() {
            eprintln!("    {} rows were written elsewhere", missing.len());
            operator.find_set_aside(&rows, &missing)?;
            set_aside += missing.len();
        }
    }
    let kept = rows.in_database()?.len();
    phases.phase(&format!(
        "{kept} rows are in the volume, and {set_aside} were set aside and reported"
    ));
    Ok(())
}
