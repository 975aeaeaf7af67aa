//! Finds the requests and their statuses in the bytes of a connection to the Docker API.
//!
//! The engine's proxy copies bytes, because Docker turns connections into raw streams. This observer follows the
//! framing of HTTP/1.1 (RFC 9112) in both directions, and keeps nothing of headers and bodies.

use std::collections::VecDeque;

use swarmer_core::model::UnixMillis;

/// The middle of a longer line is ignored.
const MAX_LINE: usize = 4096;
const VERSION_BYTES: usize = " HTTP/1.1\r\n".len();
/// A client that sends more requests without reading a response gets the oldest ones recorded without a status.
const MAX_UNANSWERED: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// When the request arrived.
    pub time: UnixMillis,
    pub method: String,
    /// The path and query.
    pub target: String,
    pub status: Option<u16>,
}

#[derive(Default)]
pub struct Observer {
    requests: Framing,
    responses: Framing,
    unanswered: VecDeque<Exchange>,
}

impl Observer {
    /// Reads bytes that the client has sent.
    pub fn client_sent(&mut self, mut bytes: &[u8], now: UnixMillis) -> Vec<Exchange> {
        while let Some(head) = self.requests.next_head(&mut bytes) {
            self.requests.position = head.body.unwrap_or_default();
            let mut words = head.first_line.split(' ');
            let method = words.next();
            let target = words.next();
            // Anything else is the input of a raw stream, which may be secret.
            if words.next().is_some_and(|word| word.starts_with("HTTP/")) {
                self.unanswered.push_back(Exchange {
                    time: now,
                    method: method.unwrap_or_default().to_owned(),
                    target: target.unwrap_or_default().to_owned(),
                    status: None,
                });
            }
        }
        let surplus = self.unanswered.len().saturating_sub(MAX_UNANSWERED);
        self.unanswered.drain(..surplus).collect()
    }

    /// Reads bytes that the engine has sent, and returns the requests that they answer.
    pub fn engine_sent(&mut self, mut bytes: &[u8]) -> Vec<Exchange> {
        let mut answered = Vec::new();
        while let Some(head) = self.responses.next_head(&mut bytes) {
            let status = head.first_line.split(' ').nth(1);
            let status = status.and_then(|status| status.parse().ok());
            if matches!(status, Some(100 | 102..=199)) {
                continue;
            }
            let request = self.unanswered.pop_front();
            let is_head = request
                .as_ref()
                .is_some_and(|request| request.method == "HEAD");
            answered.extend(request.map(|request| Exchange { status, ..request }));
            self.responses.position = match status {
                Some(101) => Position::RawStream,
                Some(204 | 304) => Position::Head,
                _ if is_head => Position::Head,
                _ => head.body.unwrap_or(Position::RawStream),
            };
            if self.responses.position == Position::RawStream {
                self.requests.position = Position::RawStream;
                self.unanswered.clear();
            }
        }
        answered
    }

    /// The requests that have no response when the connection ends.
    pub fn closed(&mut self) -> Vec<Exchange> {
        self.unanswered.drain(..).collect()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Head,
    /// With the number of bytes that are left.
    Body(u64),
    ChunkSize,
    Chunk(u64),
    Trailers,
    RawStream,
}

#[derive(Default)]
struct Head {
    first_line: String,
    /// Where the body begins, if a header announces one.
    body: Option<Position>,
}

/// One direction of a connection.
#[derive(Default)]
struct Framing {
    position: Position,
    line: Vec<u8>,
    head: Head,
}

impl Framing {
    /// Consumes `bytes` up to the end of the next head. The caller then sets the position of the body.
    fn next_head(&mut self, bytes: &mut &[u8]) -> Option<Head> {
        loop {
            self.position = match self.position {
                Position::RawStream => return None,
                Position::Body(0) => Position::Head,
                Position::Chunk(0) => Position::ChunkSize,
                _ if bytes.is_empty() => return None,
                Position::Body(left) => Position::Body(skip(bytes, left)),
                Position::Chunk(left) => Position::Chunk(skip(bytes, left)),
                Position::ChunkSize => after_chunk_size(&self.next_line(bytes)?),
                Position::Trailers => {
                    if self.next_line(bytes)?.is_empty() {
                        Position::Head
                    } else {
                        Position::Trailers
                    }
                }
                Position::Head => {
                    let line = self.next_line(bytes)?;
                    if line.is_empty() && !self.head.first_line.is_empty() {
                        return Some(std::mem::take(&mut self.head));
                    }
                    self.head.read(line);
                    Position::Head
                }
            };
        }
    }

    fn next_line(&mut self, bytes: &mut &[u8]) -> Option<String> {
        let end = bytes.iter().position(|byte| *byte == b'\n');
        let (part, rest) = bytes.split_at(end.map_or(bytes.len(), |end| end + 1));
        *bytes = rest;
        self.line.extend_from_slice(part);
        // The end of a request line has the protocol's version. A long query, as of a build, is cut before it.
        if self.line.len() > MAX_LINE + VERSION_BYTES {
            self.line.drain(MAX_LINE..self.line.len() - VERSION_BYTES);
        }
        end?;
        let line = std::mem::take(&mut self.line);
        Some(String::from_utf8_lossy(&line).trim_end().to_owned())
    }
}

impl Head {
    fn read(&mut self, line: String) {
        if self.first_line.is_empty() {
            self.first_line = line;
            return;
        }
        let (name, value) = line.split_once(':').unwrap_or_default();
        if name.eq_ignore_ascii_case("transfer-encoding") {
            self.body = Some(Position::ChunkSize);
        } else if name.eq_ignore_ascii_case("content-length") && self.body.is_none() {
            self.body = value.trim().parse().ok().map(Position::Body);
        }
    }
}

/// Consumes up to `left` bytes, and returns how many are still missing.
fn skip(bytes: &mut &[u8], left: u64) -> u64 {
    let count = usize::try_from(left).unwrap_or(usize::MAX).min(bytes.len());
    *bytes = &bytes[count..];
    left - count as u64
}

fn after_chunk_size(line: &str) -> Position {
    let digits = line.split(';').next().unwrap_or_default().trim();
    match u64::from_str_radix(digits, 16) {
        Ok(0) => Position::Trailers,
        // A line break follows the data.
        Ok(size) => Position::Chunk(size.saturating_add(2)),
        // The engine closes the connection.
        Err(_) => Position::RawStream,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays the turns of client and engine in pieces of `size` bytes.
    fn observe(turns: &[(&str, &str)], size: usize) -> Vec<String> {
        let mut observer = Observer::default();
        let mut seen = Vec::new();
        for (client, engine) in turns {
            for piece in client.as_bytes().chunks(size) {
                seen.extend(observer.client_sent(piece, UnixMillis::ZERO));
            }
            for piece in engine.as_bytes().chunks(size) {
                seen.extend(observer.engine_sent(piece));
            }
        }
        seen.extend(observer.closed());
        let text = |exchange: Exchange| {
            let path = exchange.target.split('&').next().unwrap();
            format!(
                "{} {path} {}",
                exchange.method,
                exchange.status.unwrap_or(0)
            )
        };
        seen.into_iter().map(text).collect()
    }

    #[test]
    fn every_request_of_a_connection_is_found_and_bodies_are_skipped() {
        let build = format!(
            "POST /build?t=a&buildargs={} HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
             14\r\nPOST /x HTTP/1.1\r\n\r\n\r\n0\r\nTrailer: 1\r\n\r\n",
            "x".repeat(2 * MAX_LINE)
        );
        let turns = [
            (
                "HEAD /_ping HTTP/1.1\r\nHost: x\r\n\r\n",
                "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n",
            ),
            (
                "POST /secrets/create HTTP/1.1\r\ncontent-length: 20\r\n\r\nPOST /x HTTP/1.1\r\n\r\n",
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 201 Created\r\nContent-Length: 2\r\n\r\n{}",
            ),
            (
                build.as_str(),
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
            ),
            (
                "DELETE /a HTTP/1.1\r\n\r\nDELETE /b HTTP/1.1\r\n\r\n",
                "HTTP/1.1 204 No Content\r\n\r\n",
            ),
        ];
        let expected = [
            "HEAD /_ping 200",
            "POST /secrets/create 201",
            "POST /build?t=a 200",
            "DELETE /a 204",
            "DELETE /b 0",
        ];
        for size in [1, 7, 100_000] {
            assert_eq!(observe(&turns, size), expected, "pieces of {size}");
        }
    }

    #[test]
    fn the_input_of_a_raw_stream_is_not_read() {
        let input = "POST /secret HTTP/1.1\r\n\r\n";
        let early = format!("POST /exec/1/start HTTP/1.1\r\n\r\n{input}");
        for (status, response) in [
            (101, "HTTP/1.1 101 UPGRADED\r\nUpgrade: tcp\r\n\r\n"),
            (200, "HTTP/1.1 200 OK\r\nContent-Type: raw-stream\r\n\r\n"),
        ] {
            let turns = [(&*early, response), (input, "HTTP/1.1 200 OK\r\n\r\n")];
            assert_eq!(observe(&turns, 5), [format!("POST /exec/1/start {status}")]);
        }
    }
}
