//! The long tests of rolling upgrades.

mod faults;
mod package;
mod swarm;
mod undo;
mod volumes;
