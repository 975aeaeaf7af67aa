//! The long tests of hosts that `swarmer init` has set up.

mod company;
mod in_place;
mod lifecycle;
mod notes;
mod restore;
mod upgrade;
