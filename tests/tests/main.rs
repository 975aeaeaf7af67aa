//! The tests: what a user notices, on real agents. They are one program, which is linked once.
//!
//! `cargo test --test integration NAME` runs those with NAME in their names. `make test` runs [`in_turns`].

mod alert_targets;
mod alerts;
mod attacks;
mod audit_log;
mod bad_input;
mod bad_traffic;
mod bootstrap;
mod clients;
mod consul_cli;
mod consul_contract;
mod demo;
mod demo_docker;
mod discover_aws;
mod discover_vsphere;
mod disk;
mod dns_forms;
mod dns_serve;
mod engine_front;
mod examples;
mod failing_services;
mod failure_speeds;
mod go_client;
mod histories;
mod hosts;
mod image;
mod images;
mod jobs;
mod kv_faults;
mod lab;
mod leave;
mod moving_in;
mod new_address;
mod node_checks;
mod node_console;
mod odd_requests;
mod old_data;
mod orderly_stops;
mod package;
mod package_backups;
mod page_for_all;
mod proxy;
mod questions;
mod recovery;
mod registrator;
mod registry_names;
mod release_0_2_0;
mod replacement;
mod restricted_tokens;
mod secrets;
mod servers_leave;
mod silent_nodes;
mod silent_servers;
mod stacks;
mod swarm;
mod swarm_networks;
mod swarm_revival;
mod system_trust;
mod terminated_machines;
mod termination;
mod trust;
mod two_versions;
mod ui;
mod up;
mod upgrade;
mod vagrant;
mod verdict;
mod volumes;

use anyhow::{Context as _, Result, ensure};
use harness::schedule::Cost;

/// Measured on two cores, with the tests' Docker Engines. The first entry that matches a test's name applies.
const COSTS: [Cost; 36] = [
    cost("recovery::lost_quorum", 170, 40),
    cost("upgrade::a_swarm_is_rolled", 170, 45),
    cost("ui::an_operator_sees", 100, 70),
    cost("stacks::deploy_faults", 100, 70),
    cost("new_address::managers", 90, 45),
    cost("ui::a_person_sees", 90, 85),
    cost("recovery::all_lost", 85, 90),
    cost("consul_contract::containers", 75, 20),
    cost("stacks::promises", 70, 75),
    cost("consul_contract::checks::row_17", 62, 5),
    cost("release_0_2_0::stored_data", 60, 60),
    cost("replacement::two", 55, 100),
    cost("up::compose_projects", 50, 150),
    cost("stacks::changes", 45, 90),
    cost("images::faults::i1_no", 40, 20),
    cost("consul_contract::clients", 35, 70),
    cost("recovery::epochs", 30, 40),
    cost("jobs::", 100, 25),
    cost("alerts::", 95, 10),
    cost("demo_docker::", 90, 100),
    cost("package::", 80, 70),
    cost("upgrade::", 70, 65),
    cost("two_versions::", 70, 70),
    cost("volumes::", 70, 55),
    cost("old_data::", 65, 60),
    cost("hosts::", 60, 170),
    cost("verdict::", 60, 20),
    cost("restricted_tokens::", 60, 80),
    cost("servers_leave::", 50, 80),
    cost("examples::", 40, 90),
    cost("ui::", 35, 70),
    cost("silent_nodes::", 35, 70),
    cost("silent_servers::", 30, 30),
    cost("images::", 30, 70),
    cost("orderly_stops::", 25, 60),
    cost("stacks::", 25, 90),
];

const fn cost(name: &'static str, seconds: u32, load: u32) -> Cost {
    Cost {
        name,
        seconds,
        load,
    }
}

#[test]
#[ignore = "runs all the others: make test"]
fn in_turns() -> Result<()> {
    harness::schedule::run_all(&COSTS)
}

/// A file without its `mod` above would never run.
#[test]
fn every_file_is_a_part_of_this_program() -> Result<()> {
    let own = include_str!("main.rs");
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests"))? {
        let path = entry?.path();
        let name = path.file_stem().context("no name")?.display();
        let has_stories = path.extension().is_some_and(|end| end == "rs")
            && !path.ends_with("main.rs")
            || path.join("mod.rs").exists();
        ensure!(
            !has_stories || own.contains(&format!("\nmod {name};\n")),
            "tests/tests/main.rs lacks `mod {name};`"
        );
    }
    Ok(())
}
