//! The service's timeout, and who is blamed when it expires.

use std::time::Duration;

use swarmer_core::proxy::site::Site;

use super::harness::*;

const TIMEOUT: Duration = Duration::from_secs(1);

async fn impatient(backend: &Backend) -> Proxy {
    let site = Site {
        timeout: Some(TIMEOUT),
        ..site("a.test")
    };
    Proxy::start(vec![(site, vec![backend.address])]).await
}

#[tokio::test]
async fn a_task_that_neither_reads_nor_responds_is_blamed() {
    let backend = Backend::start(|mut wire| async move {
        wire.head().await;
        std::future::pending::<()>().await;
    })
    .await;
    let proxy = impatient(&backend).await;
    let body = "x".repeat(30_000_000);
    let upload = format!(
        "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut wire = proxy.connect().await;
    let (put, get) = tokio::join!(wire.exchange(upload), proxy.get("a.test", "/", &[]));
    assert_eq!((put.0.status(), get.0.status()), (504, 504));
    assert_eq!(
        backend.requests().len(),
        2,
        "nothing is retried after a timeout"
    );
    assert!(proxy.problem().unwrap().contains("`swarmer.timeout`"));
}

#[tokio::test]
async fn a_client_may_upload_slowly_but_is_blamed_when_it_stalls() {
    let backend = Backend::ok().await;
    let proxy = impatient(&backend).await;
    let head = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 8\r\n\r\n";
    let slow = async {
        let mut wire = proxy.connect().await;
        wire.send(head).await;
        for _ in 0..8 {
            tokio::time::sleep(TIMEOUT / 5).await;
            wire.send("x").await;
        }
        wire.head().await.unwrap().status()
    };
    let mut wire = proxy.connect().await;
    let (slow, (stalled, _)) = tokio::join!(slow, wire.exchange(head));
    assert_eq!((slow, stalled.status()), (200, 408));
    assert_eq!(wire.read(1).await, None, "the connection is closed");
    assert_eq!(proxy.connect().await.exchange(head).await.0.status(), 408);
    assert_eq!(proxy.problem(), None);
}

#[tokio::test]
async fn a_pause_ends_a_response_unless_it_is_an_event_stream() {
    let backend = Backend::start(|mut wire| async move {
        let request = wire.head().await.unwrap();
        let kind = request.header("accept").unwrap();
        wire.send(format!("HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\n\r\na"))
            .await;
        tokio::time::sleep(TIMEOUT * 2).await;
        wire.send("b").await;
    });
    let proxy = impatient(&backend.await).await;
    let body = async |kind: &str| {
        let mut wire = proxy.connect().await;
        wire.send(format!(
            "GET / HTTP/1.1\r\nHost: a.test\r\nAccept: {kind}\r\n\r\n"
        ))
        .await;
        let head = wire.head().await.unwrap();
        wire.bytes(&head).await
    };
    let bodies = tokio::join!(body("text/plain"), body("text/event-stream"));
    assert_eq!(bodies, (None, Some(b"ab".to_vec())));
}
