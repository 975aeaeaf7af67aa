//! The access log: one line per request in the combined log format, prefixed with the requested host name.
//! Lines are written to standard output, which systemd sends to the journal.

use std::io::{BufWriter, Write as _, stdout};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::SystemTime;

use hyper::body::Body;
use hyper::header::{HOST, HeaderName, REFERER, USER_AGENT};
use hyper::{Request, Response};
use time::OffsetDateTime;

use swarmer_runtime::task::clock;

/// If the journal is slower than requests come, lines are left out beyond this, and none of the requests waits.
const WAITING: usize = 10_000;
const MONTHS: [&str; 12] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
];

pub(crate) struct AccessLog {
    lines: SyncSender<String>,
    left_out: AtomicU64,
}

/// A request's part of its line.
pub(crate) struct Asked {
    before: String,
    after: String,
}

impl AccessLog {
    pub(crate) fn new() -> Self {
        let (lines, written) = sync_channel(WAITING);
        std::thread::spawn(move || write(&written));
        let left_out = AtomicU64::new(0);
        Self { lines, left_out }
    }

    pub(crate) fn add<B: Body>(&self, asked: &Asked, answer: &Response<B>) {
        let size = answer.body().size_hint().exact();
        let size = size.map_or_else(|| "-".to_owned(), |size| size.to_string());
        let status = answer.status().as_u16();
        let line = format!("{} {status} {size} {}", asked.before, asked.after);
        if self.lines.try_send(line).is_err() {
            self.left_out.fetch_add(1, Ordering::Relaxed);
            return;
        }
        match self.left_out.swap(0, Ordering::Relaxed) {
            0 => {}
            count => tracing::warn!(
                "dropped {count} access log lines: the log cannot be written fast enough"
            ),
        }
    }
}

/// Ends with the log.
fn write(lines: &Receiver<String>) {
    let mut out = BufWriter::new(stdout().lock());
    while let Ok(first) = lines.recv() {
        for line in std::iter::once(first).chain(lines.try_iter()) {
            // Without a reader there is nobody to tell.
            let _ = writeln!(out, "{line}");
        }
        let _ = out.flush();
    }
}

impl Asked {
    pub(crate) fn of<B>(request: &Request<B>, client: IpAddr, port: u16) -> Self {
        Self::at(request, client, port, clock::wall())
    }

    fn at<B>(request: &Request<B>, client: IpAddr, port: u16, time: SystemTime) -> Self {
        let header = |name: HeaderName| {
            let value = request.headers().get(name);
            value.map_or_else(
                || "-".to_owned(),
                |value| value.as_bytes().escape_ascii().to_string(),
            )
        };
        let authority = request.uri().authority().map(ToString::to_string);
        let host = authority.unwrap_or_else(|| header(HOST));
        let host = host.split(':').next().unwrap_or_default();
        let path = request.uri().path_and_query();
        let path = path.map_or("/", |path| path.as_str());
        let time = OffsetDateTime::from(time);
        let month = MONTHS[usize::from(u8::from(time.month())) - 1];
        let (day, year) = (time.day(), time.year());
        let (hour, minute, second) = time.to_hms();
        let before = format!(
            "{host}:{port} {client} - - [{day:02}/{month}/{year}:{hour:02}:{minute:02}:{second:02} +0000] \"{} {} {:?}\"",
            request.method(),
            path.as_bytes().escape_ascii(),
            request.version(),
        );
        let after = format!("\"{}\" \"{}\"", header(REFERER), header(USER_AGENT));
        Self { before, after }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_line_is_what_log_readers_know_and_nobody_forges_another() {
        let request = Request::get("/a?b=%22c%22")
            .header("host", "shop.example.com:443")
            .header("user-agent", "curl \"8\"\t")
            .body(());
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_797_933_165);
        let asked = Asked::at(&request.unwrap(), [203, 0, 113, 9].into(), 443, time);
        assert_eq!(
            format!("{} 200 5 {}", asked.before, asked.after),
            r#"shop.example.com:443 203.0.113.9 - - [22/Dec/2026:09:52:45 +0000] "GET /a?b=%22c%22 HTTP/1.1" 200 5 "-" "curl \"8\"\t""#
        );
    }
}
