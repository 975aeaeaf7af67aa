//! Bodies of requests and answers, and the memory that they take.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;

use super::reply::Problem;
use swarmer_runtime::task::{Share, Shares};

/// For a whole request body.
const TIME: Duration = Duration::from_secs(120);
/// So many bytes of a body that is too large are read and discarded: clients that can't finish
/// sending report an error of their own instead of our reply.
const DISCARD: usize = 16 * 1024 * 1024;
/// Smaller bodies don't count: there are not more of them than connections.
const SMALL: usize = 16 * 1024;
/// What the bodies of one port's clients may take at once: of all, and of one address.
const MEMORY: (usize, usize) = (256 * 1024 * 1024, 64 * 1024 * 1024);

/// Why a request's body can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyError {
    /// It has at least so many bytes.
    TooLarge(usize),
    /// It is incomplete or did not arrive in time.
    Broken,
    /// Its client's other bodies take all the memory that one client may take.
    NoMemory,
}

/// Limits the bodies of one client. Clones belong to the same client.
#[derive(Clone)]
pub struct BodyMemory {
    shares: Arc<Shares>,
    client: IpAddr,
}

impl BodyMemory {
    /// One for each port.
    pub(crate) fn shares() -> Arc<Shares> {
        Shares::new(MEMORY.0, MEMORY.1)
    }

    pub(crate) fn new(shares: &Arc<Shares>, client: IpAddr) -> Self {
        let shares = Arc::clone(shares);
        Self { shares, client }
    }

    pub(crate) fn client(&self) -> IpAddr {
        self.client
    }

    fn take(&self, bytes: usize) -> Result<Option<Share>, BodyError> {
        // Programs on this host can take all of its memory without us.
        if bytes <= SMALL || self.client.is_loopback() {
            return Ok(None);
        }
        let share = self.shares.take(self.client, bytes);
        share.map(Some).ok_or(BodyError::NoMemory)
    }

    /// For a request's body of at most `limit` bytes, until its request is answered.
    fn for_request(&self, body: &Body, limit: usize) -> Result<Option<Share>, BodyError> {
        let announced = body.size_hint().exact();
        let announced = announced.and_then(|length| usize::try_from(length).ok());
        self.take(announced.unwrap_or(limit).min(limit))
    }

    /// An answer whose body counts until it is sent.
    pub(crate) fn hold(&self, answer: Response) -> Response {
        let length = answer.body().size_hint().exact().unwrap_or_default();
        match self.take(usize::try_from(length).unwrap_or(usize::MAX)) {
            Ok(None) => answer,
            Ok(Some(share)) => answer.map(|body| {
                Body::new(body.map_err(move |error| {
                    let _held = &share;
                    error
                }))
            }),
            Err(_) => Problem::Busy.into_response(),
        }
    }
}

/// Reads a body that may have `limit` bytes, and takes the memory for it.
pub(crate) async fn take(
    body: Body,
    memory: Option<&BodyMemory>,
    limit: usize,
) -> Result<(Bytes, Option<Share>), BodyError> {
    let share = match memory {
        Some(memory) => memory.for_request(&body, limit)?,
        None => None,
    };
    Ok((read(body, limit).await?, share))
}

/// Reads a body up to `limit`. An incomplete one is an error, never a shorter body.
async fn read(mut body: Body, limit: usize) -> Result<Bytes, BodyError> {
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    let mut kept = BytesMut::with_capacity(announced.min(limit).min(1024 * 1024));
    let mut length = 0usize;
    let all = async {
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|_| BodyError::Broken)?.into_data() else {
                continue;
            };
            length = length.saturating_add(data.len());
            if length <= limit {
                kept.extend_from_slice(&data);
            } else if length > DISCARD.max(limit) {
                break;
            }
        }
        Ok(())
    };
    let read = tokio::time::timeout(TIME, all).await;
    read.map_err(|_| BodyError::Broken)??;
    if length > limit {
        return Err(BodyError::TooLarge(length.max(announced)));
    }
    Ok(kept.freeze())
}
