//! Decodes container logs into lines with their times, and selects the lines that `swarmer logs` shows.

use std::collections::BTreeMap;

use jiff::Timestamp;
use swarmer_core::model::duration;

use super::stream::{Channel, Demultiplexer};

const SECOND: i128 = 1_000_000_000;
/// Output without line feeds is split into lines of about this many bytes.
pub const LONGEST_LINE: usize = 1 << 20;
/// Docker stores a long line in parts of 16 KiB, and sends each with a timestamp.
const LONGEST_MESSAGE: usize = "2006-01-02T15:04:05.000000000Z ".len() + 16 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// In Unix nanoseconds, by the clock of the task's node.
    pub time: i128,
    /// The same time, as Docker writes it.
    pub timestamp: String,
    pub channel: Channel,
    /// Without the line feed.
    pub text: Vec<u8>,
}

/// Decodes a log that was requested with timestamps. Docker's own errors become lines of [`Channel::Engine`].
pub struct Decoder {
    has_tty: bool,
    frames: Demultiplexer,
    /// For a terminal, whose messages have no frames: the bytes after the last message.
    rest: Vec<u8>,
    /// The lines whose last part has not arrived yet.
    unfinished: Vec<Line>,
    last_time: i128,
    messages: usize,
}

impl Decoder {
    pub fn new(has_tty: bool) -> Self {
        Self {
            has_tty,
            frames: Demultiplexer::new(has_tty),
            rest: Vec::new(),
            unfinished: Vec::new(),
            last_time: 0,
            messages: 0,
        }
    }

    /// How many messages have arrived. Docker's `tail` counts these, and a long line has several.
    pub fn messages(&self) -> usize {
        self.messages
    }

    /// Returns the lines that these bytes complete.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<Line> {
        let mut lines = Vec::new();
        for (channel, frame) in self.frames.push(bytes) {
            if !self.has_tty {
                lines.extend(self.message(channel, &frame));
                continue;
            }
            for byte in frame {
                self.rest.push(byte);
                if byte == b'\n' || self.rest.len() == LONGEST_MESSAGE {
                    let message = std::mem::take(&mut self.rest);
                    lines.extend(self.message(channel, &message));
                }
            }
        }
        lines
    }

    /// Returns the last words of a container that has ended without a line feed.
    pub fn finish(&mut self) -> Vec<Line> {
        let rest = std::mem::take(&mut self.rest);
        let last = if rest.is_empty() {
            None
        } else {
            self.message(Channel::Stdout, &rest)
        };
        self.unfinished.drain(..).chain(last).collect()
    }

    fn message(&mut self, channel: Channel, message: &[u8]) -> Option<Line> {
        let begun = self
            .unfinished
            .iter()
            .position(|line| line.channel == channel);
        let (channel, (timestamp, time, text)) = match split_timestamp(message) {
            Some(parts) => (channel, parts),
            None if begun.is_some() => (channel, ("", self.last_time, message)),
            // In a terminal's log, only the missing timestamp marks a message of Docker itself.
            None => (Channel::Engine, ("", self.last_time, message)),
        };
        self.last_time = time;
        self.messages += 1;
        let mut line = match begun {
            Some(index) => self.unfinished.remove(index),
            None => Line {
                time,
                timestamp: timestamp.to_owned(),
                channel,
                text: Vec::new(),
            },
        };
        line.text.extend_from_slice(text);
        if line.text.pop_if(|last| *last == b'\n').is_some() || line.text.len() >= LONGEST_LINE {
            line.text.pop_if(|last| self.has_tty && *last == b'\r');
            return Some(line);
        }
        self.unfinished.push(line);
        None
    }
}

fn split_timestamp(message: &[u8]) -> Option<(&str, i128, &[u8])> {
    let (timestamp, text) = message.split_at(message.iter().position(|byte| *byte == b' ')?);
    let timestamp = std::str::from_utf8(timestamp).ok()?;
    Some((timestamp, rfc_3339(timestamp)?, text.get(1..)?))
}

fn rfc_3339(text: &str) -> Option<i128> {
    text.parse().ok().map(Timestamp::as_nanosecond)
}

/// Parses `--since` and `--until` into Unix nanoseconds. A time without a zone is in UTC.
pub fn parse_time(text: &str, now_millis: u64) -> Option<i128> {
    if let Ok(seconds) = text.parse::<u32>() {
        return Some(i128::from(seconds) * SECOND);
    }
    if let Ok(age) = duration::parse_with_days(text) {
        let age = i128::try_from(age.as_nanos()).ok()?;
        return Some((i128::from(now_millis) * 1_000_000 - age).max(0));
    }
    let mut completions = ["", "Z", "T00:00:00Z"].iter();
    completions.find_map(|end| rfc_3339(&format!("{text}{end}")))
}

/// Formats Unix nanoseconds for Docker's `since` and `until`.
pub fn query_time(time: i128) -> String {
    let time = time.max(0);
    format!("{}.{:09}", time / SECOND, time % SECOND)
}

/// Keeps the last `count` lines of each replica. A replica's log spans all tasks that have filled its slot, so
/// that `--tail` means the same as for a container that Compose has restarted.
pub fn keep_tails<T, K: Ord>(lines: &mut Vec<T>, count: usize, replica: impl Fn(&T) -> K) {
    let mut seen: BTreeMap<K, usize> = BTreeMap::new();
    lines.reverse();
    lines.retain(|line| {
        let seen = seen.entry(replica(line)).or_default();
        *seen += 1;
        *seen <= count
    });
    lines.reverse();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(stream: u8, second: u8, text: &str) -> Vec<u8> {
        let text = format!("1970-01-01T00:00:0{second}.000000000Z {text}");
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[stream, 0, 0, 0][..], &length[..], text.as_bytes()].concat()
    }

    fn decode(has_tty: bool, sent: &[u8]) -> Vec<String> {
        let mut decoder = Decoder::new(has_tty);
        let mut lines: Vec<Line> = sent
            .chunks(5)
            .flat_map(|chunk| decoder.push(chunk))
            .collect();
        lines.extend(decoder.finish());
        let show = |line: &Line| {
            format!(
                "{} {}",
                line.time / SECOND,
                String::from_utf8_lossy(&line.text)
            )
        };
        lines.iter().map(show).collect()
    }

    #[test]
    fn long_lines_are_joined_and_last_words_are_kept() {
        let sent = [
            frame(1, 1, "lo"),
            frame(2, 2, "error\n"),
            frame(1, 1, "ng\n"),
            frame(1, 3, "\n"),
            frame(2, 4, "panic"),
        ];
        assert_eq!(
            decode(false, &sent.concat()),
            ["2 error", "1 long", "3 ", "4 panic"]
        );
        let sent = b"1970-01-01T00:00:01Z a b\r\n1970-01-01T00:00:02Z $ ";
        assert_eq!(decode(true, sent), ["1 a b", "2 $ "]);
    }

    #[test]
    fn a_long_line_of_a_terminal_has_no_timestamp_inside() {
        let stamp = "1970-01-01T00:00:01.000000000Z ";
        let start = "x".repeat(16 * 1024 - 4);
        let sent = format!("{stamp}{start}pass{stamp}word\r\n");
        assert_eq!(
            decode(true, sent.as_bytes()),
            [format!("1 {start}password")]
        );
    }

    #[test]
    fn the_errors_of_docker_are_no_output_of_the_container() {
        let error = b"Error grabbing logs: EOF\n";
        let framed = [&frame(1, 1, "a\n")[..], &[3, 0, 0, 0, 0, 0, 0, 25], error].concat();
        let raw = [&b"1970-01-01T00:00:01Z a\r\n"[..], error].concat();
        for (has_tty, sent) in [(false, framed), (true, raw)] {
            let lines = Decoder::new(has_tty).push(&sent);
            let channels = Vec::from_iter(lines.iter().map(|line| line.channel));
            assert_eq!(channels, [Channel::Stdout, Channel::Engine]);
            assert_eq!(lines[1].text, error.trim_ascii_end());
        }
    }

    #[test]
    fn times_are_relative_or_absolute() {
        for (text, expected) in [
            ("10m", Some("400.000000000")),
            ("1d", Some("0.000000000")),
            ("2h", Some("0.000000000")),
            ("77", Some("77.000000000")),
            ("1970-01-02", Some("86400.000000000")),
            ("1970-01-01T00:02", Some("120.000000000")),
            ("1970-01-01T01:00:01.5+01:00", Some("1.500000000")),
            ("yesterday", None),
        ] {
            let found = parse_time(text, 1_000_000).map(query_time);
            assert_eq!(found.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn the_tail_is_counted_for_each_replica() {
        let mut lines = vec!["a1", "b2", "a3", "a4"];
        keep_tails(&mut lines, 2, |line| line.chars().next());
        assert_eq!(lines, ["b2", "a3", "a4"]);
        keep_tails(&mut lines, 0, |line| line.chars().next());
        assert!(lines.is_empty());
    }
}
