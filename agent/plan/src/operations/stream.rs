//! Splits the output of a container, as Docker's API sends it, into standard output and standard error.

use bytes::{Buf as _, Bytes, BytesMut};

/// A frame begins with its stream's number, three zero bytes, and its length in four bytes.
const HEADER: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    Stdout,
    Stderr,
    /// Docker's own errors, such as that a part of a log is missing.
    Engine,
}

pub struct Demultiplexer {
    /// A terminal has only one stream, which Docker sends without frames.
    has_tty: bool,
    buffer: BytesMut,
}

impl Demultiplexer {
    pub fn new(has_tty: bool) -> Self {
        Self {
            has_tty,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the frames that these bytes complete.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<(Channel, Bytes)> {
        if self.has_tty {
            return vec![(Channel::Stdout, Bytes::copy_from_slice(bytes))];
        }
        self.buffer.extend_from_slice(bytes);
        std::iter::from_fn(|| self.next_frame()).collect()
    }

    fn next_frame(&mut self) -> Option<(Channel, Bytes)> {
        let [stream, _, _, _, length @ ..] = *self.buffer.first_chunk::<HEADER>()?;
        let length = usize::try_from(u32::from_be_bytes(length)).ok()?;
        if self.buffer.len() - HEADER < length {
            return None;
        }
        self.buffer.advance(HEADER);
        let channel = match stream {
            0 | 1 => Channel::Stdout,
            2 => Channel::Stderr,
            _ => Channel::Engine,
        };
        Some((channel, self.buffer.split_to(length).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_survive_any_chunking() {
        let sent = b"\x01\0\0\0\0\0\0\x03\xff\0\n\x02\0\0\0\0\0\0\x01e";
        for size in 1..=sent.len() {
            let mut frames = Demultiplexer::new(false);
            let found: Vec<_> = sent
                .chunks(size)
                .flat_map(|chunk| frames.push(chunk))
                .collect();
            let expected = [
                (Channel::Stdout, Bytes::from_static(b"\xff\0\n")),
                (Channel::Stderr, Bytes::from_static(b"e")),
            ];
            assert_eq!(found, expected);
        }
        assert_eq!(Demultiplexer::new(true).push(sent)[0].1, sent[..]);
    }
}
