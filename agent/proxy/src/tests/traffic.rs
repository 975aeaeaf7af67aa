//! What the proxy reports about failing requests, and its own check of a route.

use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::site::Site;
use swarmer_core::proxy::traffic::{Check, Traffic};

use super::harness::*;
use crate::traffic::{Monitor, check};

const ERROR: &str = "HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n";

fn sample(monitor: &mut Monitor, proxy: &Proxy) -> Traffic {
    monitor.sample(&proxy.shared);
    let window = monitor.windows.get("a.test");
    let traffic = window.and_then(|window| window.traffic("a.test"));
    traffic.unwrap_or_default()
}

#[tokio::test]
async fn errors_are_counted_once_by_the_proxy_that_the_client_uses() {
    let backend = Backend::replying(ERROR).await;
    let far = Proxy::before(&backend).await;
    let near = far.behind_another_node().await;
    near.get("a.test", "/poll?time=1", &[]).await;
    near.get("a.test", "/poll?time=2", &[]).await;
    let deploy = [("User-Agent", "swarmer-check")];
    near.get("a.test", "/", &deploy).await;
    let monitor = &mut Monitor::default();
    let repeats = |traffic: &Traffic| {
        let clients = traffic.clients.values();
        Vec::from_iter(clients.map(|errors| (errors.count, errors.repeated.is_some())))
    };
    let traffic = sample(monitor, &near);
    assert_eq!((traffic.errors, repeats(&traffic)), (2, vec![(2, true)]));
    near.get("a.test", "/other", &[]).await;
    assert_eq!(repeats(&sample(monitor, &near)), [(3, false)]);
    assert_eq!(near.shared.said.borrow().answers["a.test"], [0, 0, 0, 0, 4]);
    let graphed = near.shared.said.borrow().requests.clone();
    let graphed = graphed.iter().map(|(_, all)| &all["a.test"]["a.test"]);
    assert_eq!(
        Vec::from_iter(graphed.map(|one| (one.count(), one.errors))),
        [(2, 2), (1, 1)]
    );
    assert_eq!(sample(&mut Monitor::default(), &far), Traffic::default());
}

#[tokio::test]
async fn hanging_and_abandoned_requests_are_counted_before_their_timeout() {
    let backend = Backend::start(|mut wire| async move {
        wire.head().await;
        std::future::pending::<()>().await;
    })
    .await;
    let hanging = Proxy::before(&backend).await;
    let without_task = Proxy::start(vec![(site("a.test"), Vec::new())]).await;
    let wait = async |proxy: &Proxy| {
        let mut patient = proxy.connect().await;
        let mut impatient = proxy.connect().await;
        for wire in [&mut patient, &mut impatient] {
            wire.send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
        }
        tokio::time::sleep(crate::metrics::STALL / 5).await;
        drop(impatient);
        let mut unanswered = 0;
        while unanswered < 2 {
            tokio::time::sleep(crate::metrics::STALL / 50).await;
            let samples = proxy.shared.counters.take().into_values();
            unanswered += samples.map(|sample| sample.unanswered).sum::<u64>();
        }
        unanswered
    };
    let both = async { tokio::join!(wait(&hanging), wait(&without_task)) };
    assert_eq!(promptly(both).await, (2, 2));
}

#[tokio::test]
async fn the_check_reaches_a_protected_route_as_a_visitor_would() {
    let not_found = "HTTP/1.1 404 No\r\nContent-Length: 0\r\n\r\n";
    for (response, expected) in [
        (OK, Check::Passed),
        (not_found, Check::Inconclusive),
        (ERROR, Check::Failed(Some(500))),
    ] {
        let backend = Backend::replying(response).await;
        let place = Place::parse("a.test/api").unwrap();
        let site = Site {
            places: vec![place.clone()],
            strip_prefixes: vec![place.path.clone()],
            allow: vec!["203.0.113.0/24".parse().unwrap()],
            ..site("a.test")
        };
        let proxy = Proxy::start(vec![(site.clone(), vec![backend.address])]).await;
        assert_eq!(check(&proxy.web, &site, &place).await, expected);
        let request = backend.requests().remove(0);
        assert_eq!(request.line(), "GET / HTTP/1.1");
        assert_eq!(request.header("host"), Some("a.test"));
        assert_eq!(request.header("x-forwarded-proto"), Some("https"));
    }
}

#[tokio::test]
async fn the_check_follows_the_label_and_redirects() {
    let backend = Backend::start(|mut wire| async move {
        while let Some(head) = wire.head().await {
            let moved = "HTTP/1.1 302 Found\r\nLocation: /login\r\nContent-Length: 0\r\n\r\n";
            wire.send(match head.line() {
                "GET /admin HTTP/1.1" => moved,
                "GET /login HTTP/1.1" => ERROR,
                _ => OK,
            })
            .await;
        }
    })
    .await;
    let proxy = Proxy::before(&backend).await;
    for (skips_check, expected) in [
        (false, Check::Failed(Some(500))),
        (true, Check::Inconclusive),
    ] {
        let site = Site {
            check_path: Some("/admin".to_owned()),
            skips_check,
            ..site("a.test")
        };
        assert_eq!(check(&proxy.web, &site, &site.places[0]).await, expected);
    }
    assert_eq!(backend.requests().len(), 2);
}
