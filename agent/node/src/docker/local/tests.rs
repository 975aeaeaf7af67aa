use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::StatusCode;
use serde_json::json;

use super::*;
use crate::docker::test_engine;

#[tokio::test]
async fn errors_for_a_missing_and_a_dead_socket_say_what_to_do() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let engine = LocalEngine::new(&socket);
    let missing = engine.info().await.unwrap_err();
    assert!(matches!(missing, EngineError::NoSocket(_)), "{missing}");
    assert!(missing.to_string().contains("systemctl start docker"));
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    let dead = engine.info().await.unwrap_err();
    assert!(matches!(dead, EngineError::Refused(_)), "{dead:?}");
    assert!(dead.is_unreachable());
}

#[tokio::test]
async fn a_call_to_an_engine_that_does_not_answer_times_out() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let _silent = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let engine = LocalEngine {
        timeout: Duration::from_millis(50),
        ..LocalEngine::new(&socket)
    };
    let error = engine.info().await.unwrap_err();
    assert!(matches!(error, EngineError::Timeout { .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_engine_gets_more_time_but_is_still_reported_when_it_hangs() {
    let engine = LocalEngine::new(Path::new("/nonexistent"));
    let info = || tokio::time::sleep(2 * TIMEOUT);
    let answer_slowly = async |act| {
        for _ in 0..7 {
            let asked = clock::now();
            tokio::time::sleep(Duration::from_secs(2)).await;
            engine.answered(act, asked);
        }
    };
    // These calls are also slow when the Swarm's leader has died, which must not delay the failover.
    answer_slowly("node ls").await;
    assert!(engine.within("info", TIMEOUT, info()).await.is_err());
    let waiting = engine.within("info", TIMEOUT, info());
    let (answer, ()) = tokio::join!(waiting, answer_slowly("container ls"));
    assert!(answer.is_ok());
    let hung = engine.within("info", TIMEOUT, std::future::pending::<()>());
    let error = hung.await.unwrap_err().to_string();
    assert!(error.contains("within 60 s"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn repeated_reads_do_not_pile_up() {
    let open = Arc::new(());
    let sent = AtomicUsize::new(0);
    let read = || async {
        let _open = Arc::clone(&open);
        assert!(Arc::strong_count(&open) <= 3, "more than two are open");
        // The first ten attempts reach a leader that has died.
        if sent.fetch_add(1, Ordering::Relaxed) < 10 {
            std::future::pending::<()>().await;
        }
    };
    let start = clock::now();
    repeated(REPEAT_AFTER, read).await;
    assert_eq!(clock::now() - start, 10 * REPEAT_AFTER);

    let slow = || tokio::time::sleep(3 * REPEAT_AFTER);
    let start = clock::now();
    repeated(REPEAT_AFTER, slow).await;
    assert_eq!(clock::now() - start, 3 * REPEAT_AFTER);
}

#[tokio::test]
async fn an_engine_gets_only_pings_until_it_has_answered_one() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let paths = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&paths);
    test_engine::serve_all(&socket, move |request| {
        let mut seen = seen.lock();
        seen.push(request.uri().path().to_owned());
        match seen.len() {
            1 | 2 => (StatusCode::SERVICE_UNAVAILABLE, json!({})),
            _ => (StatusCode::OK, json!({})),
        }
    });
    let engine = LocalEngine::new(&socket);
    assert!(engine.info().await.is_err());
    assert!(engine.get("version", "/version").await.is_err());
    engine.info().await.unwrap();
    // A call that times out must not cause another ping.
    let never = |_| std::future::pending::<Result<(), bollard::errors::Error>>();
    assert!(engine.call("info", Duration::ZERO, never).await.is_err());
    engine.info().await.unwrap();
    engine.get("version", "/version").await.unwrap();
    let expected = ["/_ping", "/_ping", "/_ping", "/info", "/info", "/version"];
    assert_eq!(*paths.lock(), expected);
}

/// An engine that gives every request but a ping this response. Also returns the requests, with their logins.
fn recording(
    status: StatusCode,
    body: &'static str,
) -> (LocalEngine, Arc<Mutex<Vec<String>>>, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&requests);
    test_engine::serve_text(&socket, move |request| {
        if request.uri().path() == "/_ping" {
            return (StatusCode::OK, "OK".to_owned());
        }
        let mut line = format!("{} {}", request.method(), request.uri());
        if let Some(login) = request.headers().get("X-Registry-Auth") {
            line = format!("{line} as {}", login.to_str().unwrap());
        }
        seen.lock().push(line);
        (status, body.to_owned())
    });
    (LocalEngine::new(&socket), requests, directory)
}

#[tokio::test]
async fn a_pull_sends_the_login_unchanged_and_reports_a_late_error() {
    let progress = "{\"status\":\"Pulling\"}\r\n{\"errorDetail\":{\"message\":\"disk full\"}}\r\n";
    let (engine, requests, _directory) = recording(StatusCode::OK, progress);
    let pull = engine.pull_image("r/a:1", "linux/arm64", Some("a-b_"), TIMEOUT);
    assert_eq!(pull.await.unwrap_err().reason(), "disk full");
    let expected = "POST /images/create?fromImage=r%2Fa%3A1&platform=linux%2Farm64 as a-b_";
    assert_eq!(*requests.lock(), [expected]);
}

#[tokio::test]
async fn a_missing_volume_counts_as_removed_and_its_name_is_escaped() {
    let (engine, requests, _directory) = recording(StatusCode::NOT_FOUND, "{}");
    engine.remove_volume("a?b").await.unwrap();
    let expected = [
        "DELETE /containers/swarmer-placeholder-a%3Fb",
        "DELETE /volumes/a%3Fb",
    ];
    assert_eq!(*requests.lock(), expected);
}

#[tokio::test]
async fn a_volume_without_labels_and_options_is_a_local_directory() {
    let volume = r#"{"Name":"db","Driver":"local","Mountpoint":"/db","Labels":null,"Options":null,"Scope":"local"}"#;
    let (engine, _, _directory) = recording(StatusCode::CREATED, volume);
    assert_eq!(engine.local_volume("db").await.unwrap(), Some("/db".into()));
}

#[tokio::test]
async fn a_container_with_an_unknown_state_hides_no_user_of_a_volume() {
    let listed = r#"[{"Id":"a","State":"hibernating"},{"Id":"b","State":"running"}]"#;
    let (engine, _, _directory) = recording(StatusCode::OK, listed);
    assert_eq!(engine.users_of("db").await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_container_without_an_ipv4_address_is_not_on_the_bridge() {
    let bridge = r#"{"Containers":{"a":{"IPv4Address":"172.18.0.3/16"},"b":{"IPv4Address":""}}}"#;
    let (engine, _, _directory) = recording(StatusCode::OK, bridge);
    let expected = [("a".to_owned(), IpAddr::from([172, 18, 0, 3]))];
    assert_eq!(engine.on_bridge().await.unwrap(), BTreeMap::from(expected));
}
