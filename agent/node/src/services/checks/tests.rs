use std::collections::BTreeMap;
use std::future::Future;

use swarmer_core::model::url::SecretUrl;
use swarmer_core::model::{CheckDefinition, CheckRow, CheckStatus, NodeId, NodeRow, ServiceRow};
use swarmer_plan::services::checks::{HttpProbe, Probe, Reach};
use swarmer_plan::services::sync::LocalCheck;
use swarmer_runtime::task::{self, clock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

fn local() -> Arc<LocalServices> {
    let node = NodeRow {
        id: NodeId::from_u128(1),
        name: "n1".into(),
        address: "127.0.0.1".into(),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::new(),
        owner: Some(NodeId::from_u128(1)),
        create_index: 0,
        modify_index: 0,
    };
    LocalServices::open(node, None).unwrap()
}

fn service() -> ServiceRow {
    ServiceRow::new("n1", "s", 0)
}

fn check(spec: CheckSpec) -> LocalCheck {
    LocalCheck {
        row: CheckRow {
            node: "n1".into(),
            check_id: "c".into(),
            name: "c".into(),
            status: CheckStatus::Critical,
            notes: String::new(),
            output: String::new(),
            service_id: "s".into(),
            service_name: "s".into(),
            service_tags: Vec::new(),
            kind: String::new(),
            definition: CheckDefinition::default(),
            create_index: 0,
            modify_index: 0,
        },
        spec,
        beat: Duration::ZERO,
        restored: false,
        quiet_until: None,
    }
}

fn often(probe: Probe) -> CheckSpec {
    CheckSpec {
        probe,
        reach: Reach::Anywhere,
        interval: Duration::from_millis(20),
        timeout: Duration::from_secs(2),
        ..CheckSpec::fixed()
    }
}

fn run_checks(local: &Arc<LocalServices>, shutdown: &Shutdown) -> impl Future<Output = ()> + use<> {
    let local = Arc::clone(local);
    let store = Store::new(true);
    run(local, store, None, Ports::default(), shutdown.clone())
}

/// Runs the loop with one check until its row is as wanted; returns the output.
async fn run_until(
    local: &Arc<LocalServices>,
    wanted: impl Fn(&CheckRow) -> bool,
) -> impl Future<Output = String> {
    let local = Arc::clone(local);
    async move {
        let look = async {
            let mut changes = local.changes();
            loop {
                let row = local.read(|rows| rows.check("c").map(|check| check.row.clone()));
                if let Some(row) = row.filter(|row| wanted(row)) {
                    return row.output;
                }
                changes.changed().await.unwrap();
            }
        };
        tokio::time::timeout(Duration::from_secs(10), look)
            .await
            .unwrap()
    }
}

/// Answers each connection with the next text and closes.
async fn server(answers: Vec<&'static str>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let _ = task::spawn("server", async move {
        for answer in answers {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut seen = [0; 1024];
            let _ = stream.read(&mut seen).await;
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn a_tcp_check_passes_while_its_port_is_open() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let local = local();
    let shutdown = Shutdown::new();
    let spec = often(Probe::Tcp {
        address: address.clone(),
    });
    local
        .register(service(), vec![check(spec)], false)
        .await
        .unwrap();
    let running = task::spawn("checks", run_checks(&local, &shutdown));
    let passing = |row: &CheckRow| row.status == CheckStatus::Passing;
    let output = run_until(&local, passing).await.await;
    assert_eq!(output, format!("TCP connect {address}: Success"));
    drop(listener);
    let output = run_until(&local, |row| row.status == CheckStatus::Critical)
        .await
        .await;
    assert!(
        output.starts_with(&format!("dial tcp {address}: ")),
        "{output}"
    );
    shutdown.begin();
    running.join().await.unwrap();
}

#[tokio::test]
async fn a_udp_check_fails_when_the_host_says_that_nobody_listens() {
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let local = local();
    let shutdown = Shutdown::new();
    let spec = CheckSpec {
        timeout: Duration::from_millis(200),
        ..often(Probe::Udp {
            address: address.clone(),
        })
    };
    let checks = vec![check(spec)];
    local.register(service(), checks, false).await.unwrap();
    let _running = task::spawn("checks", run_checks(&local, &shutdown));
    let passing = |row: &CheckRow| row.status == CheckStatus::Passing;
    let output = run_until(&local, passing).await.await;
    assert_eq!(output, format!("UDP connect {address}: Success"));
    drop(socket);
    let critical = |row: &CheckRow| row.status == CheckStatus::Critical;
    let output = run_until(&local, critical).await.await;
    assert!(output.contains("refused"), "{output}");
    shutdown.begin();
}

#[tokio::test]
async fn an_http_check_maps_the_status_and_follows_redirects() {
    let moved = "HTTP/1.1 302 Found\r\nlocation: /new\r\ncontent-length: 0\r\n\r\n";
    let busy = "HTTP/1.1 429 Too Many Requests\r\ncontent-length: 4\r\n\r\nbusy";
    let fine = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nfine";
    let broken = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 0\r\n\r\n";
    let address = server(vec![busy, moved, fine, broken]).await;
    let url = format!("http://user:sec%2Fret@{address}/old");
    let local = local();
    let shutdown = Shutdown::new();
    let spec = often(Probe::Http(HttpProbe {
        url: SecretUrl::new(url),
        ..HttpProbe::default()
    }));
    local
        .register(service(), vec![check(spec)], false)
        .await
        .unwrap();
    let _running = task::spawn("checks", run_checks(&local, &shutdown));
    let output = run_until(&local, |row| row.status == CheckStatus::Warning)
        .await
        .await;
    let url = format!("http://(hidden)@{address}/old");
    assert_eq!(
        output,
        format!("HTTP GET {url}: 429 Too Many Requests Output: busy")
    );
    let output = run_until(&local, |row| row.status == CheckStatus::Passing)
        .await
        .await;
    assert_eq!(output, format!("HTTP GET {url}: 200 OK Output: fine"));
    run_until(&local, |row| row.status == CheckStatus::Critical)
        .await
        .await;
    shutdown.begin();
}

#[tokio::test]
async fn t6_a_redirect_leads_no_further_than_the_check_may_reach() {
    let secret = "HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\nsecret";
    let hidden = server(vec![secret]).await;
    let moved =
        format!("HTTP/1.1 302 Found\r\nlocation: http://{hidden}/\r\ncontent-length: 0\r\n\r\n");
    let published = server(vec![moved.leak()]).await;
    let mut spec = often(Probe::Http(HttpProbe {
        url: SecretUrl::new(format!("http://{published}/")),
        ..HttpProbe::default()
    }));
    spec.reach = Reach::Container {
        own: Some(published.parse().unwrap()),
    };
    let local = local();
    let shutdown = Shutdown::new();
    let mut check = check(spec);
    check.row.status = CheckStatus::Passing;
    local.register(service(), vec![check], false).await.unwrap();
    let _running = task::spawn("checks", run_checks(&local, &shutdown));
    let output = run_until(&local, |row| row.status == CheckStatus::Critical)
        .await
        .await;
    let refused = format!("connecting to {hidden} is not allowed");
    assert!(output.ends_with(&refused), "{output}");
    shutdown.begin();
}

#[tokio::test]
async fn an_expired_ttl_check_turns_critical_and_then_its_service_is_deregistered() {
    let local = local();
    let shutdown = Shutdown::new();
    let spec = CheckSpec {
        probe: Probe::Ttl(Duration::from_millis(300)),
        deregister_after: Some(Duration::from_millis(300)),
        ..CheckSpec::fixed()
    };
    local
        .register(service(), vec![check(spec)], false)
        .await
        .unwrap();
    local.report("c", CheckStatus::Passing, "well".into());
    let _running = task::spawn("checks", run_checks(&local, &shutdown));
    tokio::time::sleep(Duration::from_millis(200)).await;
    let beat = clock::now();
    local.report("c", CheckStatus::Passing, "still well".into());
    let critical = |row: &CheckRow| row.status == CheckStatus::Critical;
    let output = run_until(&local, critical).await.await;
    let said = "TTL expired (last output before timeout follows): still well";
    assert_eq!(output, said);
    assert!(
        beat.elapsed() >= Duration::from_millis(300),
        "the second beat counts"
    );
    let mut changes = local.changes();
    while !local.read(|rows| rows.services.is_empty() && rows.checks.is_empty()) {
        changes.changed().await.unwrap();
    }
    let critical_for = Duration::from_millis(600);
    assert!(
        beat.elapsed() >= critical_for,
        "the service is deregistered only after its check was critical for long enough"
    );
    shutdown.begin();
}
