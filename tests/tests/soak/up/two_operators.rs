//! Two operators run random commands against one stack at the same time.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::faults::{self, Faults};
use harness::{Cluster, process, wait};
use serde_json::{Value, json};

use crate::docker::up::{Project, is_possible, start_with, until};

/// Each operator has a checkout, and a variable that nobody else sets.
const OPERATORS: [&str; 2] = ["ANN", "BOB"];
const COMMANDS: [&str; 7] = [
    "env set",
    "env set",
    "env set",
    "up",
    "stack rollback --yes",
    "restart --yes web",
    "stop --yes web",
];

fn checkout<'c>(cluster: &'c Cluster, operator: &str, release: usize) -> Result<Project<'c>> {
    let project = Project::new(cluster, &format!("{operator}/shop"))?;
    let web =
        json!({ "env_file": ".env", "environment": { "RELEASE": release }, "restart": "always" });
    project.compose(json!({ "services": { "web": web } }))?;
    Ok(project)
}

fn stored(project: &Project<'_>, name: &str) -> Result<String> {
    let values: Value = serde_json::from_str(&process::run(
        &mut project.command(&["env", "export", "--json"])?,
    )?)?;
    Ok(values[name]
        .as_str()
        .context("no such variable")?
        .to_owned())
}

/// Runs one command, and checks what it has stored.
fn operate(project: &Project<'_>, operator: &str, command: &str, round: usize) -> Result<bool> {
    if command != "env set" {
        return Ok(project.attempt(command)?.0);
    }
    let (has_succeeded, text) = project.attempt(&format!("env set {operator}={round}"))?;
    let is_stored = stored(project, operator)? == round.to_string();
    ensure!(
        is_stored == (has_succeeded || text.contains("stays stored")),
        "{text}"
    );
    Ok(has_succeeded)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_service_has_the_stored_values_whatever_two_operators_do() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let cluster = &start_with(3, 0, "")?;
    let first = checkout(cluster, OPERATORS[0], 0)?;
    first.run("env set ANN=0 BOB=0")?;
    first.run("up")?;
    let mut faults = Faults::from_environment();
    for round in 1..=faults::rounds(6, 40) {
        let commands = OPERATORS.map(|_| *faults.one_of(&COMMANDS));
        let delay = Duration::from_millis(faults.below(2500));
        let results = std::thread::scope(|scope| {
            let threads = [0, 1].map(|index| {
                scope.spawn(move || {
                    let project = checkout(cluster, OPERATORS[index], round * 2 + index)?;
                    if index == 1 {
                        wait::sleep("the second operator begins later", delay);
                    }
                    operate(&project, OPERATORS[index], commands[index], round)
                })
            });
            threads.map(|thread| thread.join().unwrap())
        });
        let results = results.into_iter().collect::<Result<Vec<bool>>>()?;
        ensure!(
            commands != ["env set"; 2] || results == [true; 2],
            "round {round}"
        );
        first.run("start web")?;
        until(cluster, "the container has the stored values", || {
            let expected = format!("{} {}", stored(&first, "ANN")?, stored(&first, "BOB")?);
            let found = first.inside("web", "echo $ANN $BOB")?;
            ensure!(
                found == expected,
                "round {round} of {commands:?}: {found} instead of {expected}"
            );
            Ok(())
        })?;
    }

    // The CLI connects to s1 first. Draining the other nodes moves the task there, where it keeps the state `running`
    // after the engine has stopped.
    for availability in ["drain", "active"] {
        for node in ["s2", "s3"] {
            cluster.engine("s1").docker(&[
                "node",
                "update",
                "--availability",
                availability,
                node,
            ])?;
        }
        until(cluster, "the task runs on s1", || {
            let listed = first.run("ps shop")?;
            ensure!(
                listed.contains(" healthy ") && listed.contains(" s1 "),
                "{listed}"
            );
            Ok(())
        })?;
    }
    cluster.engine("s1").stop()?;
    until(cluster, "another server leads the Swarm", || {
        first.run("ps shop")
    })?;
    for line in [
        "env set ANN=last",
        "restart --yes web",
        "up",
        "stop --yes web",
        "down --yes",
    ] {
        first.run(line)?;
    }
    Ok(())
}
