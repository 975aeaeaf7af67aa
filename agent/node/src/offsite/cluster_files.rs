//! Writes and validates the files of a cluster snapshot. All functions block.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serializer as _;
use serde_json::json;
use swarmer_api::credentials::ServerSecrets;
use swarmer_cluster::VERSION;
use swarmer_cluster::membership::new_cluster::CA_KEY;
use swarmer_cluster::raft::snapshot;
use swarmer_cluster::raft::types::SnapshotMeta;
use swarmer_core::config::SiteSettings;
use swarmer_core::state::State;
use swarmer_plan::offsite::{FileSum, Manifest};
use swarmer_runtime::disk;
use swarmer_runtime::pki::{self, Ca, DataKey};
use swarmer_runtime::site::parse_without_files;
use swarmer_runtime::task::Chain;

use crate::swarm::copies::{DEPLOY_FILES, SWARM_FILES};
use crate::volumes::error::{Result, refused};

/// The only directory of a cluster snapshot.
pub(super) const DIRECTORY: &str = "cluster";
pub(super) const MANIFEST: &str = "manifest.json";
const STATE: &str = "state.bin";
const SECRETS: &str = "secrets.json";
const SITE: &str = "site.yaml";

/// A downloaded and validated cluster snapshot.
pub struct Contents {
    pub manifest: Manifest,
    pub state: State,
    pub secrets: ServerSecrets,
    /// The settings of the server that made the backup.
    pub site: SiteSettings,
    /// It has `swarm-copies` and `deploys` in the format of the data directory.
    pub directory: PathBuf,
}

impl Contents {
    /// The size of the encoded state.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.manifest.files.get(STATE).map_or(0, |file| file.bytes)
    }
}

/// The files of a cluster snapshot, by their paths. Those below `readable` are for people who only have restic.
#[derive(Default)]
pub(super) struct Files(BTreeMap<String, Vec<u8>>);

fn sum(bytes: &[u8]) -> FileSum {
    FileSum {
        sha256: hex::encode(digest(&SHA256, bytes)),
        bytes: bytes.len() as u64,
    }
}

impl Files {
    pub(super) fn add_swarm(&mut self, key: &DataKey, digest: &str, sealed: Vec<u8>) -> Result {
        let plain = pki::open(key, SWARM_FILES.context, &sealed)?;
        self.0.insert("readable/swarm.tar.gz".to_owned(), plain);
        self.0
            .insert(format!("{}/{digest}", SWARM_FILES.directory), sealed);
        Ok(())
    }

    pub(super) fn add_deploy(&mut self, key: &DataKey, digest: &str, sealed: Vec<u8>) -> Result {
        let plain = pki::open(key, DEPLOY_FILES.context, &sealed)?;
        self.0
            .insert(format!("readable/deploys/{digest}.json.gz"), plain);
        self.0
            .insert(format!("{}/{digest}", DEPLOY_FILES.directory), sealed);
        Ok(())
    }

    pub(super) fn add_site(&mut self, site: &SiteSettings) {
        if !site.is_empty() {
            self.0.insert(SITE.to_owned(), site.to_yaml().into_bytes());
        }
    }

    pub(super) fn add_state(&mut self, state: &State, secrets: &ServerSecrets) -> Result {
        let encoded = snapshot::encode(&SnapshotMeta::default(), state).map_err(refused)?;
        self.0.insert(STATE.to_owned(), encoded);
        self.0
            .insert(SECRETS.to_owned(), serde_json::to_vec(secrets)?);
        // `swarmer kv import` reads this format.
        let keys = state.kv().range("").map(|entry| {
            json!({ "key": entry.key, "flags": entry.flags, "value": STANDARD.encode(&entry.value) })
        });
        let mut text = Vec::new();
        serde_json::Serializer::pretty(&mut text).collect_seq(keys)?;
        self.0.insert("readable/kv.json".to_owned(), text);
        Ok(())
    }

    /// Writes the files and their manifest. Returns the manifest with the checksums.
    pub(super) fn write(self, directory: &Path, mut manifest: Manifest) -> Result<Manifest> {
        for (name, bytes) in self.0 {
            let path = directory.join(&name);
            disk::make_directory(path.parent().unwrap_or(directory))?;
            disk::replace(&path, &bytes, 0o600)?;
            manifest.files.insert(name, sum(&bytes));
        }
        let text = serde_json::to_vec_pretty(&manifest)?;
        disk::replace(&directory.join(MANIFEST), &text, 0o600)?;
        Ok(manifest)
    }
}

fn read_checked(directory: &Path, manifest: &Manifest, name: &str) -> Result<Vec<u8>> {
    let mut parts = Path::new(name).components();
    let is_plain = parts.all(|part| matches!(part, Component::Normal(_)));
    let expected = manifest.files.get(name).filter(|_| is_plain);
    let expected = expected.ok_or_else(|| refused(format!("the manifest does not list {name}")))?;
    let bytes = fs::read(directory.join(name))
        .map_err(|error| refused(format!("cannot read {name}: {error}")))?;
    if sum(&bytes) == *expected {
        Ok(bytes)
    } else {
        Err(refused(format!("the checksum of {name} does not match")))
    }
}

fn decrypt_all(directory: PathBuf, manifest: Manifest) -> Result<Contents> {
    let read = |name: &str| read_checked(&directory, &manifest, name);
    let secrets: ServerSecrets = serde_json::from_slice(&read(SECRETS)?)
        .map_err(|error| refused(format!("cannot parse {SECRETS}: {error}")))?;
    let (_, state) = snapshot::decode(&read(STATE)?, STATE).map_err(refused)?;
    if state.cluster().map(|cluster| cluster.cluster) != Some(manifest.cluster) {
        return Err(refused(format!("{STATE} belongs to another cluster")));
    }
    let key = DataKey::from_bytes(secrets.data_key);
    let ca = &secrets.authority;
    Ca::from_parts(&ca.cert_pem, &pki::open(&key, CA_KEY, &ca.sealed_key)?)?;
    let swarm = manifest.swarm.iter();
    let swarm = swarm.map(|digest| format!("{}/{digest}", SWARM_FILES.directory));
    for name in manifest.files.keys().cloned().chain(swarm) {
        let bytes = read(&name)?;
        let mut kinds = [SWARM_FILES, DEPLOY_FILES].into_iter();
        if let Some(kind) = kinds.find(|kind| Path::new(&name).starts_with(kind.directory)) {
            pki::open(&key, kind.context, &bytes)
                .map_err(|error| refused(format!("cannot decrypt {name}: {error}")))?;
        }
    }
    let site = if manifest.files.contains_key(SITE) {
        parse_without_files(&String::from_utf8_lossy(&read(SITE)?)).map_err(refused)?
    } else {
        SiteSettings::default()
    };
    Ok(Contents {
        manifest,
        state,
        secrets,
        site,
        directory,
    })
}

/// Checks all checksums, decodes the state, and decrypts the CA, the Swarm snapshot and the deploys.
pub(super) fn validate(directory: PathBuf) -> Result<Contents> {
    let damaged = |why: String| refused(format!("the backup is damaged or was altered: {why}"));
    let text = fs::read(directory.join(MANIFEST));
    let text = text.map_err(|error| damaged(format!("cannot read {MANIFEST}: {error}")))?;
    let manifest: Manifest = serde_json::from_slice(&text)
        .map_err(|error| damaged(format!("cannot parse {MANIFEST}: {error}")))?;
    if manifest.is_newer_than(VERSION) {
        return Err(refused(format!(
            "the backup was made by Swarmer {0}, and this is version {VERSION}: install version {0} or later",
            manifest.version
        )));
    }
    decrypt_all(directory, manifest).map_err(|error| damaged(Chain(&error).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(version: &str, change: impl Fn(&Path)) -> String {
        let directory = tempfile::tempdir().unwrap();
        let manifest = Manifest {
            version: version.to_owned(),
            ..Manifest::default()
        };
        let files = Files([(SECRETS.to_owned(), b"{}".to_vec())].into());
        files.write(directory.path(), manifest).unwrap();
        change(directory.path());
        let error = validate(directory.path().to_owned()).err().unwrap();
        error.to_string()
    }

    #[test]
    fn a_newer_altered_or_incomplete_backup_is_refused_with_the_cause() {
        let altered = refusal(VERSION, |root| fs::write(root.join(SECRETS), "[]").unwrap());
        assert!(altered.ends_with("the checksum of secrets.json does not match"));
        let missing = refusal(VERSION, |root| fs::remove_file(root.join(SECRETS)).unwrap());
        assert!(missing.contains("cannot read secrets.json"));
        assert!(refusal("99.0.0", |_| {}).contains("made by Swarmer 99.0.0"));
    }
}
