//! Patroni keeps one PostgreSQL primary, with a lock in the cluster's keys.

use std::fs::{self, Permissions};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process, child_command};
use harness::scratch::Scratch;
use harness::{Cluster, Node, wait};

/// Creating a database and copying it, on two busy cores.
const STARTS_WITHIN: Duration = Duration::from_secs(90);
/// Patroni's `ttl` is 20 s, its minimum.
const FAILS_OVER_WITHIN: Duration = Duration::from_secs(45);
/// Some rounds of Patroni, each of which would give up a lost lock.
const ROUNDS: Duration = Duration::from_secs(6);

/// A machine with PostgreSQL and Patroni, which talks to the agent of `node`.
struct Database {
    name: String,
    address: IpAddr,
    machine: Process,
}

impl Database {
    fn start(cluster: &Cluster, node: &Node, number: u8, folder: &Path) -> Result<Self> {
        let name = node.name().to_owned();
        let address = cluster.free_address(number);
        let own = folder.join(&name);
        process::run(
            Command::new("install")
                .args(["-d", "-m", "700", "-o", "postgres", "-g", "postgres"])
                .arg(&own),
        )?;
        let file = folder.join(format!("{name}.yml"));
        fs::write(&file, config(&name, address, node, &own)?)?;
        // With its processes in a namespace, all of them die at once.
        let mut command = child_command("unshare");
        command.args(["--pid", "--mount-proc", "--fork", "--kill-child"]);
        command.args(["setpriv", "--reuid=postgres", "--regid=postgres"]);
        command.args(["--init-groups", "patroni"]).arg(&file);
        command.env("HOME", &own).current_dir(&own);
        let log = folder.join(format!("{name}.log"));
        let machine = Process::spawn(&name, command, &log)?;
        Ok(Self {
            name,
            address,
            machine,
        })
    }

    fn sql(&self, line: &str) -> Result<String> {
        let mut psql = child_command("psql");
        psql.args(["-U", "postgres", "-h", &self.address.to_string()]);
        process::run(psql.args(["-At", "-c", line]))
    }
}

fn config(name: &str, address: IpAddr, node: &Node, folder: &Path) -> Result<String> {
    let programs =
        process::run(Command::new("sh").args(["-c", "ls -d /usr/lib/postgresql/*/bin"]))?;
    let programs = programs.lines().last().context("no PostgreSQL")?;
    let folder = folder.display();
    let consul = node.http_address();
    Ok(format!(
        r#"scope: row24-db
name: {name}
restapi: {{ listen: "{address}:8008", connect_address: "{address}:8008" }}
consul: {{ host: "{consul}", register_service: true }}
bootstrap:
  dcs: {{ ttl: 20, loop_wait: 1, retry_timeout: 3 }}
  initdb: [{{ encoding: UTF8 }}, {{ locale: C }}, {{ auth: trust }}, no-sync]
postgresql:
  listen: "{address}:5432"
  connect_address: "{address}:5432"
  data_dir: {folder}/data
  bin_dir: {programs}
  authentication: {{ replication: {{ username: replicator }}, superuser: {{ username: postgres }} }}
  parameters: {{ unix_socket_directories: {folder}, fsync: "off", shared_buffers: 16MB }}
  pg_hba: ["local all all trust", "host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"]
"#
    ))
}

/// The address that applications connect to.
fn primary(node: &Node) -> Result<IpAddr> {
    match node.resolve("primary.row24-db.service.consul")?[..] {
        [address] => Ok(address),
        ref found => bail!("the primary is {found:?}"),
    }
}

#[test]
#[ignore = "a database fails over after 20 s, and its packages are large: make soak"]
fn patroni_fails_over_and_dns_follows() -> Result<()> {
    let needs = ["patroni", "psql", "unshare"].map(Need::Program);
    if !needs::met(&[&needs[..], &[Need::Root]].concat()) {
        return Ok(());
    }
    let phases = Phases::of("Patroni fails over, and DNS follows");
    let cluster = Cluster::of(3).workers(2).start()?;
    let folder = Scratch::new("patroni")?;
    // For the user `postgres`.
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
    let start = |(name, number)| {
        let node = cluster.node(name);
        Database::start(&cluster, node, number, folder.path())
    };
    let mut databases = [start(("w1", 1))?, start(("w2", 2))?];
    let logs = |databases: &[Database]| {
        let logs = databases
            .iter()
            .map(|database| database.machine.log_end(30));
        logs.collect::<Vec<_>>().join("\n")
    };
    let replicated = cluster.wait("a primary has a replica", STARTS_WITHIN, || {
        let first = primary(cluster.node("w1"))?;
        let replicas = cluster
            .node("w1")
            .resolve("replica.row24-db.service.consul")?;
        ensure!(replicas.len() == 1, "the replicas are {replicas:?}");
        Ok(first)
    });
    let first = replicated.with_context(|| logs(&databases))?;
    databases.sort_by_key(|database| database.address != first);
    let [old, new] = &mut databases;
    old.sql("CREATE TABLE kept AS SELECT 24 AS number")?;
    wait::until("the replica has the row", ROUNDS, || {
        ensure!(new.sql("SELECT number FROM kept")? == "24\n", "another");
        Ok(())
    })?;

    phases.phase("the servers elect another leader: the database stays where it is");
    cluster.leader()?.kill()?;
    wait::holds_for("the old primary takes writes", ROUNDS, || {
        old.sql("UPDATE kept SET number = number").map(drop)
    })?;
    let log = old.machine.log_end(usize::MAX);
    ensure!(!log.contains("demot"), "{log}");

    phases.phase(&format!("the machine of the primary, {}, dies", old.name));
    old.machine.kill_group()?;
    let node = cluster.node(&new.name);
    let took_over = cluster.wait("DNS has the new primary", FAILS_OVER_WITHIN, || {
        let found = primary(node)?;
        ensure!(found == new.address, "it is {found}");
        Ok(())
    });
    took_over.with_context(|| new.machine.log_end(30))?;
    new.sql("UPDATE kept SET number = number + 1")?;
    phases.phase("the other takes writes");
    ensure!(new.sql("SELECT number FROM kept")? == "25\n", "a lost row");
    Ok(())
}
