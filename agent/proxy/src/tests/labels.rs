//! What the labels for sticky sessions, prefixes, authentication and response headers do to real requests.

use std::net::SocketAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::{HeaderMap, Request};
use swarmer_core::proxy::names::Place;
use swarmer_core::proxy::protocol::AgentMessage;
use swarmer_core::proxy::site::{BackendProtocol, ForwardAuth, Login, Site};

use super::harness::*;

const ALLOWED: &str = "HTTP/1.1 202 Accepted\r\nRemote-User: ann\r\nX-Tenant: a\r\nX-Internal: 1\r\nSet-Cookie: session=new\r\nContent-Length: 2\r\n\r\nok";
const DENIED: &str =
    "HTTP/1.1 302 Found\r\nLocation: https://login.test/\r\nContent-Length: 5\r\n\r\nlogin";

async fn replica(name: &str) -> Backend {
    Backend::replying(format!("HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{name}").leak()).await
}

#[tokio::test]
async fn a_cookie_keeps_a_client_on_its_task_through_every_node() {
    let a = replica("a").await;
    let b = replica("b").await;
    let sticky = Site {
        sticky: true,
        ..site("a.test")
    };
    let home = Proxy::start(vec![(sticky, vec![a.address, b.address])]).await;
    let other = home.behind_another_node().await;
    let mut cookies = std::collections::BTreeMap::new();
    for _ in 0..2 {
        let (head, task) = other.get("a.test", "/", &[]).await;
        let (cookie, _) = head.header("set-cookie").unwrap().split_once(';').unwrap();
        cookies.insert(task, format!("theme=dark; {cookie}"));
    }
    assert_eq!(cookies.len(), 2, "new clients are balanced");
    for (task, cookie) in &cookies {
        for proxy in [&home, &home, &other, &other] {
            let (head, body) = proxy.get("a.test", "/", &[("cookie", cookie)]).await;
            assert_eq!((&body, head.header("set-cookie")), (task, None));
        }
    }
    let remaining = [("a.test".to_owned(), vec![b.address])];
    home.shared.take(AgentMessage::Instances(remaining.into()));
    let (head, body) = home.get("a.test", "/", &[("cookie", &cookies["a"])]).await;
    let (cookie, _) = head.header("set-cookie").unwrap().split_once(';').unwrap();
    assert!(body == "b" && cookies["b"].ends_with(cookie), "{cookie}");
}

/// A proxy whose site `a.test/app` strips its prefix, and asks a service without a host name.
async fn protected(app: SocketAddr, auth: &Backend, headers: &[&str]) -> Proxy {
    let site_of_app = Site {
        places: vec![Place::parse("a.test/app").unwrap()],
        strip_prefixes: vec!["/app".to_owned()],
        forward_auth: Some(ForwardAuth {
            site: "auth".to_owned(),
            path: "/verify?group=x".to_owned(),
            headers: headers.iter().map(|name| (*name).to_owned()).collect(),
            ..ForwardAuth::default()
        }),
        ..site("a.test")
    };
    let site_of_auth = Site {
        id: "auth".to_owned(),
        ..Site::default()
    };
    let app = vec![app];
    let auth = vec![auth.address];
    Proxy::start(vec![(site_of_app, app), (site_of_auth, auth)]).await
}

#[tokio::test]
async fn the_application_gets_only_the_identity_that_the_authentication_service_confirms() {
    for (listed, name, value) in [
        (&[][..], "remote-user", "ann"),
        (&["x-tenant"], "x-tenant", "a"),
    ] {
        let app = Backend::ok().await;
        let auth = Backend::replying(ALLOWED).await;
        let proxy = protected(app.address, &auth, listed).await;
        let request = format!(
            "POST /app/a%2Fb?c HTTP/1.1\r\nHost: a.test:8443\r\nCookie: session=old\r\nConnection: {name}\r\n\
             {}: forged\r\nX.Real.IP: forged\r\nRemote.Groups: forged\r\nX-Auth-Request-Email: forged\r\nX-Forwarded-Uri: /forged\r\n\
             X-Forwarded-Prefix: /forged\r\nX_Original_URL: forged\r\nContent-Length: 4\r\n\r\nbody",
            name.replace('-', "_")
        );
        let (head, _) = proxy.connect().await.exchange(&request).await;
        assert_eq!(head.status(), 200);
        assert_eq!(head.header("set-cookie"), Some("session=new"));
        assert_eq!(head.header("cache-control"), Some("private"));

        let check = &auth.requests()[0];
        assert_eq!(check.line(), "GET /verify?group=x HTTP/1.1");
        for (name, value) in [
            ("x-forwarded-method", "POST"),
            ("x-forwarded-proto", "https"),
            ("x-forwarded-host", "a.test:8443"),
            ("x-forwarded-uri", "/app/a%2Fb?c"),
            ("x-forwarded-for", "127.0.0.1"),
            ("cookie", "session=old"),
        ] {
            assert_eq!(check.headers(name), [value], "{name}");
        }
        assert_eq!(check.header("content-length"), None);
        assert!(!check.text.contains("forged"), "{}", check.text);

        let received = &app.requests()[0];
        assert_eq!(received.line(), "POST /a%2Fb?c HTTP/1.1");
        assert_eq!(received.headers(name), [value]);
        assert_eq!(received.headers("x-forwarded-prefix"), ["/app"]);
        assert_eq!(received.header("x-internal"), None);
        assert!(!received.text.contains("forged"), "{}", received.text);
    }
}

#[tokio::test]
async fn a_client_cannot_send_an_identity_in_http2_trailers() {
    let echo = super::protocols::echo(BackendProtocol::H2c).await;
    let proxy = protected(echo, &Backend::replying(ALLOWED).await, &[]).await;
    let mut sites = proxy.shared.now().sites().to_vec();
    sites[0].protocol = BackendProtocol::H2c;
    proxy.shared.take(AgentMessage::Sites(sites));
    let mut trailers = HeaderMap::new();
    trailers.insert("remote-user", "forged".parse().unwrap());
    let frames = [Frame::data("body".into()), Frame::trailers(trailers)];
    let body = StreamBody::new(futures_util::stream::iter(frames.map(Ok)));
    let request = Request::post("https://a.test/app").body::<TestBody>(body.boxed_unsync());
    let response = promptly(proxy.http2().await.send_request(request.unwrap())).await;
    let echoed = promptly(response.unwrap().collect()).await.unwrap();
    assert!(echoed.trailers().is_none_or(HeaderMap::is_empty));
    assert_eq!(echoed.to_bytes(), "body");
}

#[tokio::test]
async fn no_request_passes_unless_the_authentication_service_allows_it() {
    let app = Backend::ok().await;
    let denying = Backend::replying(DENIED).await;
    let proxy = protected(app.address, &denying, &[]).await;
    let (head, body) = proxy.get("a.test", "/app", &[]).await;
    assert_eq!((head.status(), body.as_str()), (302, "login"));
    assert_eq!(head.header("location"), Some("https://login.test/"));

    let broken = Backend::replying("nonsense\r\n\r\n").await;
    let proxy = protected(app.address, &broken, &[]).await;
    assert_eq!(proxy.get("a.test", "/app", &[]).await.0.status(), 502);

    let mut sites = proxy.shared.now().sites().to_vec();
    sites.retain(|site| site.id != "auth");
    proxy.shared.take(AgentMessage::Sites(sites));
    assert_eq!(proxy.get("a.test", "/app", &[]).await.0.status(), 503);
    assert_eq!(app.connections(), 0);
}

#[tokio::test]
async fn the_password_can_be_withheld_and_headers_are_set_on_every_response() {
    let response =
        "HTTP/1.1 200 OK\r\nServer: old\r\nX-Frame-Options: a\r\nContent-Length: 0\r\n\r\n";
    let password = format!("Basic {}", BASE64_STANDARD.encode("ann:secret"));
    for remove_login_header in [false, true] {
        let app = Backend::replying(response).await;
        let headers = [
            ("server", ""),
            ("x-frame-options", "DENY"),
            ("expires", "0"),
        ];
        let site = Site {
            logins: vec![Login {
                name: "ann".to_owned(),
                hash: bcrypt::hash("secret", 4).unwrap().into(),
            }],
            remove_login_header,
            response_headers: headers
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            ..site("a.test")
        };
        let proxy = Proxy::start(vec![(site, vec![app.address])]).await;
        for (headers, status) in [(&[][..], 401), (&[("authorization", &*password)], 200)] {
            let (head, _) = proxy.get("a.test", "/", headers).await;
            assert_eq!((head.status(), head.header("server")), (status, None));
            assert_eq!(head.headers("x-frame-options"), ["DENY"]);
            assert_eq!(head.header("expires").is_some(), status == 200);
        }
        let is_removed = app.requests()[0].header("authorization").is_none();
        assert_eq!(is_removed, remove_login_header);
    }
}
