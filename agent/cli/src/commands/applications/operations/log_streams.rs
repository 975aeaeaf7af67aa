//! Reads the logs of tasks from the engines of their nodes. `docker service logs` would wait for a dead node.

use std::collections::VecDeque;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use swarmer_plan::operations::logs::{Decoder, Line, query_time};
use swarmer_runtime::http_client::Request;

use super::services::Container;
use crate::failure::Failure;

/// The longest wait for a part of a log that is not followed. Docker may have to skip many lines first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The part of a log to read. Times are Unix nanoseconds.
#[derive(Clone, Copy, Default)]
pub(super) struct Range {
    pub(super) since: Option<i128>,
    pub(super) until: Option<i128>,
    pub(super) tail: Option<usize>,
    pub(super) follow: bool,
}

impl Range {
    fn query(self) -> String {
        let parts = [
            self.since
                .map(|time| format!("&since={}", query_time(time))),
            self.until
                .map(|time| format!("&until={}", query_time(time))),
            self.tail.map(|lines| format!("&tail={lines}")),
            self.follow.then(|| "&follow=1".to_owned()),
        ];
        parts.into_iter().flatten().collect()
    }
}

pub(super) struct LogStream {
    container: Container,
    follow: bool,
    /// `None` after the log's end.
    body: Option<Incoming>,
    decoder: Decoder,
    lines: VecDeque<Line>,
}

impl LogStream {
    /// The log of a container that has been removed is empty.
    pub(super) async fn open(
        container: Container,
        has_tty: bool,
        range: Range,
    ) -> Result<Self, Failure> {
        let path = container.path(&format!(
            "/logs?stdout=1&stderr=1&timestamps=1{}",
            range.query()
        ));
        let body = match container.engine.stream(Request::get(&path)).await {
            Err(Failure::Refused {
                status: 404 | 409, ..
            }) => None,
            body => Some(body?),
        };
        Ok(Self {
            container,
            follow: range.follow,
            body,
            decoder: Decoder::new(has_tty),
            lines: VecDeque::new(),
        })
    }

    pub(super) async fn next(&mut self) -> Result<Option<Line>, Failure> {
        while let (true, Some(body)) = (self.lines.is_empty(), &mut self.body) {
            let engine = &self.container.engine;
            let frame = if self.follow {
                body.frame().await
            } else {
                let frame = tokio::time::timeout(IDLE_TIMEOUT, body.frame()).await;
                frame.map_err(|_| engine.broken("the node stopped sending the log"))?
            };
            match frame.transpose().map_err(|error| engine.broken(error))? {
                Some(frame) => {
                    let bytes = frame.into_data().unwrap_or_default();
                    self.lines.extend(self.decoder.push(&bytes));
                }
                None => {
                    self.lines.extend(self.decoder.finish());
                    self.body = None;
                }
            }
        }
        Ok(self.lines.pop_front())
    }
}
