//! The access log: one line per request in the combined log format, prefixed with the requested host name.
//! Lines are written to standard output, which systemd sends to the journal.
//!
//! Requests append their lines to a buffer, which a separate thread writes. A slow journal therefore never
//! delays a request, and a busy proxy wakes the thread only 20 times a second.

use std::cell::RefCell;
use std::io::{Write, stdout};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::{Duration, SystemTime};

use hyper::body::Body;
use hyper::header::{HOST, HeaderName, HeaderValue, REFERER, USER_AGENT};
use hyper::{Request, Response, Version};
use jiff::Timestamp;
use parking_lot::Mutex;

use swarmer_runtime::task::clock;

/// The `User-Agent` of Swarmer's own requests for a route.
pub(crate) const CHECK_AGENT: &str = "swarmer-check";
/// Further lines are dropped while this many bytes are waiting to be written.
const MAX_BUFFERED: usize = 4 * 1024 * 1024;
/// The shortest time between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct AccessLog {
    buffer: Arc<Mutex<Buffer>>,
    wake_writer: SyncSender<()>,
}

#[derive(Default)]
struct Buffer {
    lines: Vec<u8>,
    dropped_lines: u64,
    /// The writer has taken lines out of the buffer, and has not finished writing them.
    is_writing: bool,
}

/// A request's line, without the response's status and size.
pub(crate) struct LogEntry {
    text: Vec<u8>,
    /// Where the status and the size belong in `text`.
    status_at: usize,
}

impl AccessLog {
    pub(crate) fn new() -> Self {
        // The test runner cannot capture what another thread writes.
        if cfg!(test) {
            return Self::writing_to(std::io::sink());
        }
        Self::writing_to(stdout())
    }

    fn writing_to(mut output: impl Write + Send + 'static) -> Self {
        let (wake_writer, woken) = sync_channel(1);
        let log = Self {
            buffer: Arc::default(),
            wake_writer,
        };
        let buffer = Arc::clone(&log.buffer);
        std::thread::spawn(move || {
            while woken.recv().is_ok() {
                write(&buffer, &mut output);
                std::thread::sleep(WRITE_INTERVAL);
            }
        });
        log
    }

    pub(crate) fn add<B: Body>(&self, entry: &LogEntry, response: &Response<B>) {
        let (before, after) = entry.text.split_at(entry.status_at);
        let mut buffer = self.buffer.lock();
        if buffer.lines.len() >= MAX_BUFFERED {
            buffer.dropped_lines += 1;
            return;
        }
        let lines = &mut buffer.lines;
        let is_first = lines.is_empty();
        lines.extend_from_slice(before);
        lines.extend_from_slice(response.status().as_str().as_bytes());
        lines.push(b' ');
        match response.body().size_hint().exact() {
            Some(size) => push_number(lines, size),
            None => lines.push(b'-'),
        }
        lines.extend_from_slice(after);
        drop(buffer);
        if is_first {
            let _ = self.wake_writer.try_send(());
        }
    }

    /// Returns when all lines have been written.
    pub(crate) async fn flushed(&self) {
        let is_flushed = |buffer: &Buffer| buffer.lines.is_empty() && !buffer.is_writing;
        while !is_flushed(&self.buffer.lock()) {
            tokio::time::sleep(WRITE_INTERVAL / 5).await;
        }
    }
}

fn write(buffer: &Mutex<Buffer>, output: &mut impl Write) {
    let emptied = Buffer {
        is_writing: true,
        ..Buffer::default()
    };
    let taken = std::mem::replace(&mut *buffer.lock(), emptied);
    // If standard output is closed, the proxy keeps serving without an access log.
    let _ = output.write_all(&taken.lines);
    buffer.lock().is_writing = false;
    if taken.dropped_lines > 0 {
        tracing::warn!(
            "dropped {} access log lines: the log cannot be written fast enough",
            taken.dropped_lines
        );
    }
}

impl LogEntry {
    pub(crate) fn of<B>(request: &Request<B>, client: IpAddr, port: u16) -> Self {
        Self::at(request, client, port, clock::wall())
    }

    /// The method and the path, without the query.
    pub(crate) fn request(&self) -> &[u8] {
        let line = self.text.get(..self.status_at).unwrap_or_default();
        let mut parts = line.split(|byte| matches!(byte, b'"' | b'?'));
        parts.nth(1).unwrap_or_default()
    }

    /// Whether the request comes from a deploy, and not from a visitor.
    pub(crate) fn is_check(&self) -> bool {
        let user_agent = self.text.rsplit(|byte| *byte == b'"').nth(1);
        user_agent == Some(CHECK_AGENT.as_bytes())
    }

    fn at<B>(request: &Request<B>, client: IpAddr, port: u16, time: SystemTime) -> Self {
        let header = |name: HeaderName| {
            let value = request.headers().get(name);
            value.map_or(&b"-"[..], HeaderValue::as_bytes)
        };
        let authority = request.uri().authority();
        let host = authority.map_or_else(|| header(HOST), |name| name.as_str().as_bytes());
        let host = host.split(|byte| *byte == b':').next().unwrap_or_default();
        let path = request.uri().path_and_query();
        let path = path.map_or("/", |path| path.as_str());

        let mut text = Vec::with_capacity(256);
        push_escaped(&mut text, host);
        text.push(b':');
        push_number(&mut text, port.into());
        text.push(b' ');
        push_address(&mut text, client);
        text.extend_from_slice(b" - - [");
        push_time(&mut text, time);
        text.extend_from_slice(b"] \"");
        text.extend_from_slice(request.method().as_str().as_bytes());
        text.push(b' ');
        push_escaped(&mut text, path.as_bytes());
        text.extend_from_slice(match request.version() {
            Version::HTTP_2 => b" HTTP/2.0\" ",
            Version::HTTP_10 => b" HTTP/1.0\" ",
            _ => b" HTTP/1.1\" ",
        });
        let status_at = text.len();
        for name in [REFERER, USER_AGENT] {
            text.extend_from_slice(b" \"");
            push_escaped(&mut text, header(name));
            text.push(b'"');
        }
        text.push(b'\n');
        Self { text, status_at }
    }
}

/// Escapes quotes and control characters, so that a client cannot forge a field or a line.
fn push_escaped(text: &mut Vec<u8>, value: &[u8]) {
    let is_plain = |byte: &u8| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\'' | b'\\');
    if value.iter().all(is_plain) {
        text.extend_from_slice(value);
    } else {
        text.extend(value.escape_ascii());
    }
}

fn push_address(text: &mut Vec<u8>, address: IpAddr) {
    let IpAddr::V4(address) = address else {
        let _ = write!(text, "{address}");
        return;
    };
    for octet in address.octets() {
        push_number(text, octet.into());
        text.push(b'.');
    }
    text.pop();
}

/// Appends a decimal number, several times faster than `write!`.
fn push_number(text: &mut Vec<u8>, number: u64) {
    if number >= 10 {
        push_number(text, number / 10);
    }
    text.push(b'0' + (number % 10) as u8);
}

/// Appends the time. Each thread formats it only once per second.
fn push_time(text: &mut Vec<u8>, time: SystemTime) {
    thread_local! {
        static FORMATTED: RefCell<(Option<u64>, String)> = RefCell::default();
    }
    let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
    let seconds = Some(since_epoch.unwrap_or_default().as_secs());
    FORMATTED.with_borrow_mut(|formatted| {
        if formatted.0 != seconds {
            let time = Timestamp::try_from(time).unwrap_or_default();
            *formatted = (seconds, time.strftime("%d/%b/%Y:%T +0000").to_string());
        }
        text.extend_from_slice(formatted.1.as_bytes());
    });
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, pipe};

    use super::*;

    fn entry(path: &str, seconds: u64) -> LogEntry {
        let request = Request::get(path)
            .header("host", "shop.example.com:443")
            .header("user-agent", "curl \"8\"\t")
            .body(());
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        LogEntry::at(&request.unwrap(), [203, 0, 113, 9].into(), 443, time)
    }

    #[tokio::test]
    async fn lines_have_the_combined_format_and_escape_what_clients_send() {
        let (reader, writer) = pipe().unwrap();
        let log = AccessLog::writing_to(writer);
        let response = Response::new("hello".to_owned());
        log.add(&entry("/a?b=%22c%22", 1_797_933_165), &response);
        log.flushed().await;
        log.add(&entry("/", 1_797_933_166), &response);
        drop(log);
        let lines: Vec<String> = BufReader::new(reader).lines().map(Result::unwrap).collect();
        assert_eq!(
            lines,
            [
                r#"shop.example.com:443 203.0.113.9 - - [22/Dec/2026:09:52:45 +0000] "GET /a?b=%22c%22 HTTP/1.1" 200 5 "-" "curl \"8\"\t""#,
                r#"shop.example.com:443 203.0.113.9 - - [22/Dec/2026:09:52:46 +0000] "GET / HTTP/1.1" 200 5 "-" "curl \"8\"\t""#,
            ]
        );
    }

    #[test]
    fn a_blocked_journal_loses_whole_lines_and_delays_no_request() {
        let (reader, writer) = pipe().unwrap();
        let log = AccessLog::writing_to(writer);
        let entry = entry(&"/x".repeat(5000), 0);
        let sent = 3 * MAX_BUFFERED / entry.text.len();
        for _ in 0..sent {
            log.add(&entry, &Response::new(String::new()));
        }
        drop(log);
        let lines: Vec<String> = BufReader::new(reader).lines().map(Result::unwrap).collect();
        assert!((sent / 4..sent).contains(&lines.len()), "{}", lines.len());
        assert!(lines.iter().all(|line| *line == lines[0]));
    }
}
