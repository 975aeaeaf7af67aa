//! Errors of the demo.

use std::io;
use std::path::PathBuf;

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
        "there is a demo in {folder} already; stop it with `swarmer demo stop{option}`, or choose another directory with --dir"
    )]
    Taken { folder: String, option: String },
    #[error(
        "there is no demo in {0}; if you started the demo with --dir, pass the same --dir to stop it"
    )]
    None(PathBuf),
    #[error("{0} is not a directory that you own; choose another with --dir")]
    Foreign(PathBuf),
    #[error(
        "the path {folder} is too long for Unix sockets ({length} bytes, the limit is {limit}); choose a shorter one with --dir"
    )]
    LongPath {
        folder: String,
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
    #[error(transparent)]
    Pki(#[from] PkiError),
}

impl DemoError {
    pub(super) fn io(act: &'static str, what: impl ToString, cause: io::Error) -> Self {
        Self::Io {
            act,
            what: what.to_string(),
            cause,
        }
    }
}
