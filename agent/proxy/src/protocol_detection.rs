//! Protocol detection: recognizes from a task's first bytes that it speaks another protocol than the label
//! `swarmer.protocol` says, so that the status can name the fix.

use std::sync::{Arc, OnceLock};

use memchr::memmem;
use swarmer_core::proxy::site::BackendProtocol;
use tokio::io::AsyncRead;
use tokio_util::io::InspectReader;

/// From the error pages with which Go, nginx, Apache and Tomcat answer plain HTTP on a TLS port.
const TLS_REQUIRED: [&str; 4] = [
    "HTTP request to an HTTPS server",
    "plain HTTP request was sent to HTTPS port",
    "speaking plain HTTP to an SSL-enabled server",
    "host and port requires TLS",
];

/// The protocol of a connection's first bytes. It is unset until bytes arrive, and `None` if they are unknown.
pub(crate) type Detected = Arc<OnceLock<Option<BackendProtocol>>>;

fn detect(first: &[u8]) -> Option<BackendProtocol> {
    let contains = |text: &&str| memmem::find(first, text.as_bytes()).is_some();
    match first {
        // A TLS alert or handshake record.
        [0x15 | 0x16, 3, ..] => Some(BackendProtocol::Https),
        // An HTTP/2 SETTINGS or GOAWAY frame on stream 0.
        [0, _, _, 4 | 7, _, 0, 0, 0, 0, ..] => Some(BackendProtocol::H2c),
        _ if !first.starts_with(b"HTTP/1.") => None,
        _ if first.get(9..12) == Some(b"400") && TLS_REQUIRED.iter().any(contains) => {
            Some(BackendProtocol::Https)
        }
        _ => Some(BackendProtocol::Http),
    }
}

/// Explains a mismatch, as the rest of a sentence about the task.
pub(crate) fn mismatch(configured: BackendProtocol, detected: &Detected) -> Option<&'static str> {
    let detected = (*detected.get()?).filter(|detected| *detected != configured)?;
    Some(match detected {
        BackendProtocol::Https => "speaks TLS: set the label `swarmer.protocol: https`",
        BackendProtocol::H2c => {
            "speaks HTTP/2 without TLS (h2c), as gRPC servers do: set the label `swarmer.protocol: h2c`"
        }
        BackendProtocol::Http => "speaks plain HTTP/1: remove the label `swarmer.protocol`",
    })
}

/// The advice for a task that fails on a new connection without revealing its protocol.
pub(crate) fn advice(configured: BackendProtocol) -> &'static str {
    match configured {
        BackendProtocol::Http => {
            "if it speaks TLS or gRPC, set the label `swarmer.protocol` to `https` or `h2c`"
        }
        BackendProtocol::H2c => "check that it speaks h2c, as the label `swarmer.protocol` says",
        BackendProtocol::Https => "check that it speaks TLS, as the label `swarmer.protocol` says",
    }
}

/// Wraps a stream, and stores the protocol of the first bytes that it reads.
pub(crate) fn detecting<S: AsyncRead>(
    stream: S,
    detected: Detected,
) -> InspectReader<S, impl FnMut(&[u8])> {
    InspectReader::new(stream, move |read| {
        if !read.is_empty() {
            detected.get_or_init(|| detect(read));
        }
    })
}

#[cfg(test)]
mod tests {
    use BackendProtocol::{H2c, Http, Https};

    use super::*;

    #[test]
    fn first_bytes_reveal_the_protocol() {
        let go =
            b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
        let article = b"HTTP/1.1 200 OK\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
        for (first, expected) in [
            (&b"\x15\x03\x03\x00\x02\x02\x32"[..], Some(Https)),
            (go, Some(Https)),
            (article, Some(Http)),
            (b"\0\0\x06\x04\0\0\0\0\0\0\x05\0\0\x40\0", Some(H2c)),
            (b"HTTP/1.1 400 Bad Request\r\n\r\n", Some(Http)),
            (b"SSH-2.0-OpenSSH_9.2\r\n", None),
        ] {
            assert_eq!(detect(first), expected, "{}", first.escape_ascii());
        }
    }
}
