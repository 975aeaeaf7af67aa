//! What a translation needs besides the project: local files, the stack's choices, and facts about the cluster.

use std::collections::BTreeMap;

use swarmer_plan::spec::choices::{Choices, ImageFacts};

pub struct Inputs<'a> {
    pub files: &'a dyn LocalFiles,
    /// The shell's environment.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// The remembered choices, with the flags and answers of this run.
    pub choices: &'a Choices,
    /// Whether every node's kernel has IPVS, which virtual IPs and the routing mesh need.
    pub has_ipvs: bool,
    /// The ports that services cannot publish, each with the program that uses it.
    pub reserved_ports: &'a BTreeMap<u16, String>,
    /// The images that are known, by the service's name in Docker.
    pub images: &'a BTreeMap<String, ImageFacts>,
    /// The image that each existing service runs, by the service's name in Docker.
    pub deployed: &'a BTreeMap<String, String>,
}

/// The files on the operator's machine. Paths are absolute, and symbolic links are followed.
pub trait LocalFiles {
    /// Returns `None` if nothing exists at the path.
    fn entry(&self, path: &str) -> Result<Option<LocalEntry>, String>;

    /// Returns at most `limit` of the names in a directory, in any order.
    fn list(&self, path: &str, limit: usize) -> Result<Vec<String>, String>;

    fn read(&self, path: &str) -> Result<Vec<u8>, String>;

    /// The permission bits and the owner's user ID.
    fn mode_and_owner(&self, path: &str) -> Option<(u32, u32)>;
    /// Whether `path` is still inside `directory` once symbolic links are resolved.
    fn stays_inside(&self, path: &str, directory: &str) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalEntry {
    File {
        bytes: u64,
        is_executable: bool,
    },
    Directory,
    /// A socket, device or pipe.
    Other,
}
