//! The tests: what a user notices, on real agents. They are one program, which is linked once.
//!
//! `cargo test --test integration NAME` runs those with NAME in their names. `make test` runs [`in_turns`].

mod cluster;
mod docker;
mod loopback;
mod soak;
mod systemd;
mod vm;

use anyhow::Result;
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
    cost("status::", 60, 20),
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
