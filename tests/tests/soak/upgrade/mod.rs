//! The long tests of rolling upgrades.

mod faults;
mod undo;
mod volumes;
