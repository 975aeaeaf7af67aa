//! Reports the pinned volumes whose directories on this node were replaced by copies.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::report::Report;
use swarmer_copier::size_and_newest_write;
use swarmer_core::model::UnixMillis;
use swarmer_plan::volumes::{COPIED_VOLUMES, CopiedDirectory};
use swarmer_runtime::task::{Chain, Looper, Next, Shutdown, clock};

use super::volume_dir::VolumeDir;
use super::{Host, blocking};
use crate::volumes::error::Result;

const TICK: Duration = Duration::from_secs(5);
/// Reading the copies may take a tenth of the time at most.
const REST_FACTOR: u32 = 10;

pub(crate) async fn report_copies(host: Arc<Host>, report: Arc<Report>, shutdown: Shutdown) {
    let mut has_copies = false;
    let round = async move || {
        let begun = clock::now();
        // A new copy is reported before it is read, which can take minutes.
        let reads_files = has_copies;
        match find_on(&host, reads_files).await {
            Ok(copies) => {
                has_copies = !copies.is_empty();
                report.set(COPIED_VOLUMES, copies);
            }
            Err(error) => tracing::debug!("cannot look for copied volumes: {}", Chain(&error)),
        }
        if has_copies && !reads_files {
            return Ok(Next::After(Duration::ZERO));
        }
        tokio::time::sleep((clock::now() - begun) * REST_FACTOR).await;
        Ok(Next::OnTick)
    };
    Looper::new("copied volumes", TICK, &shutdown)
        .repeat_cancellable(round)
        .await;
}

async fn find_on(host: &Host, reads_files: bool) -> Result<BTreeMap<String, CopiedDirectory>> {
    let root = host.root().await?;
    blocking(move || Ok(find(&root, reads_files))).await
}

/// Without `reads_files`, the copies have no size and no newest write yet.
fn find(root: &Path, reads_files: bool) -> BTreeMap<String, CopiedDirectory> {
    let mut copies = BTreeMap::new();
    for directory in VolumeDir::all(root) {
        let Some(mark) = directory.copied_mark() else {
            continue;
        };
        let mut copy = CopiedDirectory {
            mark,
            backup_counter: directory.backup_counter(mark).unwrap_or(0),
            was_used: directory.quarantined().is_some(),
            ..CopiedDirectory::default()
        };
        if reads_files {
            let (bytes, newest) =
                size_and_newest_write(&directory.data()).unwrap_or_else(|error| {
                    copy.error = Some(error.to_string());
                    (0, None)
                });
            copy.bytes = Some(bytes);
            copy.newest_write =
                newest.map(|seconds| UnixMillis::from_secs(seconds.try_into().unwrap_or(0)));
        }
        copies.insert(directory.volume, copy);
    }
    copies
}
