//! The long tests of rolling upgrades.

mod faults;
mod package;
mod previous_release;
mod storage;
mod swarm;
mod undo;
mod volumes;
