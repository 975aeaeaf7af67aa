//! Cuts the hosts of a rehearsed restore off from the original cluster's nodes (safety.md, E4).

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use swarmer_plan::network::firewall::REHEARSAL_TABLE;
use swarmer_plan::restore::rehearsal;
use swarmer_runtime::disk::{self, DiskError};

use super::nft::{Nft, NftError};

/// Docker's unit loads these rules after a reboot, before the engine starts.
pub const FILE: &str = "rehearsal.nft";

#[derive(Debug, thiserror::Error)]
pub enum IsolationError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Nft(#[from] NftError),
}

pub(crate) async fn isolate(
    data_dir: &Path,
    original: &BTreeSet<IpAddr>,
) -> Result<(), IsolationError> {
    let path = data_dir.join(FILE);
    let rules = rehearsal::rules(original);
    if disk::read(&path)?.as_deref() != Some(rules.as_bytes()) {
        disk::replace(&path, rules.as_bytes(), 0o600)?;
    } else if Nft::default().list(REHEARSAL_TABLE).await.is_ok() {
        return Ok(());
    }
    load_saved(data_dir).await
}

/// Whether a rehearsal has begun on this host.
pub(crate) fn is_saved(data_dir: &Path) -> bool {
    data_dir.join(FILE).exists()
}

pub async fn load_saved(data_dir: &Path) -> Result<(), IsolationError> {
    if let Some(rules) = disk::read(&data_dir.join(FILE))? {
        Nft::default()
            .load(REHEARSAL_TABLE, &String::from_utf8_lossy(&rules))
            .await?;
    }
    Ok(())
}
