//! Keeps this node's disks from filling up. The [`Monitor`] reports the disks that are nearly full, and the
//! [`Collector`] deletes the images and the build cache that Swarmer has left in the Docker Engine.
//! [`swarmer_plan::disks`] decides what is deleted.

mod collector;
mod monitor;
mod usage;

use std::path::PathBuf;

pub(crate) use collector::{Collector, answer_image_uses};
pub(crate) use monitor::Monitor;
use tokio::sync::watch;

/// What the two loops know about the engine's disk.
#[derive(Default)]
pub(crate) struct EngineDisk {
    /// This is set once the engine has answered.
    root: parking_lot::Mutex<Option<EngineRoot>>,
    /// Whether the disk with the images is nearly full.
    is_low: watch::Sender<bool>,
}

#[derive(Clone, PartialEq)]
struct EngineRoot {
    data: PathBuf,
    /// It also has the build cache, and the files that containers write.
    images: PathBuf,
}
