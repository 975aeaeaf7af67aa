//! A volume's directories on this node: Docker's `volumes/NAME/_data`, and `swarmer-volumes/NAME` on the
//! same disk for the rest. No container starts on a volume without its `_data`. All functions block.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use crate::volumes::copier::{Mirror, has_changed_since, remove_all};
use crate::volumes::error::{Result, refused};
use swarmer_core::plan::volumes::Holding;
use swarmer_runtime::disk;
use swarmer_runtime::task::clock;

/// Below `volumes` Docker would take it for a volume.
const SHELVES: &str = "swarmer-volumes";
const MARK: &str = "home";
/// `_data`, while its services are stopped.
const HELD: &str = "held";
const MOVED: &str = "moved-";
const ASIDE: &str = "aside-";
pub(super) const MIRROR: &str = "mirror";
/// What the sender knows of the mirror on another node.
pub(super) const SENT: &str = "sent";
pub(super) const RESTORED: &str = "restored";
/// Ids of the containers that a copy has paused.
pub(super) const PAUSED: &str = "paused";
const KEPT: Duration = Duration::from_hours(7 * 24);

#[derive(Clone)]
pub(super) struct VolumeDir {
    pub(super) volume: String,
    live: PathBuf,
    folder: PathBuf,
}

fn has_content(folder: &Path) -> bool {
    match fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

fn rename(from: &Path, to: &Path) -> Result {
    fs::rename(from, to).map_err(|error| {
        refused(format!(
            "cannot rename {} to {}: {error}",
            from.display(),
            to.display()
        ))
    })?;
    for parent in [to.parent(), from.parent()].into_iter().flatten() {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

impl VolumeDir {
    /// `root`: the engine's data folder.
    pub(super) fn new(root: &Path, volume: &str) -> Self {
        Self {
            volume: volume.to_owned(),
            live: root.join("volumes").join(volume).join("_data"),
            folder: root.join(SHELVES).join(volume),
        }
    }

    pub(super) fn all(root: &Path) -> Vec<Self> {
        let entries = fs::read_dir(root.join(SHELVES))
            .into_iter()
            .flatten()
            .flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        names.map(|name| Self::new(root, &name)).collect()
    }

    pub(super) fn make(&self) -> Result {
        disk::make_folder(&self.folder)?;
        let (own, dockers) = (
            fs::metadata(&self.folder)?,
            self.live.ancestors().find_map(|one| one.metadata().ok()),
        );
        match dockers.is_some_and(|dockers| dockers.dev() != own.dev()) {
            true => Err(refused(format!(
                "{} and {} must be on the same file system",
                self.live.display(),
                self.folder.display()
            ))),
            false => Ok(()),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Where the data is now.
    pub(super) fn data(&self) -> PathBuf {
        let held = self.path(HELD);
        if held.exists() {
            held
        } else {
            self.live.clone()
        }
    }

    /// Tells the folder from one that Docker has made in its place after a `docker volume rm`.
    fn identity(&self) -> io::Result<String> {
        let about = fs::metadata(self.data())?;
        let made = about
            .created()
            .unwrap_or(UNIX_EPOCH)
            .duration_since(UNIX_EPOCH);
        Ok(format!(
            " {} {}",
            about.ino(),
            made.unwrap_or_default().as_nanos()
        ))
    }

    pub(super) fn holding(&self) -> Holding {
        let mark = fs::read_to_string(self.path(MARK)).ok();
        let mark = mark.and_then(|text| text.strip_suffix(&self.identity().ok()?)?.parse().ok());
        Holding {
            has_data: has_content(&self.data()),
            in_use: false,
            mark,
            mirror: Mirror::token(&self.path(MIRROR)).is_some(),
        }
    }

    pub(super) fn adopt(&self, mark: u64) -> Result {
        if !self.data().exists() {
            disk::make_folder(&self.live)?;
            fs::set_permissions(&self.live, fs::Permissions::from_mode(0o755))?;
        }
        let text = format!("{mark}{}", self.identity()?);
        Ok(disk::replace(&self.path(MARK), text.as_bytes(), 0o600)?)
    }

    /// Whether nothing was written to the directory since this node became its owner.
    pub(super) fn is_unwritten(&self) -> Result<bool> {
        let adopted = fs::metadata(self.path(MARK))?;
        Ok(!has_changed_since(&self.data(), &adopted)?)
    }

    pub(super) fn hold(&self) -> Result {
        rename(&self.data(), &self.path(HELD))
    }

    pub(super) fn release(&self) -> Result {
        rename(&self.data(), &self.live)
    }

    /// It is held until it is released. Returns where the data is that was here before.
    pub(super) fn install(&self, mirror: Mirror, mark: u64) -> Result<Option<PathBuf>> {
        let data = mirror.into_data()?;
        let before = self.set_aside(false)?;
        rename(&data, &self.path(HELD))?;
        self.adopt(mark)?;
        Ok(before)
    }

    /// `moved`: it is deleted after a week. Anything else may have writes that are nowhere else, and stays.
    pub(super) fn set_aside(&self, moved: bool) -> Result<Option<PathBuf>> {
        let mut place = None;
        for (folder, moved) in [(self.live.clone(), false), (self.path(HELD), moved)] {
            if has_content(&folder) {
                let kind = if moved { MOVED } else { ASIDE };
                let to = self.path(&format!("{kind}{}", clock::unix_millis()));
                rename(&folder, place.insert(to))?;
            } else if folder.exists() {
                fs::remove_dir(folder)?;
            }
        }
        disk::remove(&self.path(MARK))?;
        Ok(place)
    }

    /// Deletes what a job has left unfinished.
    pub(super) fn clear(&self) -> io::Result<()> {
        if Mirror::token(&self.path(MIRROR)).is_none() {
            Mirror::remove(&self.path(MIRROR))?;
        }
        remove_all(&self.path(RESTORED))
    }

    /// Deletes folders that moved away a week before `now` (Unix milliseconds), and a mirror as old.
    pub(super) fn expire(&self, now: u64) -> io::Result<()> {
        let is_old = |then: Duration| Duration::from_millis(now).saturating_sub(then) > KEPT;
        for entry in fs::read_dir(&self.folder)?.flatten() {
            let name = entry.file_name().into_string().unwrap_or_default();
            let moved = name.strip_prefix(MOVED).and_then(|time| time.parse().ok());
            let changed = entry.metadata()?.modified()?.duration_since(UNIX_EPOCH);
            if moved.map(Duration::from_millis).is_some_and(is_old) {
                remove_all(&entry.path())?;
            } else if name == MIRROR && changed.is_ok_and(is_old) {
                Mirror::remove(&entry.path())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v2_any_write_on_the_new_owner_is_noticed() {
        let writes: [fn(&Path) -> io::Result<()>; 4] = [
            |data| fs::write(data.join("a/rows"), "2"),
            |data| fs::remove_file(data.join("a/rows")),
            |data| fs::write(data.join("new"), ""),
            |data| fs::remove_dir_all(data.join("a")),
        ];
        for write in writes {
            let root = tempfile::tempdir().unwrap();
            let directory = VolumeDir::new(root.path(), "db");
            directory.make().unwrap();
            fs::create_dir_all(directory.data().join("a")).unwrap();
            fs::write(directory.data().join("a/rows"), "1").unwrap();
            directory.adopt(7).unwrap();
            // A task takes longer to start than one tick of the file system's clock.
            std::thread::sleep(Duration::from_millis(20));
            directory.hold().unwrap();
            assert!(directory.is_unwritten().unwrap());
            write(&directory.data()).unwrap();
            assert!(!directory.is_unwritten().unwrap());
        }
    }

    #[test]
    fn v4_only_what_another_node_has_is_deleted_after_a_week() {
        let root = tempfile::tempdir().unwrap();
        let shelf = VolumeDir::new(root.path(), "db");
        shelf.make().unwrap();
        let [moved, diverged] = [true, false].map(|moved| {
            shelf.adopt(7).unwrap();
            fs::write(shelf.data().join("rows"), "1").unwrap();
            shelf.hold().unwrap();
            assert!(!shelf.live.exists());
            assert_eq!(shelf.holding().mark, Some(7));
            let place = shelf.set_aside(moved).unwrap().unwrap();
            assert_eq!(shelf.holding(), Holding::default());
            place.join("rows")
        });
        let after = |days: u64| clock::unix_millis() + days * 86_400_000;
        shelf.expire(after(6)).unwrap();
        assert!(moved.exists());
        shelf.expire(after(8)).unwrap();
        assert!(!moved.exists() && diverged.exists());
    }
}
