//! Which Docker Engine a machine has: programs are laid over its `/usr`, so that nothing is installed on this host.

use std::path::PathBuf;

use crate::binary;
use crate::needs::Need;

/// Mixed versions need the image's engine, which `tests/setup.sh` fetches.
pub const IMAGE_ENGINE: Need = Need::Target("engine-26");
/// `tests/setup.sh soak` fetches the newest engine.
pub const NEWEST_ENGINE: Need = Need::Target("engine-29");

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Docker {
    /// The engine of the image, version 26.1 from Debian 13. If it was not fetched, the host's engine is used.
    #[default]
    Image,
    /// The engine of this host, which is version 20.10 on Debian 12.
    Host,
    /// Version 29, which uses the containerd image store by default.
    Newest,
}

impl Docker {
    /// The directory with the engine's programs and their C library. The host's engine needs none.
    ///
    /// `SWARMER_ENGINE=host` or `SWARMER_ENGINE=29` gives that engine to all machines that do not ask for the host's.
    pub(crate) fn programs(self) -> Option<PathBuf> {
        let target = binary::target_directory().ok()?;
        let chosen = std::env::var("SWARMER_ENGINE").unwrap_or_default();
        match (chosen.as_str(), self) {
            ("host", _) | (_, Self::Host) => None,
            ("", Self::Image) => Some(target.join("engine-26/usr")).filter(|usr| usr.is_dir()),
            ("", Self::Newest) => Some(target.join("engine-29/usr")),
            // If this engine is missing, the mount fails. A test must not pass with another engine instead.
            (version, _) => Some(target.join(format!("engine-{version}/usr"))),
        }
    }
}
