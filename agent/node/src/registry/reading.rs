//! Content for clients: from this server's disk, or from another server. If that one dies in the middle,
//! the next one goes on from the same byte: content that has a digest is the same everywhere.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, HeaderMap, RANGE};
use hyper::{Response, StatusCode};
use swarmer_plan::registry::Digest;
use swarmer_runtime::task::BoxError;

use super::answer::{Answer, Body, Refusal, head};
use super::blobs::{Purpose, blocking};
use super::images::Images;
use super::peers::{Peer, Peers};

/// Read from the disk at once. With the settings of `swarmer.service`, a buffer of 512 kB would get new pages each time.
const PIECE: u64 = 256 * 1024;
/// After so long without a byte another server is asked for the rest.
const STALLED: Duration = Duration::from_millis(500);
/// A server that was unreachable for so long is not asked again.
const GIVEN_UP: Duration = Duration::from_secs(30);

/// The part that a client asks for.
pub(super) enum Part {
    Whole,
    Range(u64, u64),
    Absent,
}

pub(super) fn part(headers: &HeaderMap, length: u64) -> Part {
    let range = headers.get(RANGE).and_then(|range| range.to_str().ok());
    let range = range.and_then(|range| range.strip_prefix("bytes="));
    let Some((from, to)) = range.and_then(|range| range.split_once('-')) else {
        return Part::Whole;
    };
    let (from, to) = match (from.parse::<u64>(), to.parse::<u64>()) {
        (Ok(from), Ok(last)) => (from, length.min(last.saturating_add(1))),
        (Ok(from), Err(_)) => (from, length),
        (Err(_), Ok(last)) => (length.saturating_sub(last), length),
        _ => return Part::Whole,
    };
    if from < to {
        Part::Range(from, to)
    } else {
        Part::Absent
    }
}

/// The answer with the part that was asked for; `body` gets its first byte and the one after its last.
fn answer(headers: &HeaderMap, length: u64, body: impl FnOnce(u64, u64) -> Body) -> Answer {
    let (status, from, to) = match part(headers, length) {
        Part::Whole => (StatusCode::OK, 0, length),
        Part::Range(from, to) => (StatusCode::PARTIAL_CONTENT, from, to),
        Part::Absent => {
            let range = [(CONTENT_RANGE, &*format!("bytes */{length}"))];
            return head(StatusCode::RANGE_NOT_SATISFIABLE, &range);
        }
    };
    let mut answer = Response::builder()
        .status(status)
        .header(CONTENT_LENGTH, to - from);
    if status == StatusCode::PARTIAL_CONTENT {
        answer = answer.header(CONTENT_RANGE, format!("bytes {from}-{}/{length}", to - 1));
    }
    Ok(answer.body(body(from, to))?)
}

/// A file on this server's disk.
fn file(file: File, length: u64, headers: &HeaderMap) -> Answer {
    answer(headers, length, |from, to| {
        let pieces = stream::try_unfold((Arc::new(file), from), move |(file, from)| async move {
            if from >= to {
                return Ok(None);
            }
            let most = PIECE.min(to - from);
            let reader = Arc::clone(&file);
            let piece = blocking(move || piece(&reader, from, most)).await?;
            let next = from + piece.len() as u64;
            Ok::<_, BoxError>(Some((Frame::data(piece), (file, next))))
        });
        StreamBody::new(pieces).boxed_unsync()
    })
}

fn piece(file: &File, from: u64, most: u64) -> io::Result<Bytes> {
    let mut buffer = vec![0; usize::try_from(most).unwrap_or(usize::MAX)];
    let read = file.read_at(&mut buffer, from)?;
    if read == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    buffer.truncate(read);
    Ok(buffer.into())
}

fn unreachable_holder(digest: &Digest) -> Refusal {
    Refusal::unavailable(format!(
        "a server that may have blob {digest} is unreachable"
    ))
}

impl Images {
    pub(super) fn local_blob(&self, digest: &Digest, headers: &HeaderMap) -> Answer {
        let found = self.blobs.get(digest);
        let (found, length) = found.ok_or_else(|| Refusal::no_blob(digest))?;
        file(found, length, headers)
    }

    /// Content from wherever it is. It counts as unknown only if no place that may have it has failed.
    pub(super) async fn blob(&self, digest: &Digest, headers: &HeaderMap) -> Answer {
        if let Some((found, length)) = self.blobs.get(digest) {
            return file(found, length, headers);
        }
        let mut failure = None;
        if self.in_bucket(digest).is_some() {
            match self.fetch(digest, Purpose::Request).await {
                Ok(()) => return self.local_blob(digest, headers),
                Err(error) => failure = Some(Refusal::from(error)),
            }
        }
        let refusal = match self.peers.blob(digest, headers).await {
            Ok(answer) => return Ok(answer),
            Err(refusal) => failure
                .filter(|failure| !failure.is_about_image())
                .unwrap_or(refusal),
        };
        let is_needed = || self.index.needed().contains(digest);
        if is_needed() {
            // Either a client deleted the blob just when a push referred to it, or this server's state is outdated.
            self.index.refresh().await;
            if !is_needed() {
                return Err(refusal);
            }
            if self.blobs.reveal(digest, Purpose::Request) {
                return self.local_blob(digest, headers);
            }
            if refusal.is_not_found() && self.lost([digest.clone()]).await.is_none() {
                return Err(unreachable_holder(digest));
            }
        }
        Err(refusal)
    }

    /// Small content, such as a manifest.
    pub(super) async fn read(&self, digest: &Digest) -> Result<Bytes, Refusal> {
        if let Some(bytes) = self.blobs.read(digest) {
            return Ok(bytes);
        }
        let answer = self.blob(digest, &HeaderMap::new()).await?;
        let content = answer.into_body().collect().await;
        Ok(content.map_err(Refusal::unavailable)?.to_bytes())
    }
}

impl Peers {
    /// Content from the servers' disks. Docker gives up a pull if it hears that there is no such content,
    /// and asks again if a server that may have it is unreachable.
    pub(super) async fn blob(&self, digest: &Digest, headers: &HeaderMap) -> Answer {
        let found = match self.who_has(digest, self.others()).await {
            Err(0) => return Err(Refusal::no_blob(digest)),
            // One that was slow for a moment stays lapsed for as long as there is no leader.
            Err(_) => self.who_has(digest, self.lapsed()).await,
            found => found,
        };
        let (first, length) = found.map_err(|_| unreachable_holder(digest))?;
        let mut servers = self.others();
        servers.retain(|other| other.id != first.id);
        servers.push(first);
        answer(headers, length, |from, to| {
            let reader = Reader {
                peers: self.clone(),
                digest: digest.clone(),
                servers,
                from,
                to,
                open: None,
                patience: STALLED,
            };
            StreamBody::new(stream::try_unfold(reader, Reader::next)).boxed_unsync()
        })
    }

    /// The first of these servers that has the content, with its length; else how many did not answer.
    async fn who_has(&self, digest: &Digest, servers: Vec<Peer>) -> Result<(Peer, u64), usize> {
        let mut unreachable = servers.len();
        let answers = self.have(servers, std::slice::from_ref(digest));
        tokio::pin!(answers);
        while let Some((server, has)) = answers.next().await {
            if let Some(length) = has.get(digest) {
                return Ok((server, *length));
            }
            unreachable = unreachable.saturating_sub(1);
        }
        Err(unreachable)
    }
}

/// Reads from the servers, one at a time.
struct Reader {
    peers: Peers,
    digest: Digest,
    /// The next one last.
    servers: Vec<Peer>,
    from: u64,
    to: u64,
    open: Option<(Peer, Incoming)>,
    patience: Duration,
}

impl Reader {
    async fn next(mut self) -> Result<Option<(Frame<Bytes>, Self)>, BoxError> {
        while self.from < self.to {
            let Some((peer, mut body)) = self.open.take() else {
                let peer = self
                    .servers
                    .pop()
                    .ok_or("no server can send the rest of the blob")?;
                let read = self.peers.read(&peer, &self.digest, self.from, self.to);
                match tokio::time::timeout(self.patience, read).await {
                    Ok(Ok(answer)) => self.open = Some((peer, answer.into_body())),
                    Ok(Err(_)) => {}
                    Err(_) => self.ask_later(peer),
                }
                continue;
            };
            match tokio::time::timeout(self.patience, body.frame()).await {
                Ok(Some(Ok(frame))) => {
                    self.open = Some((peer, body));
                    if let Ok(piece) = frame.into_data() {
                        self.from += piece.len() as u64;
                        return Ok(Some((Frame::data(piece), self)));
                    }
                }
                Ok(Some(Err(_)) | None) => {}
                Err(_) => self.ask_later(peer),
            }
        }
        Ok(None)
    }

    /// The server is unreachable: it may be dead, or its disk slow. The others come first now, and each gets
    /// more time the next time.
    fn ask_later(&mut self, peer: Peer) {
        if self.patience < GIVEN_UP {
            self.servers.insert(0, peer);
        }
        self.patience *= 2;
    }
}

#[cfg(test)]
mod tests {
    use swarmer_cluster::store::test_leader::{Cluster, member};
    use swarmer_core::model::Role;
    use swarmer_plan::registry::Algorithm;
    use swarmer_runtime::pki::tls;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_image_s_content_is_unknown_only_if_every_server_says_so() {
        let [needed, other] = [1, 2].map(|byte| Digest::new(Algorithm::Sha256, &[byte; 32]));
        let record = r#"{"media_type":"m","size":1,"content":1,"pushed":5}"#;
        let record = serde_json::from_str(record).unwrap();
        // The registry of a second server is not running.
        for (servers, code) in [(1, "BLOB_UNKNOWN"), (2, "UNAVAILABLE")] {
            let members: Vec<_> = (1..=servers).map(|id| member(id, Role::Server)).collect();
            let me = members[0].id;
            let peers = Peers::new(
                me,
                Cluster::of(members).store(),
                tls::any_server_config(),
                1,
            );
            let directory = tempfile::tempdir().unwrap();
            let images = Images::open(directory.path(), peers, None).unwrap();
            images
                .index
                .put("app", &needed, &record, Vec::new())
                .await
                .unwrap();

            let refusal = images.read(&needed).await.unwrap_err();
            assert!(refusal.to_string().starts_with(code), "{refusal}");
            assert!(images.read(&other).await.unwrap_err().is_not_found());
        }
    }
}
