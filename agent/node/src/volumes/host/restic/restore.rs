//! Restores a snapshot into a directory on this server, without filling the disk.

use std::time::Duration;

use serde_json::Value;

use super::process::Weight;
use super::{ENDS_WITHIN, Restic, timeout};
use crate::volumes::copier::remove_all;
use crate::volumes::error::{Result, refused};
use crate::volumes::host::volume_dir::RESTORED;
use crate::volumes::host::{blocking, disk_space};
use swarmer_core::model::size;

const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Restic<'_> {
    pub(super) async fn restore(&self, snapshot: &str) -> Result {
        self.open_only().await?;
        let target = self.directory.path(RESTORED);
        blocking(move || Ok(remove_all(&target)?)).await?;
        let sparse = self.is_at_least((0, 15)).await?;
        let (needed, usable) = (
            self.least_size(snapshot, sparse).await,
            self.usable_space()?,
        );
        if needed > usable {
            return Err(refused(format!(
                "the restore needs at least {} in {}, but only {} can be used there: free some space",
                size(needed),
                self.directory.path("").display(),
                size(usable)
            )));
        }
        let mut words = vec!["restore", "--no-lock", "--target", RESTORED, snapshot];
        words.extend(sparse.then_some("--sparse"));
        let stop = async {
            tokio::select! {
                why = timeout(ENDS_WITHIN) => why,
                why = self.disk_is_full() => why,
            }
        };
        let finished = self.execute(&words, Weight::Container, stop).await?;
        self.stdout("restore", finished).map(drop)
    }

    /// The bytes that the restored files take at least. restic does not know how much of a file is holes, so for a
    /// `sparse` restore this is only the size of the stored data.
    async fn least_size(&self, snapshot: &str, sparse: bool) -> u64 {
        let mode = if sparse { "raw-data" } else { "restore-size" };
        let words = ["stats", "--json", "--no-lock", "--mode", mode, snapshot];
        let finished = self
            .execute(&words, Weight::Container, timeout(ENDS_WITHIN))
            .await;
        // If the snapshot is damaged, the restore itself gives the better reason.
        let stats = finished
            .ok()
            .and_then(|finished| serde_json::from_str::<Value>(&finished.stdout).ok());
        stats
            .and_then(|stats| stats["total_size"].as_u64())
            .unwrap_or(0)
    }

    fn usable_space(&self) -> Result<u64> {
        Ok(disk_space::usable(&self.directory.path(""))?)
    }

    async fn disk_is_full(&self) -> String {
        while !matches!(self.usable_space(), Ok(0)) {
            tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
        }
        let place = self.directory.path("");
        format!(
            "was stopped because the disk of {} is nearly full",
            place.display()
        )
    }
}
