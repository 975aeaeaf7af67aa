//! Reads the files with which an image fills a new volume.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::PathBuf;

use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures_util::TryStreamExt as _;
use serde_json::json;
use swarmer_plan::spec::checksum::checksum;
use swarmer_plan::spec::json::string;
use swarmer_runtime::http_client::Request;

use super::error::EngineError;
use super::local::LocalEngine;

/// The files beyond this many bytes are unknown, so they count as data.
const MAX_ARCHIVE: usize = 64 * 1024 * 1024;

/// The size and the checksum of each file's content, or of a link's target, by its path within the directory.
pub(crate) type ImageFiles = BTreeMap<PathBuf, (u64, u64)>;

impl LocalEngine {
    /// Returns `None` if this engine lacks the image. Docker only shows the files of containers, so this creates one
    /// that never starts.
    pub(crate) async fn image_files(
        &self,
        image: &str,
        path: &str,
    ) -> Result<Option<ImageFiles>, EngineError> {
        let container = json!({
            "Image": image,
            "Entrypoint": ["/never-started"],
            "HostConfig": { "NetworkMode": "none" },
        });
        let created = self
            .post("container create", "/containers/create", &container)
            .await;
        let Some(created) = EngineError::optional(created)? else {
            return Ok(None);
        };
        let id = string(&created["Id"]);
        let archive = self.call("container cp", self.timeout, async |docker| {
            let options = DownloadFromContainerOptionsBuilder::new()
                .path(path)
                .build();
            let mut chunks = std::pin::pin!(docker.download_from_container(id, Some(options)));
            let mut archive = Vec::new();
            while archive.len() < MAX_ARCHIVE
                && let Some(chunk) = chunks.try_next().await?
            {
                archive.extend_from_slice(&chunk);
            }
            Ok(archive)
        });
        let archive = EngineError::optional(archive.await);
        self.send(
            "container rm",
            Request::delete(&format!("/containers/{id}?v=true")),
        )
        .await?;
        let archive = archive?.unwrap_or_default();
        Ok(tokio::task::spawn_blocking(move || files(&archive))
            .await
            .ok())
    }
}

/// Reads an archive of one directory, as far as it is complete.
fn files(archive: &[u8]) -> ImageFiles {
    let mut archive = tar::Archive::new(archive);
    let entries = archive
        .entries()
        .into_iter()
        .flatten()
        .map_while(Result::ok);
    let files = entries.filter(|entry| !entry.header().entry_type().is_dir());
    let files = files.map(|mut entry| {
        let path = entry.path()?.components().skip(1).collect();
        let mut content = entry.link_name_bytes().unwrap_or_default().into_owned();
        entry.read_to_end(&mut content)?;
        io::Result::Ok((path, (content.len() as u64, checksum(content))))
    });
    files.map_while(Result::ok).collect()
}
