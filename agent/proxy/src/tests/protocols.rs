//! Tasks that speak h2c or HTTPS.

use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use swarmer_core::proxy::site::BackendProtocol::{self, H2c, Http, Https};
use swarmer_core::proxy::site::Site;

use super::harness::*;
use crate::stream::Stream;

/// Streams the request's body and trailers back, and describes the request in a header.
pub(super) async fn echo(protocol: BackendProtocol) -> SocketAddr {
    let tls = backend_tls();
    listen(move |stream, _| {
        let tls = tls.clone();
        async move {
            let (stream, is_http2): (Stream, _) = if protocol == Https {
                let Ok(stream) = tls.accept(stream).await else {
                    return;
                };
                let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                (Box::new(stream), is_http2)
            } else {
                (Box::new(stream), protocol == H2c)
            };
            let service = service_fn(|request: Request<Incoming>| async move {
                let line = format!("{} {:?}", request.uri(), request.version());
                Response::builder()
                    .header("x-request", line)
                    .body(request.into_body())
            });
            let stream = TokioIo::new(stream);
            let _ = if is_http2 {
                http2::Builder::new(TokioExecutor::new())
                    .serve_connection(stream, service)
                    .await
            } else {
                http1::Builder::new()
                    .serve_connection(stream, service)
                    .await
            };
        }
    })
    .await
}

async fn proxy_for(label: BackendProtocol, task: SocketAddr) -> Proxy {
    let site = Site {
        protocol: label,
        ..site("a.test")
    };
    Proxy::start(vec![(site, vec![task])]).await
}

#[tokio::test]
async fn a_call_streams_in_both_directions_with_trailers() {
    for (protocol, scheme) in [(H2c, "http"), (Https, "https")] {
        let proxy = proxy_for(protocol, echo(protocol).await).await;
        for proxy in [&proxy.behind_another_node().await, &proxy] {
            let (sender, mut frames) = tokio::sync::mpsc::unbounded_channel::<Result<_, !>>();
            let frames = futures_util::stream::poll_fn(move |context| frames.poll_recv(context));
            let call =
                Request::post("https://a.test/a.B/C").header("content-type", "application/grpc");
            let call = call.body(StreamBody::new(frames).boxed_unsync()).unwrap();
            let mut client = proxy.http2().await;
            let response = promptly(client.send_request(call)).await.unwrap();
            assert_eq!(
                response.headers()["x-request"],
                format!("{scheme}://a.test/a.B/C HTTP/2.0")
            );
            let mut body = response.into_body();
            for message in ["one", "two"] {
                sender.send(Ok(Frame::data(Bytes::from(message)))).unwrap();
                let frame = promptly(body.frame()).await.unwrap().unwrap();
                assert_eq!(frame.into_data().unwrap(), message);
            }
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", 0.into());
            sender.send(Ok(Frame::trailers(trailers.clone()))).unwrap();
            assert_eq!(
                promptly(body.collect()).await.unwrap().trailers(),
                Some(&trailers)
            );
        }
    }
}

#[tokio::test]
async fn an_http1_client_reaches_every_kind_of_task() {
    for (protocol, line) in [(H2c, "http://a.test/x HTTP/2.0"), (Https, "/x HTTP/1.1")] {
        let proxy = proxy_for(protocol, echo(protocol).await).await;
        for proxy in [&proxy.behind_another_node().await, &proxy].repeat(2) {
            let request = "POST /x HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\nhi";
            let (head, body) = proxy.connect().await.exchange(request).await;
            assert_eq!(
                (head.header("x-request"), body.as_str()),
                (Some(line), "hi")
            );
            assert_eq!(proxy.problem(), None);
        }
    }
}

#[tokio::test]
async fn the_report_names_the_label_if_a_task_speaks_another_protocol() {
    for (label, spoken, fix) in [
        (Http, Https, "set the label `swarmer.protocol: https`"),
        (Http, H2c, "set the label `swarmer.protocol: h2c`"),
        (H2c, Https, "set the label `swarmer.protocol: https`"),
        (Https, H2c, "set the label `swarmer.protocol: h2c`"),
        (Https, Http, "remove the label `swarmer.protocol`"),
        (H2c, Http, "the label `swarmer.protocol`"),
    ] {
        let proxy = proxy_for(label, echo(spoken).await).await;
        for proxy in [&proxy.behind_another_node().await, &proxy] {
            assert_eq!(proxy.get("a.test", "/", &[]).await.0.status(), 502);
            let problem = proxy.problem().unwrap();
            assert!(problem.contains(fix), "{label:?} for {spoken:?}: {problem}");
        }
    }
}

#[tokio::test]
async fn a_response_that_the_task_resets_is_not_delivered_as_complete() {
    let backend = Backend::start(|mut wire| async move {
        wire.send(b"\0\0\0\x04\0\0\0\0\0").await;
        wire.read(24).await;
        // Skips the frames before HEADERS.
        while let Some(frame) = wire.read(9).await.filter(|frame| frame[3] != 1) {
            wire.read(frame[2].into()).await;
        }
        // HEADERS with status 200, DATA, and RST_STREAM with NO_ERROR.
        wire.send(b"\0\0\x01\x01\x04\0\0\0\x01\x88\0\0\x01\0\0\0\0\0\x01a")
            .await;
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        wire.send(b"\0\0\x04\x03\0\0\0\0\x01\0\0\0\0").await;
        std::future::pending::<()>().await;
    });
    let mut wire = proxy_for(H2c, backend.await.address).await.connect().await;
    wire.send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
    let head = wire.head().await.unwrap();
    assert_eq!((head.status(), wire.bytes(&head).await), (200, None));
}
