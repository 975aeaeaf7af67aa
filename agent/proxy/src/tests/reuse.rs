//! Retries, and the reuse of connections to tasks.

use std::time::Duration;

use super::harness::*;

fn post(body: &str) -> String {
    let length = body.len();
    format!("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {length}\r\n\r\n{body}")
}

#[tokio::test]
async fn only_get_and_head_reach_a_resetting_task_again() {
    for (method, expected) in [
        ("POST", 1),
        ("PUT", 1),
        ("DELETE", 1),
        ("GET", 3),
        ("HEAD", 3),
    ] {
        let counter = std::sync::Arc::new(parking_lot::Mutex::new(0));
        let received = std::sync::Arc::clone(&counter);
        let address = listen(move |stream, _| {
            *received.lock() += 1;
            // Closing a connection with unread input resets it.
            async move { drop(stream.peek(&mut [0]).await) }
        });
        let proxy = Proxy::start(vec![(site("a.test"), vec![address.await])]).await;
        for proxy in [&proxy.behind_another_node().await, &proxy] {
            let request = format!("{method} / HTTP/1.1\r\nHost: a.test\r\n\r\n");
            let (head, _) = proxy.connect().await.exchange(request).await;
            let count = std::mem::take(&mut *counter.lock());
            assert_eq!((head.status(), count), (502, expected), "{method}");
        }
    }
}

#[tokio::test]
async fn a_get_is_retried_on_another_task() {
    let broken = Backend::start(|mut wire| async move { drop(wire.head().await) }).await;
    let healthy = Backend::ok().await;
    let proxy = Proxy::start(vec![(
        site("a.test"),
        vec![broken.address, healthy.address],
    )])
    .await;
    for _ in 0..4 {
        assert_eq!(proxy.get("a.test", "/", &[]).await.0.status(), 200);
    }
    assert_eq!(broken.requests().len(), 2);
}

#[tokio::test]
async fn posts_share_a_connection_unless_it_was_idle_for_a_second() {
    let backend = Backend::ok().await;
    let proxy = Proxy::before(&backend).await;
    for (proxy, before) in [(&proxy.behind_another_node().await, 0), (&proxy, 2)] {
        for _ in 0..10 {
            assert_eq!(
                proxy.connect().await.exchange(post("a=1")).await.0.status(),
                200
            );
        }
        assert_eq!(backend.connections(), before + 1);
        tokio::time::sleep(Duration::from_millis(1100)).await;
        proxy.get("a.test", "/", &[]).await;
        assert_eq!(
            backend.connections(),
            before + 1,
            "a GET may use an old connection"
        );
        tokio::time::sleep(Duration::from_millis(1100)).await;
        proxy.connect().await.exchange(post("a=1")).await;
        assert_eq!(backend.connections(), before + 2);
    }
}

/// Never reads a body. It answers with the request line, and rejects an unknown method as real servers do.
async fn ignoring_bodies(status_of_post: u16) -> Backend {
    Backend::start(move |mut wire| async move {
        while let Some(head) = wire.head().await {
            let (status, connection) = match head.line().split(' ').next() {
                Some("GET") => (200, "keep-alive"),
                Some("POST") => (status_of_post, "keep-alive"),
                _ => (501, "close"),
            };
            let line = head.line();
            let length = head.line().len();
            let head = format!(
                "HTTP/1.1 {status} X\r\nConnection: {connection}\r\nContent-Length: {length}"
            );
            wire.send(format!("{head}\r\n\r\n{line}")).await;
        }
    })
    .await
}

#[tokio::test]
async fn an_unread_body_does_not_change_the_response_of_the_next_client() {
    for (status, body) in [
        (200, "GET /admin HTTP/1.1\r\nIgnore: "),
        (200, "GET /admin?"),
        (401, "a=1"),
        (302, "a=1"),
        (200, "a=1"),
    ] {
        let backend = ignoring_bodies(status).await;
        let proxy = Proxy::before(&backend).await;
        assert_eq!(
            proxy.connect().await.exchange(post(body)).await.0.status(),
            status
        );
        assert_eq!(
            proxy.get("a.test", "/mine", &[]).await.1,
            "GET /mine HTTP/1.1",
            "{body}"
        );
        for _ in 0..3 {
            assert_eq!(
                proxy.connect().await.exchange(post(body)).await.0.status(),
                status
            );
        }
    }
}

#[tokio::test]
async fn each_service_balances_its_own_requests() {
    let mut tasks = Vec::new();
    for _ in 0..4 {
        tasks.push(Backend::ok().await);
    }
    let addresses: Vec<_> = tasks.iter().map(|task| task.address).collect();
    let sites = [("a.test", &addresses[..2]), ("b.test", &addresses[2..])];
    let proxy = Proxy::start(
        sites
            .map(|(host, tasks)| (site(host), tasks.to_vec()))
            .into(),
    )
    .await;
    for proxy in [&proxy.behind_another_node().await, &proxy] {
        for host in ["a.test", "b.test"].repeat(4) {
            proxy.get(host, "/", &[]).await;
        }
    }
    let shares: Vec<usize> = tasks.iter().map(|task| task.requests().len()).collect();
    assert_eq!(shares, [4; 4]);
}
