//! Copies a directory that is in use to a [`Mirror`] on another node, in several passes. The [`Sender`] remembers
//! a hash of each block that it has sent, so a later pass reads only the files that have changed, and reads
//! nothing from the mirror. All functions block.
//!
//! `sender` and `mirror` are the two sides, `scan` finds the changed paths, `change` defines the messages, and `tree`
//! resolves paths safely.
//!
//! Invariant: no path leads through a symbolic link or out of the directory, because containers control the
//! directory that is read, and another node controls what is written.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

mod attributes;
mod blocks;
mod change;
mod mirror;
mod parts;
mod scan;
mod sender;
mod tree;

#[cfg(test)]
mod tests;

pub use change::Change;
pub use mirror::{DATA, Mirror};
pub use parts::read_parts;
pub use sender::{Pass, Sender};
pub use tree::{has_changed_since, remove_all, size_and_newest_write};
