//! The hop between nodes, draining, and nodes that cannot serve.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use swarmer_core::proxy::protocol::{AgentMessage, HEALTH_PATH, LEAVE_NOTICE};
use swarmer_runtime::task::{block_on, clock, spawn};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Builder;
use tokio::time::{Instant, timeout};

use super::harness::{Backend, Proxy, listen, promptly, site};
use crate::health::close_when_leaving;
use crate::peers::Peers;
use crate::routing_table::{RoutingTable, Shared};
use crate::upstream::{NoTask, Upstreams};

const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\nx";

fn set_tasks(proxy: &Proxy, tasks: &[SocketAddr]) {
    let tasks = [("a.test".to_owned(), tasks.to_vec())];
    proxy.shared.take(AgentMessage::Instances(tasks.into()));
}

async fn wait_for(shared: &Shared, is_so: impl Fn(&RoutingTable) -> bool) {
    let mut updates = shared.view.subscribe();
    drop(
        promptly(updates.wait_for(|view| is_so(view)))
            .await
            .unwrap(),
    );
}

async fn health(proxy: &Proxy) -> u16 {
    let request = format!("GET {HEALTH_PATH} HTTP/1.0\r\n\r\n");
    proxy
        .connect_plain()
        .await
        .exchange(request)
        .await
        .0
        .status()
}

#[tokio::test]
async fn a_draining_task_gets_no_request_through_pooled_connections_or_tunnels() {
    let old = Backend::ok().await;
    let new = Backend::ok().await;
    let near = Proxy::start(vec![(site("a.test"), vec![old.address, new.address])]).await;
    let far = near.behind_another_node().await;
    let post_through_both = async || {
        for proxy in [&near, &far] {
            let mut client = proxy.connect().await;
            for _ in 0..4 {
                assert_eq!(client.exchange(POST).await.0.status(), 200);
            }
        }
    };
    post_through_both().await;
    assert_eq!((old.requests().len(), new.requests().len()), (4, 4));
    set_tasks(&near, &[new.address]);
    wait_for(&far.shared, |view| view.tasks("a.test").len() == 1).await;
    post_through_both().await;
    assert_eq!((old.requests().len(), new.requests().len()), (4, 12));
}

#[tokio::test]
async fn a_request_waits_for_the_replacement_of_the_only_task_on_another_node() {
    let near = Proxy::start(vec![(site("a.test"), Vec::new())]).await;
    let mut client = near.behind_another_node().await.connect().await;
    client.send(POST).await;
    assert!(
        timeout(Duration::from_millis(200), client.head())
            .await
            .is_err()
    );
    set_tasks(&near, &[Backend::ok().await.address]);
    assert_eq!(client.head().await.unwrap().status(), 200);
}

#[tokio::test]
async fn the_error_for_an_unreachable_task_names_its_node_and_address() {
    // A socket that is bound but does not listen refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let closed = socket.local_addr().unwrap();
    let near = Proxy::start(vec![(site("a.test"), vec![closed])]).await;
    let far = near.behind_another_node().await;
    let peers = Arc::new(Peers::default());
    let following = crate::peers::follow_all(Arc::clone(&far.shared), Arc::clone(&peers));
    let _following = spawn("peers", following).abort_on_drop();
    let upstreams = Upstreams::new(&far.shared, &peers);
    let expected = format!("on node s1: cannot connect to {closed}: connection refused");
    promptly(async {
        loop {
            let until = Instant::from_std(clock::now() + Duration::from_millis(200));
            let failed = upstreams.connect("a.test", None, until, || ()).await.err();
            if failed == Some(NoTask::TooLate(expected.clone())) {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_node_that_is_cut_off_fails_fast_unless_a_task_is_starting_on_it() {
    let near = Proxy::start(vec![(site("a.test"), Vec::new())]).await;
    let far = near.behind_another_node().await;
    assert_eq!(health(&far).await, 200);
    let mut waiting = far.connect().await;
    waiting.send(POST).await;
    // The other node closes the connection, and refuses new ones.
    near.shared.take(AgentMessage::Peers(BTreeMap::new()));
    assert_eq!(waiting.head().await.unwrap().status(), 503);
    assert!(
        far.problem()
            .unwrap()
            .contains("cannot reach any other node")
    );
    assert_eq!(health(&far).await, 503);

    set_tasks(&far, &[]);
    assert_eq!(health(&far).await, 200);
    let mut client = far.connect().await;
    client.send(POST).await;
    assert!(
        timeout(Duration::from_millis(200), client.head())
            .await
            .is_err()
    );
    set_tasks(&far, &[Backend::ok().await.address]);
    assert_eq!(client.head().await.unwrap().status(), 200);
}

#[tokio::test]
async fn the_health_path_fails_when_the_node_leaves_and_hides_no_application_s_path() {
    let proxy = Proxy::before(&Backend::ok().await).await;
    assert_eq!(proxy.get("a.test", HEALTH_PATH, &[]).await.1, "ok");
    assert_eq!(
        proxy.get("10.0.0.1:443", HEALTH_PATH, &[]).await.1,
        "healthy\n"
    );
    assert_eq!(health(&proxy).await, 200);
    proxy.shared.take(AgentMessage::Leaving);
    assert_eq!(health(&proxy).await, 503);
    assert_eq!(proxy.get("a.test", "/", &[]).await.1, "ok");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_closes_after_the_notice_and_reports_when_its_requests_have_ended() {
    let shared = Shared::new();
    let serve = AgentMessage::Serve {
        web: true,
        trusted: Vec::new(),
    };
    shared.take(AgentMessage::Sites(Vec::new()));
    shared.take(serve.clone());
    let _closing = spawn("leave", close_when_leaving(Arc::clone(&shared))).abort_on_drop();
    let accepts_and_drains_after = async |pause| {
        tokio::time::sleep(pause).await;
        (shared.now().accepts(), shared.said.borrow().draining)
    };
    let client = Arc::clone(&shared.clients);
    shared.take(AgentMessage::Leaving);
    assert_eq!(
        accepts_and_drains_after(LEAVE_NOTICE / 2).await,
        (true, true)
    );
    assert_eq!(accepts_and_drains_after(LEAVE_NOTICE).await, (false, true));
    drop(client);
    assert_eq!(accepts_and_drains_after(LEAVE_NOTICE).await, (false, false));
    shared.take(serve);
    assert_eq!(
        accepts_and_drains_after(LEAVE_NOTICE * 2).await,
        (true, false)
    );
}

#[tokio::test]
async fn a_response_that_a_reset_cuts_short_is_incomplete_also_through_another_node() {
    for resets in [false, true] {
        let backend = listen(move |mut stream, _| async move {
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream
                .write_all(b"HTTP/1.0 200 OK\r\n\r\nthe first half")
                .await;
            tokio::time::sleep(Duration::from_millis(100)).await;
            let linger = resets.then_some(Duration::ZERO);
            socket2::SockRef::from(&stream).set_linger(linger).unwrap();
        });
        let near = Proxy::start(vec![(site("a.test"), vec![backend.await])]).await;
        let mut client = near.behind_another_node().await.connect().await;
        client.send("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
        let head = client.head().await.unwrap();
        assert_eq!(client.bytes(&head).await.is_none(), resets, "{head:?}");
    }
}

#[tokio::test]
async fn a_node_that_was_removed_from_the_cluster_closes_its_ports() {
    let near = Proxy::before(&Backend::ok().await).await;
    let far = near.behind_another_node().await;
    let members = BTreeMap::clone(&near.shared.now().peers);
    let mut remaining = members.clone();
    remaining.pop_last();
    near.shared.take(AgentMessage::Peers(remaining));
    wait_for(&far.shared, RoutingTable::refuses).await;
    near.shared.take(AgentMessage::Peers(members));
    wait_for(&far.shared, RoutingTable::accepts).await;
}

#[tokio::test]
async fn a_tunnel_runs_on_the_thread_that_opened_it() {
    let backend = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let near = Proxy::start(vec![(site("a.test"), vec![backend.local_addr().unwrap()])]).await;
    let far = near.behind_another_node().await;
    let (opened, is_open) = tokio::sync::oneshot::channel();
    let worker = std::thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        block_on(&runtime, async {
            let until = Instant::from_std(clock::now() + Duration::from_secs(20));
            let upstreams = far.web.forwarder.upstreams();
            let (_, mut tunnel) = upstreams
                .connect("a.test", None, until, || ())
                .await
                .unwrap();
            opened.send(()).unwrap();
            promptly(tunnel.read_u8()).await.unwrap()
        })
    });
    is_open.await.unwrap();
    // The control connection belongs to this thread, which does not return to its runtime any more.
    let (mut task, _) = backend.accept().unwrap();
    std::io::Write::write_all(&mut task, &[7]).unwrap();
    assert_eq!(worker.join().unwrap(), 7);
}

#[tokio::test]
async fn a_download_that_is_not_read_delays_no_other_request_through_the_same_node() {
    let (blocked, mut is_blocked) = tokio::sync::mpsc::unbounded_channel();
    let endless = listen(move |mut stream, _| {
        let blocked = blocked.clone();
        async move {
            let _ = stream.read(&mut [0; 4096]).await;
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n").await.unwrap();
            let part = vec![0; 1 << 20];
            let patience = Duration::from_millis(500);
            while let Ok(written) = timeout(patience, stream.write(&part)).await {
                written.unwrap();
            }
            blocked.send(stream).unwrap();
        }
    });
    let tasks = [
        ("a.test", Backend::ok().await.address),
        ("big.test", endless.await),
    ];
    let near = Proxy::start(tasks.map(|(host, task)| (site(host), vec![task])).into()).await;
    let far = near.behind_another_node().await;
    let mut stalled = far.connect().await;
    stalled
        .send("GET / HTTP/1.1\r\nHost: big.test\r\n\r\n")
        .await;
    let _open = promptly(is_blocked.recv()).await.unwrap();
    assert_eq!(far.get("a.test", "/", &[]).await.1, "ok");
}
