//! Copies a directory that is in use to a [`Mirror`] on another node, in several passes. The [`Sender`] remembers
//! a hash of each block that it has sent, so a later pass reads only the files that have changed, and reads
//! nothing from the mirror. All functions block.
//!
//! Invariant: no path leads through a symbolic link or out of the directory, because containers control the
//! directory that is read, and another node controls what is written.

mod attributes;
mod blocks;
mod change;
mod mirror;
mod scan;
mod sender;
mod tree;

#[cfg(test)]
mod tests;

pub(super) use change::Change;
pub(super) use mirror::{DATA, Mirror};
pub(super) use sender::{Pass, Sender};
pub(super) use tree::has_changed_since;
pub(crate) use tree::remove_all;
