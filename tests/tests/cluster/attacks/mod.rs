//! Attacks, carried out as the attacker would. What a stolen worker token and root on a worker are good
//! for is in `agent/cli/tests/hostile_worker.rs`, which speaks the agents' own protocol.

mod neighbours;
mod overload;
