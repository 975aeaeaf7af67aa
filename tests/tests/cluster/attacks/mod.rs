//! Attacks, carried out as the attacker would. What a stolen worker token and root on a worker are good
//! for is in `agent/swarmer/tests/program/hostile_worker.rs`, which speaks the agents' own protocol.

mod neighbours;
mod overload;
