//! Replays sequences of the storage simulation on real engines, to show that its model of Docker is true. Each command
//! must have the simulation's risks, and each container must then find the simulation's files.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Node, faults, process};
use serde::Deserialize;
use serde_json::Value;

use crate::docker::up::{Project, is_possible, push, sh, start, until};

const REGISTRY: &str = "registry.service.dev.test:5000";
const NODES: [&str; 3] = ["s1", "w1", "w2"];
/// The simulation's images, each with the path of its `VOLUME` and the file that it has there.
const IMAGES: [(&str, &str, &str); 6] = [
    ("app:1", "", ""),
    ("app:2", "", ""),
    ("search:1", "", ""),
    ("pg:1", "/var/lib/pg", ""),
    ("php:1", "/www", "release-1"),
    ("php:2", "/www", "release-2"),
];
const LIST_FILES: &str = "find /data /app /spool /var/lib/pg /www -type f 2>/dev/null; true";
const AT_ONCE: usize = 4;

/// By service: the files of each of its containers.
type Files = BTreeMap<String, Vec<BTreeSet<String>>>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Step {
    command: Option<String>,
    file: Value,
    risks: BTreeSet<String>,
    accepts: bool,
    /// The service whose containers are killed.
    crash: Option<String>,
    /// The node that gets `availability`.
    node: Option<String>,
    availability: String,
    files: Files,
    /// By service: the files that each of its containers writes at the end.
    writes: BTreeMap<String, Vec<String>>,
}

fn sequences() -> Result<Vec<Vec<Step>>> {
    let test = "test --locked --workspace --lib -- --ignored --nocapture print_sequences";
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo.args(test.split(' ')).output()?;
    ensure!(output.status.success(), "{}", process::printed(&output));
    let printed = String::from_utf8(output.stdout)?;
    let lines = printed.lines().filter(|line| line.starts_with('['));
    let sequences = lines.enumerate().map(|(number, line)| {
        let mut line = line
            .replace('#', &format!("-{number}"))
            .replace("<registry>", REGISTRY);
        for (index, node) in NODES.iter().enumerate() {
            line = line.replace(&format!("<n{index}>"), node);
        }
        Ok(serde_json::from_str(&line)?)
    });
    sequences.collect()
}

/// The node, the service and the ID of each of the sequence's containers.
fn containers(cluster: &Cluster, number: usize) -> Result<Vec<(&Node, String, String)>> {
    let list = r#"docker ps --format '{{.ID}} {{.Label "com.docker.swarm.service.name"}}'"#;
    let mut containers = Vec::new();
    for node in cluster.nodes() {
        for line in sh(node, list)?.lines() {
            let (id, service) = line.split_once(' ').context("no service")?;
            if service.contains(&format!("-{number}_")) {
                containers.push((node, service.to_owned(), id.to_owned()));
            }
        }
    }
    Ok(containers)
}

fn run_command(project: &Project<'_>, line: &str, step: &Step) -> Result<()> {
    project.write("stack.json", &step.file.to_string())?;
    if step.risks.is_empty() {
        return project.run(line).map(drop);
    }
    let refusal = project.fails(line, "--accept ")?;
    let codes = refusal
        .rsplit("--accept ")
        .next()
        .and_then(|rest| rest.split([' ', '.', '\n']).next());
    let codes = codes.unwrap_or_default();
    let risks: BTreeSet<String> = codes.split(',').map(str::to_owned).collect();
    ensure!(
        risks == step.risks,
        "swarmer {line} has the risks {risks:?}, not {:?}",
        step.risks
    );
    if step.accepts {
        project.run(&format!("{line} --accept {codes}"))?;
    }
    Ok(())
}

fn replay(cluster: &Cluster, number: usize, steps: &[Step]) -> Result<()> {
    let project = Project::new(cluster, &format!("sequence-{number}"))?;
    for node in cluster.nodes() {
        sh(
            node,
            &format!("mkdir -p /var/lib/-{number}/srv/a/v2 /var/lib/-{number}/srv/b"),
        )?;
    }
    let mut drained = BTreeSet::new();
    for (index, step) in steps.iter().enumerate() {
        if let Some(line) = &step.command {
            run_command(&project, line, step).with_context(|| format!("step {index}"))?;
        }
        if let Some(node) = &step.node {
            project.docker(&format!(
                "node update --availability {} {node}",
                step.availability
            ))?;
            drained = &drained ^ &BTreeSet::from([node.as_str()]);
        }
        for (node, service, id) in containers(cluster, number)? {
            if step.crash == Some(service) {
                sh(node, &format!("docker kill {id}"))?;
            }
        }
        let running = until(
            cluster,
            &format!("the containers find their files after step {index}"),
            || {
                let running = containers(cluster, number)?;
                let mut found = Files::new();
                for (node, service, id) in &running {
                    ensure!(
                        !drained.contains(node.name()),
                        "{service} is on a drained node"
                    );
                    let files = sh(node, &format!("docker exec {id} sh -c '{LIST_FILES}'"))?;
                    let of_service = found.entry(service.clone()).or_default();
                    of_service.push(files.lines().map(str::to_owned).collect());
                    of_service.sort();
                }
                ensure!(found == step.files, "{found:?}, not {:?}", step.files);
                Ok(running)
            },
        )?;
        for (node, service, id) in running {
            for path in step.writes.get(&service).into_iter().flatten() {
                sh(
                    node,
                    &format!(
                        "docker exec {id} sh -c 'mkdir -p $(dirname {path}); echo row >{path}'"
                    ),
                )?;
            }
        }
    }
    Ok(())
}

/// Removes the sequence's services, whatever they hold.
fn clean_up(cluster: &Cluster, number: usize, steps: &[Step]) -> Result<()> {
    let server = cluster.node("s1");
    let services = format!("docker service ls --format {{{{.Name}}}} | grep -e -{number}_");
    sh(server, &format!("{services} | xargs -r docker service rm"))?;
    for node in steps.iter().filter_map(|step| step.node.as_ref()) {
        sh(
            server,
            &format!("docker node update --availability active {node}"),
        )?;
    }
    Ok(())
}

#[test]
#[ignore = "make release-check"]
fn v10_real_engines_behave_as_the_simulation_does() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let mut sequences = sequences()?;
    ensure!(sequences.len() == 20);
    sequences.truncate(faults::rounds(10, 20));
    let cluster = &start(NODES.len() - 1)?;
    for (image, path, file) in IMAGES {
        let script = format!(
            "echo {image} >$root/image; mkdir -p $root{path}; [ -z '{file}' ] || echo page >$root{path}/{file}"
        );
        let volume = if path.is_empty() {
            String::new()
        } else {
            format!("--change 'VOLUME {path}'")
        };
        push(cluster, &format!("{REGISTRY}/{image}"), &script, &volume)?;
    }
    let check = |(number, steps): &(usize, &Vec<Step>)| {
        let result = replay(cluster, *number, steps).and(clean_up(cluster, *number, steps));
        result
            .err()
            .map(|error| format!("sequence {number}: {error:#}"))
    };
    // A drain affects every stack.
    let (alone, together): (Vec<_>, Vec<_>) = (sequences.iter().enumerate())
        .partition(|(_, steps)| steps.iter().any(|step| step.node.is_some()));
    let mut failures: Vec<String> = std::thread::scope(|scope| {
        let parts = together.chunks(together.len().div_ceil(AT_ONCE));
        let threads = Vec::from_iter(
            parts.map(|part| scope.spawn(|| Vec::from_iter(part.iter().filter_map(check)))),
        );
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    });
    failures.extend(alone.iter().filter_map(check));
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}
