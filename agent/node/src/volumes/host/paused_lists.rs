//! Lists the containers that backups have paused, so that the agent's systemd unit can resume them if the agent dies.
//!
//! The lists are in the unit's runtime directory, which a reboot empties. Reading them needs neither the configuration
//! nor Docker, whose start waits for that unit.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use crate::docker::LocalEngine;

/// One file for each paused volume. Its lines are Docker's socket, and then the IDs of the containers.
pub struct PausedLists {
    /// `None` if systemd has not started this process.
    pub(super) directory: Option<PathBuf>,
}

impl PausedLists {
    pub fn from_environment() -> Self {
        let runtime =
            env::var_os("RUNTIME_DIRECTORY").and_then(|all| env::split_paths(&all).next());
        let directory = runtime.map(|runtime| runtime.join("paused"));
        Self { directory }
    }

    pub(super) fn write(&self, volume: &str, socket: &Path, containers: &str) -> io::Result<()> {
        let Some(directory) = &self.directory else {
            return Ok(());
        };
        fs::create_dir_all(directory)?;
        let list = format!("{}\n{containers}", socket.display());
        fs::write(directory.join(volume), list)
    }

    pub(super) fn remove(&self, volume: &str) {
        if let Some(directory) = &self.directory {
            // The unit may have removed the list already.
            let _ = fs::remove_file(directory.join(volume));
        }
    }

    /// Resumes the listed containers. If that fails, the next agent tries again.
    pub async fn resume_all(&self) -> io::Result<()> {
        let directories = self.directory.iter().flat_map(fs::read_dir);
        for entry in directories.flatten() {
            let path = entry?.path();
            let list = fs::read_to_string(&path)?;
            let (socket, containers) = list.split_once('\n').unwrap_or_default();
            let engine = LocalEngine::new(Path::new(socket));
            for container in containers.lines() {
                match engine.set_paused(container, false).await {
                    Ok(()) => tracing::info!(container, "resumed a container after a backup"),
                    Err(error) => tracing::warn!(container, %error, "cannot resume a container"),
                }
            }
            fs::remove_file(path)?;
        }
        Ok(())
    }
}
