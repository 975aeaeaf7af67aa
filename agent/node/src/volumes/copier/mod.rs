//! Makes a folder on another node equal to one that is in use, pass after pass. The [`Sender`] remembers a hash
//! of each block that it has sent, so a further pass reads only files that changed here, and nothing there.
//! All of it blocks.
//!
//! To keep: containers own the folder that is read, and another node says what is written. So no path leads
//! through a symbolic link, or out of the folder.

mod attributes;
mod change;
mod mirror;
mod sender;
mod tree;

#[cfg(test)]
mod tests;

pub(super) use change::Change;
pub(super) use mirror::{DATA, Mirror};
pub(super) use sender::{Pass, Sender};
pub(super) use tree::remove_all;
