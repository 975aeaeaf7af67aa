//! Half a year of daily deploys on three small servers that get no other care.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::lab::Lab;
use harness::needs::Need;
use harness::phases::Phases;
use harness::{Cluster, Node, process, swarm, wait};
use swarmer_launcher::Settings;

use super::visitor::{HOST, Visitor, all_get};
use crate::docker::proxy::entry;
use crate::docker::up::commands::logins::{FIRST, Registry};
use crate::docker::up::{BASE, Project, is_possible, set_up, sh, until};

const DAYS: usize = 180;
const HISTORY: usize = 20;
/// One reading of an agent's memory varies by a fifth, so the test compares the medians of this many days.
const MEMORY_DAYS: usize = 9;
const TIMING: &str = "timing: { reap: 40s, cleanup: 30s }";
/// Longer than `timing.reap`, and than the cleanup takes.
const PAUSE: Duration = Duration::from_secs(90);
/// Each release adds 10 MB to the registry and to the engine, which would be 3.6 GB on each disk of 2 GiB.
const DISK: &str = "truncate -s 2G $0/disk; mkfs.ext4 -q -m 0 $0/disk; mount -o loop $0/disk /var/lib; mkdir /var/lib/docker /var/lib/swarmer";
const LAYER: &str = "head -c 10000000 /dev/urandom >app/bundle";
const COMPOSE: &str = r#"
x-server: &server
  command: nc -ll -p 80 -e sh /server.sh
  stop_signal: SIGKILL
services:
  web:
    <<: *server
    build: { context: ./app, network: none }
    deploy: { replicas: 3, update_config: { parallelism: 3, monitor: 1s } }
  db:
    <<: *server
    image: OUTSIDE/db:1
    volumes: ["data:/data", "./db.sh:/server.sh:ro"]
    deploy: { endpoint_mode: dnsrr, placement: { constraints: [node.hostname != s1] } }
  chatty:
    image: OUTSIDE/db:1
    command: [sh, -c, "while sleep 1; do yes $$(printf %08000d 0) | head -n 40; done"]
    stop_signal: SIGKILL
    deploy: { mode: global }
volumes: { data: }
"#;
const READ_REQUEST: &str = r"read method path rest
while read header && [ ${#header} -gt 1 ]; do :; done
answer() { printf 'HTTP/1.1 %s X\r\nConnection: close\r\n\r\n%s' $1 $2; }
";
/// A POST request adds a row.
const DB: &str = "[ $method != POST ] || { echo ${path#/} >>/data/rows; sync /data/rows; }\nanswer 200 $(cat /data/rows | tr '\\n' ,)";
const WEB: &str = r#"response=$(printf '%s %s HTTP/1.0\n\n' $method $path | nc -w 5 db 80)
if [ "$response" ]; then answer 200 $(cat /release):${response##*[[:space:]]}; else answer 503; fi"#;
/// Makes the engine's Swarm certificate one that has expired during a long absence.
const EXPIRE: &str = "cd /var/lib/docker/swarm/certificates
subject=$(openssl x509 -in swarm-node.crt -noout -subject -nameopt compat | sed s/^subject=//)
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout /run/key -subj $subject -out /run/request
openssl x509 -req -in /run/request -key /run/key -days -1 -out swarm-node.crt";
const FORMER_TASKS: &str = r#"node=$(docker info -f '{{.Swarm.NodeID}}')
docker ps -a -f label=com.docker.swarm.node.id --format '{{.Label "com.docker.swarm.node.id"}} {{.Names}}' | sed "/^$node /d""#;

#[test]
#[ignore = "takes half an hour: make soak"]
fn half_a_year_needs_no_repair_and_no_more_disk_or_memory() -> Result<()> {
    if !is_possible(&["docker-registry", "openssl"].map(Need::Program)) {
        return Ok(());
    }
    let phases = Phases::of("half a year");
    let cluster = &start()?;
    let _proxies = cluster
        .nodes()
        .iter()
        .map(entry)
        .collect::<Result<Vec<_>>>()?;
    let project = &Project::new(cluster, "shop")?;
    let mut outside = write_project(project)?;
    let visitors = [Visitor::new(
        cluster.net(),
        "ann",
        cluster.node("s1").address(),
        &format!("https://{HOST}"),
    )?];
    let page = |release: usize, day: usize| {
        (1..=day).fold(format!("{release}:"), |page, row| format!("{page}{row},"))
    };

    let mut figures = Vec::new();
    let mut memory = Vec::new();
    for day in 1..=DAYS {
        release(project, day).with_context(|| format!("day {day}"))?;
        visitors[0].request("POST", &format!("/{day}"))?;
        all_get(&visitors, &page(day, day))?;
        let readings = cluster.nodes().iter().map(Node::private_memory);
        memory.push(readings.collect::<Result<Vec<_>>>()?);
        match day {
            10 => outside.process.kill()?,
            20 => reboot(cluster, "s3", None)?,
            30 => reboot(cluster, "s1", None)?,
            120 => reboot(cluster, leads_nothing(cluster)?, None)?,
            40 | 90 => {
                phases.phase(&format!("day {day}: the database's server is away"));
                reboot(
                    cluster,
                    project.owner("shop_data")?.name(),
                    Some(if day == 90 { EXPIRE } else { ":" }),
                )?;
            }
            60 | DAYS => {
                phases.phase(&format!("day {day}: disks and memory"));
                wait::sleep("the cleanup runs", PAUSE);
                figures.push(measure_all(cluster, &memory[day - MEMORY_DAYS..])?);
            }
            _ => continue,
        }
        until(cluster, "the site serves all rows", || {
            all_get(&visitors, &page(day, day))
        })?;
    }

    phases.phase("a rollback to the oldest deploy of the history");
    let oldest = DAYS - HISTORY + 1;
    project.run(&format!("stack rollback shop {oldest} --yes"))?;
    all_get(&visitors, &page(oldest, DAYS))?;
    // A node keeps only the releases that it has run, so Swarm's placement decides which of the disks is the fullest.
    let compared = |day: &[[u64; 2]]| -> Vec<u64> {
        let disks = || day.iter().map(|[disk, _]| *disk);
        let memory = day.iter().map(|[_, memory]| *memory);
        memory.chain(disks().max()).chain([disks().sum()]).collect()
    };
    let mut pairs = compared(&figures[0]).into_iter().zip(compared(&figures[1]));
    ensure!(
        pairs.all(|(before, after)| after * 10 <= before * 12),
        "KiB of disk and memory on days 60 and {DAYS}: {figures:?}"
    );
    Ok(())
}

fn start() -> Result<Cluster> {
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3)
        .in_lab(&lab)
        .docker()
        .registry()
        .with(TIMING)
        .prepare()?;
    for node in cluster.nodes() {
        cluster.engine(node.name()).kill()?;
        process::run(node.command("sh").args(["-ec", DISK]).arg(node.folder()))?;
        let registry = Settings::filesystem(Path::new("/var/lib/swarmer/registry"));
        node.reconfigure(|settings| settings.registry = Some(registry));
        cluster.engine(node.name()).resume()?;
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    set_up(&cluster)?;
    Ok(cluster)
}

/// Returns the outside registry that has the project's images.
fn write_project<'c>(project: &'c Project<'c>) -> Result<Registry<'c>> {
    let outside = Registry::start(project)?;
    outside.accept(FIRST)?;
    outside.log_in(FIRST)?;
    outside.push("db:1")?;
    process::run(
        project
            .program("sh")
            .args(["-c", "cp .docker/config.json ~/.docker/"]),
    )?;
    project.write("compose.yaml", &COMPOSE.replace("OUTSIDE", &outside.host))?;
    project.write("db.sh", &format!("{READ_REQUEST}{DB}"))?;
    project.write("app/server.sh", &format!("{READ_REQUEST}{WEB}"))?;
    project.write(
        "app/Dockerfile",
        &format!("FROM {BASE}\nEXPOSE 80\nCOPY . /\n"),
    )?;
    Ok(outside)
}

fn release(project: &Project<'_>, day: usize) -> Result<()> {
    project.write("app/release", &day.to_string())?;
    process::run(project.program("sh").args(["-c", LAYER]))?;
    let mut up = project.command(&["up", "--host", &format!("web={HOST}"), "--ca", "cluster"])?;
    process::run(&mut up).map(drop)
}

/// With `while_away`, the power fails, that script runs, and the server stays off for longer than `timing.reap`.
fn reboot(cluster: &Cluster, name: &str, while_away: Option<&str>) -> Result<()> {
    let node = cluster.node(name);
    if let Some(script) = while_away {
        node.kill()?;
        cluster.engine(name).kill()?;
        sh(node, script)?;
        wait::sleep("the server is away", PAUSE);
    } else {
        cluster.engine(name).stop()?;
        node.terminate()?;
    }
    node.start()?;
    cluster.engine(name).power_on()?;
    until(cluster, "the cluster is healthy", || {
        let wait = [
            "status",
            "--wait-healthy",
            "--nodes",
            "3",
            "--timeout",
            "5m",
        ];
        process::run(&mut node.swarmer_as_root(&wait)?).map(drop)
    })?;
    let former = sh(node, FORMER_TASKS)?;
    ensure!(
        former.trim().is_empty(),
        "{name} keeps the containers of a former Swarm node: {former}"
    );
    Ok(())
}

/// The leaders of the cluster and of the Swarm.
fn leaders(cluster: &Cluster) -> Result<[String; 2]> {
    let of_cluster = cluster.leader()?.name().to_owned();
    Ok([of_cluster, swarm::leader(cluster.node("s1"))?])
}

/// A leader needs 3 to 6 MB more, so the leaders must stay the same between the two measurements.
fn leads_nothing(cluster: &Cluster) -> Result<&str> {
    let leaders = leaders(cluster)?;
    let mut names = cluster.nodes().iter().map(Node::name);
    (names.find(|name| !leaders.iter().any(|leader| leader == name))).context("all servers lead")
}

/// `days` has each agent's memory on each of the last days.
fn measure_all(cluster: &Cluster, days: &[Vec<u64>]) -> Result<Vec<[u64; 2]>> {
    let [leader, swarm] = leaders(cluster)?;
    eprintln!("    {leader} leads the cluster, and {swarm} the Swarm");
    let nodes = cluster.nodes().iter().enumerate();
    nodes
        .map(|(index, node)| measure(node, days.iter().map(|day| day[index]).collect()))
        .collect()
}

/// The used disk space and the median of the agent's private memory, in KiB.
fn measure(node: &Node, mut readings: Vec<u64>) -> Result<[u64; 2]> {
    let disk = sh(node, "sync; df --output=used /var/lib | tail -1")?
        .trim()
        .parse()?;
    readings.sort_unstable();
    let memory = readings[readings.len() / 2] / 1024;
    let parts = sh(
        node,
        "cd /var/lib; du -xsm swarmer/* docker/* | sort -rn | head -6 | xargs",
    )?;
    eprintln!(
        "    {}: {disk} KiB of disk ({}), {memory} KiB of memory",
        node.name(),
        parts.trim()
    );
    Ok([disk, memory])
}
