//! A cluster comes back after it has lost its quorum, or all its machines.

mod all_lost;
mod epochs;
mod large_shop;
mod lost_quorum;
mod survivor;
mod with_systemd;
