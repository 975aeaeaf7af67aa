//! The operating system of the machine that runs a command. Nodes always run Linux.

/// Decisions take this as a value, so that tests on Linux cover macOS too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Os {
    Linux,
    Mac,
}

impl Os {
    pub(crate) const CURRENT: Self = if cfg!(target_os = "macos") {
        Self::Mac
    } else {
        Self::Linux
    };
}
