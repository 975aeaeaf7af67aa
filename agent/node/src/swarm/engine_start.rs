//! An engine whose Swarm was recovered elsewhere while it was off must not start with its old state
//! (safety.md, S4).

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde_json::Value;
use swarmer_cluster::store::StoreError;
use swarmer_core::config::decode_lossy;
use swarmer_core::model::Role;
use swarmer_core::state::RecordError;
use swarmer_plan::swarm::{LocalRecord, Records, Start, StoredCertificate, is_newest, may_start};
use swarmer_runtime::disk::{DataDir, DiskError};
use swarmer_runtime::pki::{Validity, organization_of_pem};
use swarmer_runtime::task::clock;

use super::engine_unit::EngineUnit;
use super::{MEMORY, MEMORY_VERSION, SwarmLoop, WorkError, revive};

/// Docker's defaults, for an engine that no agent has seen.
const CONFIG: &str = "/etc/docker/daemon.json";
const ROOT: &str = "/var/lib/docker";
const SWARM_DIR: &str = "swarm";
/// The organizational unit in the certificate of a Swarm manager.
const MANAGER_UNIT: &str = "swarm-manager";
/// The name of an old state, followed by the Unix time at which the engine gave it up.
const OLD: &str = "swarm-outdated-";
const KEEP: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("the Swarm is being recovered, and no manager of the recovered Swarm is known yet")]
    NotYet,
    #[error("this server is suspended after a rollback")]
    RolledBack,
    #[error("cannot rename Docker's outdated Swarm directory")]
    Move(#[source] io::Error),
}

impl EngineUnit {
    /// Returns when the engine may start. An error means that this is not known yet.
    pub async fn starting(&self) -> Result<(), StartError> {
        let record: Option<LocalRecord> = self.disk.read_versioned(MEMORY, MEMORY_VERSION)?;
        let root = root(record.as_ref());
        let Some(cluster) = managed_swarm(&root) else {
            return Ok(());
        };
        if let Err(error) = remove_old(&root, unix_time()) {
            tracing::warn!(%error, "cannot delete an outdated Swarm directory");
        }
        if self.store.rollbacks.own().is_some() {
            return Err(StartError::RolledBack);
        }
        self.store.linearize().await?;
        let records = Records::read(&self.store.state())?;
        let leader_view = revive::leader_view_of(&self.store).await?;
        match may_start(&cluster, self.node, record.as_ref(), &records, &leader_view) {
            Start::AsItIs => Ok(()),
            Start::NotYet => Err(StartError::NotYet),
            Start::Anew => {
                set_aside(&root, unix_time()).map_err(StartError::Move)?;
                tracing::warn!(
                    "this node's Swarm state is outdated after a recovery, a removal or a rollback: the node \
                     joins the Swarm again, and its old state is in {}/{OLD}…",
                    root.display()
                );
                Ok(())
            }
        }
    }
}

impl SwarmLoop {
    /// Opens ports that were shut before the engine started. A manager may need the others before it
    /// answers its agent.
    pub(super) async fn open_for_unreachable_engine(&self) -> Result<(), WorkError> {
        if self.role != Role::Server || !self.firewall.is_shut().await {
            return Ok(());
        }
        self.store.linearize().await?;
        let records = Records::read(&self.store.state())?;
        let record = self.disk.read_versioned(MEMORY, MEMORY_VERSION)?;
        if is_newest(self.node, record.as_ref(), &records) {
            self.firewall.open().await?;
            tracing::info!(
                "unblocked the Swarm's ports in the firewall, because this node's Swarm state is up to date"
            );
        }
        Ok(())
    }
}

/// Makes the engine set its Swarm state aside at its next start, if the other managers have a quorum by then.
pub(crate) fn mark_rolled_back(disk: &DataDir) -> Result<(), DiskError> {
    let Some(mut record) = disk.read_versioned::<LocalRecord>(MEMORY, MEMORY_VERSION)? else {
        return Ok(());
    };
    record.is_rolled_back = true;
    disk.write_versioned(MEMORY, MEMORY_VERSION, &record)
}

/// The id of the Swarm that the engine manages, read from its disk while it is off. `data_dir`: the
/// agent's.
pub fn swarm_on_disk(data_dir: &Path) -> Option<String> {
    let record = fs::read(data_dir.join(MEMORY)).ok();
    let record = record.and_then(|text| serde_json::from_slice::<Value>(&text).ok());
    let record = record.and_then(|mut record| serde_json::from_value(record["body"].take()).ok());
    managed_swarm(&root(record.as_ref()))
}

fn root(record: Option<&LocalRecord>) -> PathBuf {
    let config = decode_lossy(&fs::read(CONFIG).unwrap_or_default());
    let config = serde_json::from_str::<Value>(&config).ok();
    let named = config
        .as_ref()
        .and_then(|config| config["data-root"].as_str());
    root_of(record.map(|record| record.root.as_str()), named)
}

/// `recorded`: where the engine kept its data when its agent saw it last. With `userns-remap` that is a
/// directory below its `data-root`, which `named` is, unless dockerd's command line names it.
fn root_of(recorded: Option<&str>, named: Option<&str>) -> PathBuf {
    let recorded = recorded.filter(|root| !root.is_empty()).map(Path::new);
    let moved = |root: &&Path| named.is_some_and(|named| !root.starts_with(named));
    match recorded.filter(|root| !moved(root)) {
        Some(root) => root.to_owned(),
        None => PathBuf::from(named.unwrap_or(ROOT)),
    }
}

pub(super) fn managed_swarm(root: &Path) -> Option<String> {
    let (cluster, role) = organization_of_pem(&read_certificate(root)?).ok()?;
    (role == MANAGER_UNIT).then_some(cluster)
}

pub(super) fn stored_certificate(root: &Path) -> Option<StoredCertificate> {
    let pem = read_certificate(root)?;
    Some(StoredCertificate {
        cluster: organization_of_pem(&pem).ok()?.0,
        has_expired: Validity::of_pem(&pem).ok()?.not_after < clock::wall(),
    })
}

fn read_certificate(root: &Path) -> Option<String> {
    fs::read_to_string(root.join(SWARM_DIR).join("certificates/swarm-node.crt")).ok()
}
fn unix_time() -> Duration {
    Duration::from_millis(clock::unix_millis().0)
}

/// Moves the engine's Swarm state out of its way.
fn set_aside(root: &Path, now: Duration) -> io::Result<()> {
    let aside = root.join(format!("{OLD}{}", now.as_secs()));
    fs::rename(root.join(SWARM_DIR), aside)
}

fn remove_old(root: &Path, now: Duration) -> io::Result<()> {
    for entry in fs::read_dir(root)?.flatten() {
        let name = entry.file_name();
        let time = name.to_str().and_then(|name| name.strip_prefix(OLD));
        let time = time.and_then(|time| time.parse().ok());
        if time.is_some_and(|time| Duration::from_secs(time) + KEEP < now) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_state_is_kept_for_a_week() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let day = Duration::from_secs(24 * 3600);
        let entries = || {
            let entries = fs::read_dir(root).unwrap().flatten();
            let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
            names.sort();
            names
        };
        fs::create_dir_all(root.join("swarm/raft")).unwrap();
        fs::create_dir(root.join("containers")).unwrap();
        set_aside(root, day).unwrap();
        assert!(root.join("swarm-outdated-86400/raft").exists());
        remove_old(root, day * 7).unwrap();
        assert_eq!(entries(), ["containers", "swarm-outdated-86400"]);
        remove_old(root, day * 9).unwrap();
        assert_eq!(entries(), ["containers"]);
    }

    #[test]
    fn the_engine_s_folder_is_where_its_agent_saw_it_unless_it_has_moved() {
        for (recorded, named, root) in [
            (None, None, "/var/lib/docker"),
            (Some(""), Some("/data"), "/data"),
            (
                Some("/data/231072.231072"),
                Some("/data"),
                "/data/231072.231072",
            ),
            (Some("/var/lib/docker/9.9"), None, "/var/lib/docker/9.9"),
            (Some("/var/lib/docker"), Some("/data"), "/data"),
        ] {
            assert_eq!(
                root_of(recorded, named),
                Path::new(root),
                "{recorded:?}, {named:?}"
            );
        }
    }

    #[test]
    fn only_a_manager_s_swarm_counts() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("swarm/certificates");
        assert_eq!(managed_swarm(root.path()), None);
        fs::create_dir_all(&directory).unwrap();
        for (role, found) in [
            ("swarm-manager", Some("S".to_owned())),
            ("swarm-worker", None),
        ] {
            let mut subject = rcgen::CertificateParams::default();
            let name = &mut subject.distinguished_name;
            name.push(rcgen::DnType::OrganizationName, "S");
            name.push(rcgen::DnType::OrganizationalUnitName, role);
            name.push(rcgen::DnType::CommonName, "node");
            let key = rcgen::KeyPair::generate().unwrap();
            let certificate = subject.self_signed(&key).unwrap().pem();
            fs::write(directory.join("swarm-node.crt"), certificate).unwrap();
            assert_eq!(managed_swarm(root.path()), found, "{role}");
        }
    }
}
