//! Streams tar archives to and from a container, through Docker's API.

use std::fs::File;
use std::io::{self, ErrorKind, PipeReader, PipeWriter};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use swarmer_plan::spec::Spec;
use swarmer_runtime::http_client::{Request, escape};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::{JoinHandle, spawn_blocking};

use super::archive::{self, Stamps};
use super::attach::lose_contact;
use super::services::Container;
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::clean;

const CHUNK: usize = 64 * 1024;
/// The bit for a directory in Go's file modes.
const DIRECTORY: u32 = 1 << 31;

/// What Docker reports about a path in a container.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stat {
    mode: u32,
    /// For a link: the absolute path at which it ends.
    #[serde(default)]
    link_target: String,
}

/// Whether a path in the service's containers is in a volume or a directory of the host.
pub(super) fn is_mounted(spec: &Spec, path: &str) -> bool {
    let path = Path::new("/").join(path);
    spec.mounts()
        .any(|mount| !mount.source().is_empty() && path.starts_with(mount.target()))
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::new(clean(&format!("cannot copy the files: {error}")), "")
}

fn asynchronous(end: impl Into<OwnedFd>) -> tokio::fs::File {
    tokio::fs::File::from_std(File::from(end.into()))
}

async fn result_of<T>(thread: JoinHandle<io::Result<T>>) -> io::Result<T> {
    thread.await.map_err(io::Error::other)?
}

impl Container {
    fn archive(&self, path: &str) -> String {
        self.path(&format!("/archive?path={}", escape(path)))
    }

    async fn stat(&self, path: &str) -> Result<Option<Stat>, Failure> {
        let route = self.archive(path);
        let request = Request::new("HEAD", &route, Bytes::new());
        let response = self.engine.client.stream(request, false).await?;
        // The request that follows reports an error, because the response to HEAD has no text.
        let header = response.headers().get("X-Docker-Container-Path-Stat");
        let json = header.and_then(|header| STANDARD.decode(header.as_bytes()).ok());
        Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
    }

    /// Follows a link. Returns the path, and whether it is a directory, or `None` if it does not exist.
    pub(super) async fn resolve(&self, path: &str) -> Result<(String, Option<bool>), Failure> {
        let (path, stat) = match self.stat(path).await? {
            Some(stat) if !stat.link_target.is_empty() => {
                let target = self.stat(&stat.link_target).await?;
                (stat.link_target, target)
            }
            stat => (path.to_owned(), stat),
        };
        Ok((path, stat.map(|stat| stat.mode & DIRECTORY != 0)))
    }

    /// Unpacks the archive that `write` produces into a directory of the container.
    pub(super) async fn upload<T: Send + 'static>(
        &self,
        directory: &str,
        write: impl FnOnce(PipeWriter) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let (reader, writer) = io::pipe().map_err(failed)?;
        let written = spawn_blocking(move || write(writer));
        let sent = tokio::select! {
            sent = self.put(directory, reader) => sent,
            failure = lose_contact(&self.engine) => Err(failure),
        };
        match (result_of(written).await, sent) {
            (Err(error), _) if error.kind() != ErrorKind::BrokenPipe => Err(failed(error)),
            (_, Err(failure)) => Err(failure),
            (written, Ok(())) => written.map_err(failed),
        }
    }

    async fn put(&self, directory: &str, archive: PipeReader) -> Result<(), Failure> {
        let chunks = stream::try_unfold(asynchronous(archive), async |mut archive| {
            let mut chunk = Vec::with_capacity(CHUNK);
            let count = archive.read_buf(&mut chunk).await?;
            Ok::<_, io::Error>((count > 0).then(|| (Frame::data(Bytes::from(chunk)), archive)))
        });
        let request = hyper::Request::put(self.archive(directory) + "&noOverwriteDirNonDir=true")
            .header(HOST, "docker")
            .header(CONTENT_TYPE, "application/x-tar")
            .body(StreamBody::new(Box::pin(chunks)))
            .map_err(failed)?;
        let engine = &self.engine;
        let connected = http1::handshake(TokioIo::new(engine.client.tunnel().await?)).await;
        let (mut sender, connection) = connected.map_err(|error| engine.broken(error))?;
        let exchange = async {
            let response = sender.send_request(request).await;
            let response = response.map_err(|error| engine.broken(error))?;
            if response.status().is_success() {
                Ok(())
            } else {
                Err(engine.read_refusal(response).await)
            }
        };
        // The exchange reports what has ended the connection.
        let connection = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            result = exchange => result,
            result = connection => result,
        }
    }

    /// Passes the archive of a path in the container to `read`.
    pub(super) async fn download<T: Send + 'static>(
        &self,
        path: &str,
        read: impl FnOnce(PipeReader) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let engine = &self.engine;
        let mut body = engine.stream(Request::get(&self.archive(path))).await?;
        let (reader, writer) = io::pipe().map_err(failed)?;
        let result = spawn_blocking(move || read(reader));
        let mut writer = asynchronous(writer);
        let receive = async move {
            while let Some(frame) = body.frame().await {
                let data = frame.map_err(|error| engine.broken(error))?.into_data();
                // The reader has stopped, and its result says why.
                if writer.write_all(&data.unwrap_or_default()).await.is_err() {
                    break;
                }
            }
            let _ = writer.flush().await;
            Ok(())
        };
        let received = tokio::select! {
            received = receive => received,
            failure = lose_contact(engine) => Err(failure),
        };
        let result = result_of(result).await;
        received.and(result.map_err(failed))
    }

    /// Copies a path of the container to this machine. [`archive::unpack`] describes the other arguments.
    pub(super) async fn copy_out(
        &self,
        path: &str,
        root_for: impl FnOnce(bool) -> io::Result<PathBuf> + Send + 'static,
        unchanged: Stamps,
    ) -> Result<(), Failure> {
        let unpack = move |from| archive::unpack(io::BufReader::new(from), root_for, &unchanged);
        for path in self.download(path, unpack).await? {
            let path = clean(&path.display().to_string());
            output::note(&format!(
                "warning: {path} is left out, because it is a device or a pipe"
            ));
        }
        Ok(())
    }
}
