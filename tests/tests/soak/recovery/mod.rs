//! The long tests of disaster recovery.

mod all_lost;
mod epochs;
mod large_shop;
mod with_systemd;
