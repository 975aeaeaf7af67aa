//! Temporary folders with the test's process id in the name, so that the next test can remove what a killed
//! one left.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use tempfile::TempDir;

use crate::wait;

/// How long the folders of killed Docker Engines may stay busy.
const BUSY: Duration = Duration::from_secs(20);
/// The owner's process id follows.
const PREFIX: &str = "swarmer-";

/// A folder that is removed when this is dropped, unless `SWARMER_KEEP` is set.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
}

impl Scratch {
    /// Makes a folder, and removes those of dead tests.
    pub fn new(kind: &str) -> Result<Self> {
        let place = std::env::temp_dir();
        for entry in std::fs::read_dir(&place).into_iter().flatten().flatten() {
            if is_abandoned(&entry.file_name().to_string_lossy()) {
                // Another test may be clearing it too.
                let _ = std::fs::remove_dir_all(entry.path());
            }
        }
        let name = format!("{PREFIX}{}-{kind}-", std::process::id());
        let path = TempDir::with_prefix_in(name, place)?.keep();
        Ok(Self { path })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// A name with this test's process id, for [`is_abandoned`].
pub fn name(kind: &str) -> String {
    format!("{PREFIX}{}-{kind}", std::process::id())
}

/// Whether the test process that made this [`name`] is dead.
pub fn is_abandoned(name: &str) -> bool {
    let owner = name
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.split('-').next());
    let owner = owner.and_then(|owner| owner.parse::<u32>().ok());
    owner.is_some_and(|owner| !Path::new("/proc").join(owner.to_string()).exists())
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if std::env::var_os("SWARMER_KEEP").is_some() {
            eprintln!("    kept: {}", self.path.display());
            return;
        }
        // Killed containers end a moment after their engine, and keep folders busy until then.
        let removed =
            wait::until(
                "a test's folder can be removed",
                BUSY,
                || match std::fs::remove_dir_all(&self.path) {
                    Err(error) if self.path.exists() => bail!("{}: {error}", self.path.display()),
                    _ => Ok(()),
                },
            );
        if let Err(error) = removed {
            eprintln!("{error:#}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_dead_tests_are_abandoned() {
        assert!(is_abandoned("swarmer-999999999-lab-x"));
        assert!(!is_abandoned(&name("lab")));
        assert!(!is_abandoned("swarmer-demo-1"));
        assert!(!is_abandoned("something-else"));
    }
}
