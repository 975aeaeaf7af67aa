//! Errors of the demo.

use std::io;
use std::path::{Path, PathBuf};

use super::programs;
use swarmer_runtime::pki::PkiError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DemoError {
    #[error("cannot {act} {what}")]
    Io {
        act: &'static str,
        what: String,
        #[source]
        cause: io::Error,
    },
    #[error(
        "there is a demo in {directory} already; stop it with `{stop}`, or choose another directory with --dir"
    )]
    Taken { directory: String, stop: String },
    #[error(
        "there is no demo in {0}; if you started the demo with --dir, pass the same --dir to this command"
    )]
    None(PathBuf),
    #[error("{0} is not a directory that you own; choose another with --dir")]
    Foreign(PathBuf),
    #[error(
        "the path {directory} is too long for Unix sockets ({length} bytes, the limit is {limit}); choose a shorter one with --dir"
    )]
    LongPath {
        directory: String,
        length: usize,
        limit: usize,
    },
    #[error(
        "cannot find free ports on any loopback address in 127.77.0.0/16 (last error: {last}); `ss -ltnp` shows which processes use the ports"
    )]
    NoPorts { last: io::Error },
    #[error("{name} exited before the cluster was ready ({how}); its log ends with:\n{log}")]
    Died {
        name: String,
        how: String,
        log: String,
    },
    #[error("the cluster is not ready after {after} s: {missing}\n{log}")]
    Late {
        after: u64,
        missing: String,
        log: String,
    },
    #[error("cannot stop the demo's processes (PIDs {0}); kill them manually")]
    Unkillable(String),
    #[error("interrupted before the cluster was ready; all demo processes were stopped")]
    Interrupted,
    #[error("the demo has no node {name:?}; its nodes are {known}")]
    NoNode { name: String, known: String },
    #[error(
        "a demo with Docker Engines needs root, because its nodes run in namespaces; repeat the command with sudo: `sudo {0}`. `swarmer demo` without --docker needs no root"
    )]
    NotRoot(String),
    #[error(
        "the demo needs these programs, which are not installed: {programs}. On Debian and Ubuntu, run `sudo apt-get install {packages}`"
    )]
    MissingPrograms { programs: String, packages: String },
    #[error("the directory {0} is not empty; empty it, or choose another with --dir")]
    NotEmpty(PathBuf),
    #[error(
        "cannot mount the nodes' disks from {0}, because its path may only contain letters, digits and the characters /._-; choose another directory with --dir"
    )]
    UnusualPath(PathBuf),
    #[error(
        "cannot find a subnet for the demo, because this machine has routes for 192.168.0.0/16, 10.77.0.0/16, 172.29.0.0/16 and 198.19.0.0/16; disconnect the VPN that has added them"
    )]
    NoSubnet,
    #[error(
        "cannot set up the namespaces of {name}. In a container, the demo needs all privileges; `swarmer demo` without --docker needs none. The log ends with:\n{log}"
    )]
    Namespaces { name: String, log: String },
    #[error(
        "the demo's network is gone, as after a reboot; run `swarmer demo stop`, and start a new demo"
    )]
    NoNetwork,
    #[error("cannot {purpose}: {output}")]
    Command { purpose: String, output: String },
    #[error(transparent)]
    Pki(#[from] PkiError),
}

impl DemoError {
    /// The error for a start in a directory that has a demo. `is_named` is true if `--dir` has named the directory.
    pub(super) fn taken(directory: &Path, is_named: bool, needs_root: bool) -> Self {
        let directory = directory.display().to_string();
        let sudo = if needs_root { "sudo " } else { "" };
        let stop = if is_named {
            format!(
                "{sudo}swarmer demo stop --dir {}",
                programs::quoted(&directory)
            )
        } else {
            format!("{sudo}swarmer demo stop")
        };
        Self::Taken { directory, stop }
    }

    pub(super) fn no_node<'n>(name: &str, known: impl Iterator<Item = &'n String>) -> Self {
        Self::NoNode {
            name: name.to_owned(),
            known: Vec::from_iter(known.map(String::as_str)).join(", "),
        }
    }

    pub(super) fn io(act: &'static str, what: impl ToString, cause: io::Error) -> Self {
        Self::Io {
            act,
            what: what.to_string(),
            cause,
        }
    }
}
