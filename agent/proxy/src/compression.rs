//! gzip compression of responses, for services with the label `swarmer.compress`.

use std::io::Write as _;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::Frame;
use hyper::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, AsHeaderName, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH,
    CONTENT_TYPE, ETAG, HeaderValue, IF_NONE_MATCH, RANGE, VARY,
};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode};

use crate::reply::{Body, BodyError, Reply};

/// A smaller response fits into one packet anyway.
const MIN_LENGTH: u64 = 1024;
/// Higher levels cost much more CPU time and save little.
const LEVEL: u32 = 3;
/// Other connections on the same thread get a turn after this many bytes.
const PIECE: usize = 32 * 1024;
/// Compressible types in addition to `text/*`, `*+json` and `*+xml`.
const TYPES: [&str; 9] = [
    "application/javascript",
    "application/json",
    "application/wasm",
    "application/x-javascript",
    "application/x-ndjson",
    "application/xml",
    "application/yaml",
    "font/otf",
    "font/ttf",
];
/// A response with one of these headers is already encoded, is partial, or has a checksum of its exact bytes.
const FIXED_BYTES: [&str; 6] = [
    "content-encoding",
    "content-range",
    "content-digest",
    "repr-digest",
    "digest",
    "content-md5",
];

/// What a request says about the compression of its response.
pub(crate) struct Negotiation {
    wants_gzip: bool,
    /// The entity tags in `If-None-Match`.
    cached: Option<HeaderValue>,
}

impl Negotiation {
    pub(crate) fn of(request: &Parts) -> Self {
        let headers = &request.headers;
        Self {
            wants_gzip: accepts_gzip(headers)
                && request.method != Method::HEAD
                && !headers.contains_key(RANGE)
                && !has_token(headers, CACHE_CONTROL, "no-transform"),
            cached: headers.get(IF_NONE_MATCH).cloned(),
        }
    }

    pub(crate) fn apply(&self, mut reply: Reply) -> Reply {
        if matches!(reply.body(), Body::Own(text) if !text.is_empty()) {
            return reply;
        }
        let status = reply.status();
        let headers = reply.headers_mut();
        if status == StatusCode::NOT_MODIFIED {
            // A 304 must repeat the validator and the `Vary` of the response that it confirms (RFC 9110, 15.4.5).
            add_vary(headers);
            if let Some(etag) = weak_etag(headers).filter(|etag| self.has_cached(etag)) {
                headers.insert(ETAG, etag);
            }
            return reply;
        }
        if !is_compressible(status, headers) {
            return reply;
        }
        // Caches need this on the uncompressed variant as well.
        add_vary(headers);
        if !self.wants_gzip {
            return reply;
        }
        if let Some(etag) = weak_etag(headers) {
            headers.insert(ETAG, etag);
        }
        headers.remove(CONTENT_LENGTH);
        headers.remove(ACCEPT_RANGES);
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        reply.map(|body| Body::boxed(Gzip::new(body)))
    }

    fn has_cached(&self, etag: &HeaderValue) -> bool {
        let cached = self.cached.iter();
        let mut cached = cached.flat_map(|tags| tags.as_bytes().split(|byte| *byte == b','));
        cached.any(|tag| tag.trim_ascii() == etag.as_bytes())
    }
}

fn tokens(headers: &HeaderMap, name: impl AsHeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter();
    let values = values.filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

fn has_token(headers: &HeaderMap, name: impl AsHeaderName, token: &str) -> bool {
    tokens(headers, name).any(|candidate| candidate.eq_ignore_ascii_case(token))
}

/// RFC 9110, 12.5.3: a weight of zero refuses a coding, and `*` stands for the codings that are not listed.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let accepts = |wanted: &str| {
        tokens(request, ACCEPT_ENCODING).find_map(|token| {
            let (coding, weight) = token.split_once(';').unwrap_or((token, "q=1"));
            let weight = weight.split_once('=').map(|(_, weight)| weight.trim());
            let weight = weight.and_then(|weight| weight.parse::<f32>().ok());
            let is_accepted = weight.is_some_and(|weight| weight > 0.0);
            coding
                .trim()
                .eq_ignore_ascii_case(wanted)
                .then_some(is_accepted)
        })
    };
    accepts("gzip").or_else(|| accepts("*")).unwrap_or(false)
}

fn is_compressible(status: StatusCode, response: &HeaderMap) -> bool {
    let kind = tokens(response, CONTENT_TYPE).next().unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default();
    let kind = kind.trim().to_ascii_lowercase();
    let is_text = kind.starts_with("text/")
        || kind.ends_with("+json")
        || kind.ends_with("+xml")
        || TYPES.contains(&kind.as_str());
    let is_stream = kind == "text/event-stream" || kind.starts_with("application/grpc");
    let length = tokens(response, CONTENT_LENGTH).find_map(|length| length.parse::<u64>().ok());
    is_text
        && !is_stream
        && !matches!(status.as_u16(), 100..200 | 204..=206)
        && length.is_none_or(|length| length >= MIN_LENGTH)
        && !FIXED_BYTES.iter().any(|name| response.contains_key(*name))
        && !has_token(response, CACHE_CONTROL, "no-transform")
}

fn add_vary(response: &mut HeaderMap) {
    if !has_token(response, VARY, "accept-encoding") && !has_token(response, VARY, "*") {
        response.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
}

/// A strong entity tag promises identical bytes, which compression breaks. `None`: there is no strong tag.
fn weak_etag(response: &HeaderMap) -> Option<HeaderValue> {
    let etag = response.get(ETAG)?.as_bytes();
    let strong = Some(etag).filter(|etag| !etag.starts_with(b"W/"))?;
    HeaderValue::from_bytes(&[b"W/", strong].concat()).ok()
}

/// Compresses a body. Whenever the backend pauses, everything received so far is flushed to the client.
struct Gzip {
    /// `None` after the end of the body.
    source: Option<Body>,
    encoder: GzEncoder<Vec<u8>>,
    /// Received, but not yet compressed.
    input: Bytes,
    needs_flush: bool,
    /// The trailers, which follow the end of the gzip stream.
    trailers: Option<Frame<Bytes>>,
}

impl Gzip {
    fn new(source: Body) -> Self {
        Self {
            source: Some(source),
            encoder: GzEncoder::new(Vec::new(), Compression::new(LEVEL)),
            input: Bytes::new(),
            needs_flush: false,
            trailers: None,
        }
    }
}

impl hyper::body::Body for Gzip {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        loop {
            let Some(source) = &mut this.source else {
                return Poll::Ready(this.trailers.take().map(Ok));
            };
            let next = if this.input.is_empty() {
                Pin::new(source).poll_frame(context)
            } else {
                Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.input)))))
            };
            match next {
                Poll::Pending if !this.needs_flush => return Poll::Pending,
                Poll::Pending => {
                    this.needs_flush = false;
                    this.encoder.flush()?;
                }
                Poll::Ready(frame) => match frame.transpose()?.map(Frame::into_data) {
                    Some(Ok(mut data)) => {
                        this.input = data.split_off(data.len().min(PIECE));
                        this.needs_flush = true;
                        this.encoder.write_all(&data)?;
                        if !this.input.is_empty() {
                            context.waker().wake_by_ref();
                            return Poll::Pending;
                        }
                    }
                    end => {
                        this.source = None;
                        this.trailers = end.and_then(Result::err);
                        this.encoder.try_finish()?;
                    }
                },
            }
            let output = std::mem::take(this.encoder.get_mut());
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output.into()))));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use flate2::write::GzDecoder;
    use futures_util::{FutureExt as _, stream};
    use http_body_util::{BodyExt as _, StreamBody};
    use hyper::{Request, Response};

    use super::*;

    /// Both lists of headers have the form `name: value|name: value`. They override the defaults.
    fn respond(request: &str, status: u16, response: &str, body: Body) -> Reply {
        let headers = |text: String| {
            let mut headers = HeaderMap::new();
            for (name, value) in text.split('|').filter_map(|line| line.split_once(": ")) {
                let name: hyper::header::HeaderName = name.parse().unwrap();
                headers.insert(name, value.parse().unwrap());
            }
            headers
        };
        let (mut parts, ()) = Request::new(()).into_parts();
        parts.headers = headers(format!("accept-encoding: br, gzip|{request}"));
        let mut reply = Response::new(body);
        *reply.status_mut() = StatusCode::from_u16(status).unwrap();
        *reply.headers_mut() = headers(format!("content-type: text/html|etag: \"1\"|{response}"));
        Negotiation::of(&parts).apply(reply)
    }

    #[test]
    fn only_whole_text_responses_are_compressed_and_caches_can_tell_the_variants_apart() {
        for (request, status, response, is_compressed, varies) in [
            ("", 200, "content-length: 5000", true, true),
            ("", 404, "content-type: Application/JSON; a=b", true, true),
            ("accept-encoding: *", 200, "", true, true),
            ("accept-encoding: gzip;q=0, *", 200, "", false, true),
            ("accept-encoding: identity", 200, "", false, true),
            ("range: bytes=0-9", 200, "", false, true),
            ("cache-control: no-transform", 200, "", false, true),
            ("", 200, "cache-control: public, no-transform", false, false),
            ("", 200, "content-type: text/event-stream", false, false),
            ("", 200, "content-type: application/grpc+json", false, false),
            ("", 200, "content-type: image/png", false, false),
            ("", 200, "content-encoding: br", false, false),
            ("", 200, "content-length: 100", false, false),
            ("", 206, "", false, false),
            ("", 204, "", false, false),
            ("", 101, "", false, false),
            ("if-none-match: \"1\"", 304, "", false, true),
        ] {
            let reply = respond(request, status, response, Body::empty());
            let headers = reply.headers();
            let found = (
                has_token(headers, CONTENT_ENCODING, "gzip"),
                headers[ETAG] == "W/\"1\"",
                has_token(headers, VARY, "accept-encoding"),
            );
            let expected = (is_compressed, is_compressed, varies);
            assert_eq!(found, expected, "{request} {status} {response}");
            assert!(!is_compressed || !headers.contains_key(CONTENT_LENGTH));
        }
        let own = respond("", 502, "", Body::Own("the proxy's error".into()));
        assert!(matches!(own.body(), Body::Own(_)));
        let confirmed = respond("if-none-match: W/\"1\"", 304, "", Body::empty());
        assert_eq!(confirmed.headers()[ETAG], "W/\"1\"");
    }

    #[test]
    fn each_part_of_a_stream_can_be_decoded_before_the_next_is_sent() {
        let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
        let frames = stream::poll_fn(move |context| receiver.poll_recv(context));
        let mut body = respond("", 200, "", Body::boxed(StreamBody::new(frames))).into_body();
        let mut decoder = GzDecoder::new(Vec::new());
        let mut sent = String::new();
        for part in ["first\n".to_owned(), "second\n".repeat(10_000)] {
            sent += &part;
            assert!(sender.send(Ok(Frame::data(Bytes::from(part)))).is_ok());
            for frame in (0..10).filter_map(|_| body.frame().now_or_never()??.ok()) {
                decoder.write_all(frame.data_ref().unwrap()).unwrap();
            }
            decoder.flush().unwrap();
            assert_eq!(decoder.get_ref(), sent.as_bytes());
        }
        assert!(sender.send(Ok(Frame::trailers(HeaderMap::new()))).is_ok());
        let rest = body.collect().now_or_never().unwrap().unwrap();
        assert!(rest.trailers().is_some());
        decoder.write_all(&rest.to_bytes()).unwrap();
        assert_eq!(decoder.finish().unwrap(), sent.as_bytes());
    }
}
