//! What `apply` has changed on this host. Each change is recorded before it is made, so that a
//! second run can finish it and `undo` can take it back. Changes to ufw and resolv.conf need no
//! record, because they carry a comment.

use std::fs::File;

use serde::{Deserialize, Serialize};
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::facts::Container;
use swarmer_cli::hosts::protocol::LOCK;
use swarmer_plan::daemon_json::Additions;

use super::{files, report};

pub(super) const PATH: &str = "/etc/swarmer/host-changes.json";
const VERSION: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    version: u32,
    pub(super) daemon_json: Option<DaemonJsonEdit>,
    /// The systemd invocation ID of the engine that was running when daemon.json was changed. The
    /// engine needs a restart while it still has this ID.
    pub(super) outdated_engine: Option<String>,
    /// The containers that were running before Docker's restart, and may not be running yet.
    pub(super) stopped_containers: Vec<Container>,
    /// Whether `apply` created swarmer.yaml.
    pub(super) created_config: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DaemonJsonEdit {
    #[serde(flatten)]
    pub(super) additions: Additions,
    /// The text before the edit, or `None` if there was no file.
    pub(super) original: Option<String>,
}

impl Record {
    pub(super) fn load() -> Result<Self, Failure> {
        files::read(PATH)?.map_or_else(|| Ok(Self::default()), |bytes| Self::parse(&bytes))
    }

    fn parse(bytes: &[u8]) -> Result<Self, Failure> {
        match serde_json::from_slice::<Self>(bytes) {
            Ok(record) if record.version <= VERSION => Ok(record),
            _ => Err(Failure::new(
                format!("{PATH} is damaged, or was written by a newer version of Swarmer"),
                "Use that version, or delete the file. Without it, `swarmer uninstall` does not restore daemon.json.",
            )),
        }
    }

    /// Only root may read the file, because daemon.json can contain a proxy's password.
    pub(super) fn save(&mut self) -> Result<(), Failure> {
        self.version = VERSION;
        let bytes = serde_json::to_vec_pretty(self);
        let bytes = bytes.map_err(|error| Failure::file("write", PATH, error.into()))?;
        files::write(PATH, &bytes, 0o600)
    }
}

/// Waits until no other `apply`, `undo` or `restore` runs.
/// A dry run does not report the wait, because its steps are shown as the plan.
pub(super) fn lock(is_dry_run: bool) -> Result<File, Failure> {
    let failed = |error| Failure::file("lock", LOCK, error);
    let file = File::create(LOCK).map_err(failed)?;
    if file.try_lock().is_err() {
        if !is_dry_run {
            report::step("Wait for another run of Swarmer on this host to finish");
        }
        file.lock().map_err(failed)?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_and_later_versions_are_refused() {
        let text = r#"{"version": 1, "daemon_json": {"server": "10.0.0.1", "original": "{}"},
            "outdated_engine": "5f", "created_config": true,
            "stopped_containers": [{"id": "a1", "name": "db", "is_task": false, "auto_remove": false}]}"#;
        let record = Record::parse(text.as_bytes()).unwrap();
        let edit = record.daemon_json.unwrap();
        assert_eq!(edit.original.unwrap(), "{}");
        assert_eq!(edit.additions.server, "10.0.0.1".parse().ok());
        assert!(!edit.additions.log_limit);
        assert_eq!(record.outdated_engine.unwrap(), "5f");
        assert_eq!(record.stopped_containers[0].name, "db");
        assert!(record.created_config);
        assert!(Record::parse(br#"{"version": 2}"#).is_err());
    }
}
