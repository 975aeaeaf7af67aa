//! Enough servers have the content before a push is acknowledged.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use swarmer_plan::registry::Digest;
use swarmer_runtime::task::clock;
use tokio::sync::mpsc::{self, Sender};
use uuid::Uuid;

use super::answer::Refusal;
use super::blobs::{Piece, Purpose};
use super::images::Images;
use super::lost_content::DIGESTS_PER_REQUEST;
use super::peers::Peer;

/// Pieces of a body that wait for a disk or another server.
pub(super) const WAITING: usize = 32;
/// The rate of background replication in bytes per second. Raft and the services use the same network and disks.
const REPLICATION_RATE: u64 = 64 * 1024 * 1024;

type Holdings = (Peer, BTreeMap<Digest, u64>);

impl Images {
    /// Makes sure that enough servers have all of this, and keep it for now.
    pub(super) async fn copy(&self, digests: &[Digest]) -> Result<(), Refusal> {
        let wanted = self.peers.copies();
        let here = digests.iter().map(|digest| match self.in_bucket(digest) {
            // Every server can get it from there.
            Some(_) => wanted,
            None => usize::from(self.blobs.want(digest).is_some()),
        });
        let mut copies: Vec<usize> = here.collect();
        let mut servers: Vec<Holdings> = Vec::new();
        let asked = self.peers.have(self.peers.others(), digests);
        tokio::pin!(asked);
        // A server that does not answer delays nobody who has enough without it.
        while copies.iter().any(|copies| *copies < wanted)
            && let Some((peer, has)) = asked.next().await
        {
            for (digest, copies) in digests.iter().zip(&mut copies) {
                *copies += usize::from(has.contains_key(digest));
            }
            servers.push((peer, has));
        }
        for (digest, copies) in digests.iter().zip(copies) {
            if copies < wanted {
                self.copy_one(digest, copies, &servers).await?;
            }
        }
        Ok(())
    }

    /// `copies`: how many there are. `servers`: those that can take one.
    async fn copy_one(
        &self,
        digest: &Digest,
        mut copies: usize,
        servers: &[Holdings],
    ) -> Result<(), Refusal> {
        if copies == 0 {
            return Err(Refusal::no_such("MANIFEST_BLOB_UNKNOWN", digest));
        }
        let wanted = self.peers.copies();
        let mut problem = io::Error::other("no other server answers");
        if !self.blobs.has(digest) {
            match self.fetch(digest, Purpose::Request).await {
                Ok(()) => copies += 1,
                Err(error) => problem = error,
            }
        }
        for (peer, has) in servers {
            if copies < wanted && !has.contains_key(digest) {
                match self.peers.fetch(peer, digest).await {
                    Ok(()) => copies += 1,
                    Err(error) => problem = error,
                }
            }
        }
        if copies >= wanted {
            return Ok(());
        }
        Err(Refusal::denied(format!(
            "only {copies} of {wanted} servers could store the image data: {problem}"
        )))
    }

    /// Gives the other servers the content that this server has, before it leaves (I8). Each blob gets two replicas
    /// there if possible, because another server may be leaving too. Fails if a blob has none.
    pub(crate) async fn hand_over(&self) -> io::Result<()> {
        if !self.index.refresh().await {
            return Err(io::Error::other("the cluster has no leader"));
        }
        let needed = self.index.needed().into_iter();
        let own: Vec<Digest> = needed
            .filter(|digest| self.blobs.has(digest) && self.in_bucket(digest).is_none())
            .collect();
        for part in own.chunks(DIGESTS_PER_REQUEST) {
            self.hand_over_part(part).await?;
        }
        Ok(())
    }

    async fn hand_over_part(&self, own: &[Digest]) -> io::Result<()> {
        let mut servers: Vec<Holdings> = self.peers.have(self.peers.others(), own).collect().await;
        let replicas = |servers: &[Holdings], digest| {
            servers
                .iter()
                .filter(|(_, has)| has.contains_key(digest))
                .count()
        };
        let mut problem = io::Error::other("no other server's registry answers");
        for wanted in [1, 2] {
            for digest in own {
                let mut count = replicas(&servers, digest);
                for (peer, has) in &mut servers {
                    if count >= wanted || has.contains_key(digest) {
                        continue;
                    }
                    match self.peers.fetch(peer, digest).await {
                        Ok(()) => {
                            has.insert(digest.clone(), 0);
                            count += 1;
                        }
                        Err(error) => problem = error,
                    }
                }
                if count == 0 {
                    return Err(problem);
                }
            }
        }
        Ok(())
    }

    /// How large these are, as far as another server has them.
    pub(super) async fn lengths(&self, digests: &[Digest]) -> BTreeMap<Digest, u64> {
        let servers = self.peers.have(self.peers.others(), digests);
        let held = servers.map(|(_, has)| has).collect::<Vec<_>>().await;
        held.into_iter().flatten().collect()
    }

    /// Gets a copy from another server or from the bucket.
    pub(super) async fn fetch(&self, digest: &Digest, purpose: Purpose) -> io::Result<()> {
        let mut problem = io::Error::new(io::ErrorKind::NotFound, "no other server has this blob");
        let servers = self
            .peers
            .have(self.peers.others(), std::slice::from_ref(digest));
        tokio::pin!(servers);
        while let Some((peer, has)) = servers.next().await {
            let Some(length) = has.get(digest) else {
                continue;
            };
            let stored = match self.peers.read(&peer, digest, 0, *length).await {
                Ok(answer) => {
                    self.store_all(digest, pieces(answer.into_body()), purpose)
                        .await
                }
                Err(error) => Err(error),
            };
            match stored {
                Ok(()) => return Ok(()),
                Err(error) => problem = error,
            }
        }
        match &self.bucket {
            Some(bucket) if bucket.has(digest) => {
                let found = bucket.get(digest).await?.map_err(io::Error::from);
                self.store_all(digest, found, purpose).await
            }
            _ => Err(problem),
        }
    }

    pub(super) async fn store_all(
        &self,
        digest: &Digest,
        body: impl Stream<Item = Piece> + Unpin,
        purpose: Purpose,
    ) -> io::Result<()> {
        let rate = match purpose {
            Purpose::Request => u64::MAX,
            Purpose::Replication => REPLICATION_RATE,
        };
        let id = Uuid::new_v4();
        let (sender, pieces) = mpsc::channel(WAITING);
        let sending = send(body, vec![sender], rate);
        let (sent, stored) = tokio::join!(sending, self.blobs.append(id, 0, pieces));
        let done = match sent.and(stored) {
            Ok(_) => self.blobs.finish(id, digest, purpose).await,
            Err(error) => Err(error),
        };
        if done.is_err() {
            // What is left of it is deleted later in any case.
            let _ = self.blobs.cancel(id);
        }
        done
    }
}

pub(super) fn pieces(body: Incoming) -> impl Stream<Item = Piece> + Unpin {
    body.into_data_stream().map_err(io::Error::other)
}

/// Passes a body to all takers while it comes, at the pace of the slowest, and at most `rate` bytes a
/// second. A taker that fails is left out; if the body breaks off, all hear of it: they must not take a
/// part for the whole.
pub(super) async fn send(
    mut body: impl Stream<Item = Piece> + Unpin,
    mut takers: Vec<Sender<Piece>>,
    rate: u64,
) -> io::Result<()> {
    let begun = clock::now();
    let mut sent = 0;
    while let Some(piece) = body.next().await {
        let piece = match piece {
            Ok(piece) => piece,
            Err(error) => {
                for taker in &takers {
                    let why = io::Error::new(io::ErrorKind::ConnectionAborted, error.to_string());
                    let _ = taker.send(Err(why)).await;
                }
                return Err(error);
            }
        };
        sent += piece.len() as u64;
        let mut going_on = Vec::with_capacity(takers.len());
        for taker in takers {
            if taker.send(Ok(piece.clone())).await.is_ok() {
                going_on.push(taker);
            }
        }
        takers = going_on;
        if takers.is_empty() {
            break;
        }
        let due = Duration::from_millis(sent.saturating_mul(1000) / rate.max(1));
        let early = due.saturating_sub(clock::now() - begun);
        if !early.is_zero() {
            tokio::time::sleep(early).await;
        }
    }
    Ok(())
}
