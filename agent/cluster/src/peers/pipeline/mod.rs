//! Sends AppendEntries to one follower without waiting for each answer.

use std::time::{Duration, Instant};

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _};
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError};
use openraft::raft::{AppendEntriesRequest, AppendResult};

use super::messages::AppendAnswer;
use crate::raft::format::Append;
use crate::raft::types::TypeConfig;
use swarmer_runtime::rpc::FrameStream;
use swarmer_runtime::task::clock;

/// The most unanswered appends to one follower: enough to keep a link busy, few enough to stop soon.
const PIPELINE: usize = 64;
/// The timeout for a follower that is reachable but does not answer. TCP notices a lost host much sooner.
const DEADLINE: Duration = Duration::from_secs(30);

pub(super) type Failure = RPCError<TypeConfig>;
pub(super) type Answer = Result<AppendResult<TypeConfig>, Failure>;

pub(super) fn broken(why: impl ToString) -> Failure {
    RPCError::Network(NetworkError::from_string(why))
}

/// A stream of appends to one follower. openraft calls `stream_append` for every heartbeat and
/// every confirmed read. The stream outlives these calls, since a TLS handshake for each would cost
/// too much.
pub(super) struct Line {
    stream: FrameStream,
    /// A committed index that the leader has synced. It is sent after each request (R13).
    pub(super) synced: u64,
    /// Requests without an answer.
    unanswered: usize,
    /// When the wait for the next answer began.
    since: Instant,
    /// A request may have been sent in part.
    partly_sent: bool,
}

impl Line {
    pub(super) fn new(stream: FrameStream) -> Self {
        Self {
            stream,
            synced: 0,
            unanswered: 0,
            since: clock::now(),
            partly_sent: false,
        }
    }

    /// Whether the stream can be reused. After an abandoned call, the next call would receive that call's answers.
    pub(super) fn is_usable(&self) -> bool {
        !self.partly_sent && self.unanswered == 0
    }

    async fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Failure> {
        let item = (Append::from(request), self.synced);
        let bytes = crate::encoding::encode(&[], &item).map_err(broken)?;
        self.partly_sent = true;
        let sent = tokio::time::timeout(DEADLINE, self.stream.sink.send(bytes)).await;
        sent.map_err(broken)?.map_err(broken)?;
        self.partly_sent = false;
        if self.unanswered == 0 {
            self.since = clock::now();
        }
        self.unanswered += 1;
        Ok(())
    }

    /// Receives the next answer. Cancel safe. While no request is unanswered, returns only when the stream ends.
    async fn receive(&mut self) -> Answer {
        let next = self.stream.source.next();
        let bytes = if self.unanswered == 0 {
            next.await
        } else {
            let left = (self.since + DEADLINE).saturating_duration_since(clock::now());
            tokio::time::timeout(left, next).await.map_err(broken)?
        };
        let answer: AppendAnswer = postcard::from_bytes(&bytes.map_err(broken)?).map_err(broken)?;
        self.unanswered = self
            .unanswered
            .checked_sub(1)
            .ok_or_else(|| broken("received a response without a matching request"))?;
        self.since = clock::now();
        answer.map(Into::into).map_err(broken)
    }
}

struct Pipe<'s, S> {
    line: &'s mut Option<Line>,
    input: Option<S>,
}

/// Sends `input` without waiting for each answer, and yields the answers in order. Leaves the
/// stream in `line` if it can be used again.
pub(super) fn pipeline<'s, S>(line: &'s mut Option<Line>, input: S) -> BoxStream<'s, Answer>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
{
    let pipe = Pipe {
        line,
        input: Some(input),
    };
    futures_util::stream::unfold(pipe, |mut pipe| async move {
        let answer = pipe.next().await?;
        Some((answer, pipe))
    })
    .boxed()
}

impl<S> Pipe<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    async fn next(&mut self) -> Option<Answer> {
        loop {
            let line = self.line.as_mut()?;
            if self.input.is_none() && line.unanswered == 0 {
                return None;
            }
            let room = line.unanswered < PIPELINE;
            let request = async {
                match &mut self.input {
                    Some(input) if room => input.next().await,
                    _ => std::future::pending().await,
                }
            };
            let step = tokio::select! {
                biased;
                answer = line.receive() => Err(answer),
                request = request => Ok(request),
            };
            match step {
                Ok(None) => self.input = None,
                Ok(Some(request)) => {
                    if let Err(error) = line.send(&request).await {
                        *self.line = None;
                        return Some(Err(error));
                    }
                }
                Err(answer) => {
                    // The follower closes the stream after any answer other than a success.
                    if !matches!(answer, Ok(Ok(_))) {
                        *self.line = None;
                    }
                    return Some(answer);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
