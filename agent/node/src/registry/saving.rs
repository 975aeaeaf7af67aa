//! Content for this node itself, as a file.

use std::io;
use std::path::PathBuf;

use futures_util::TryStreamExt as _;
use http_body_util::BodyExt as _;
use hyper::header::HeaderMap;
use swarmer_plan::registry::Digest;

use super::blobs::blocking;
use super::front::Serves;
use super::upload::Upload;

impl Serves {
    /// Returns when the file is on the disk and has this digest.
    pub(crate) async fn save(&self, digest: &Digest, path: PathBuf) -> io::Result<()> {
        let headers = HeaderMap::new();
        let answer = match self {
            Self::Images(images) => images.blob(digest, &headers).await,
            Self::Servers(servers) => servers.blob(digest, &headers).await,
        };
        let answer = answer.map_err(|refusal| io::Error::other(refusal.to_string()))?;
        let mut pieces = answer.into_body().into_data_stream();
        let mut file = blocking(move || Upload::open(&path, 0)).await?;
        while let Some(piece) = pieces.try_next().await.map_err(io::Error::other)? {
            file = blocking(move || file.write(&[piece]).map(|()| file)).await?;
        }
        let digest = digest.clone();
        blocking(move || file.sync(&digest)).await
    }
}
