//! The RPC port with misbehaving peers, and with many calls.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::frame::{Frame, Kind};
use super::peer_limits::MAX_UNAUTHENTICATED_FRAME;
use super::*;
use crate::pki::{NodeKey, join_client_config, tls};
use crate::task::{self, Shutdown};

const SOON: Duration = Duration::from_secs(10);

/// Echoes calls and streams. It never answers `wait`, and answers `large` with more than a frame holds.
#[derive(Default)]
struct Echo {
    /// Treats all clients as unauthenticated.
    wary: bool,
    waiting: Arc<AtomicUsize>,
    dropped: Arc<AtomicUsize>,
    connections: AtomicUsize,
}

struct Dropped(Arc<AtomicUsize>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl Handler for Echo {
    fn serve(self: Arc<Self>, _peer: Peer, incoming: Incoming) -> BoxFuture<'static, ()> {
        async move {
            self.connections.fetch_add(1, Ordering::SeqCst);
            if !self.wary {
                incoming.limits().raise();
            }
            if incoming.opening() == Some(b"slow") {
                let mut stream = incoming.into_stream();
                tokio::time::sleep(Duration::from_secs(3)).await;
                while stream.source.next().await.is_ok() {}
                return;
            }
            if incoming.opening().is_some() {
                let mut stream = incoming.into_stream();
                while let Ok(item) = stream.source.next().await {
                    if stream.sink.send(item).await.is_err() {
                        return;
                    }
                }
                return;
            }
            let answer = move |request: Bytes| {
                let waiting = Arc::clone(&self.waiting);
                let dropped = Arc::clone(&self.dropped);
                async move {
                    match &request[..] {
                        b"wait" => {
                            let _dropped = Dropped(dropped);
                            waiting.fetch_add(1, Ordering::SeqCst);
                            std::future::pending().await
                        }
                        b"large" => vec![1; MAX_PAYLOAD + 1],
                        other => other.to_vec(),
                    }
                }
                .boxed()
            };
            incoming.answer(answer).await;
        }
        .boxed()
    }
}

struct Port {
    address: SocketAddr,
    echo: Arc<Echo>,
    shutdown: Shutdown,
}

impl Port {
    async fn open() -> Self {
        Self::of(Echo::default()).await
    }

    async fn of(echo: Echo) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let key = NodeKey::generate().unwrap();
        let config = tls::join_server_config(&key).unwrap();
        let pick: PickConfig = Arc::new(move |_| Some(Arc::clone(&config)));
        let echo = Arc::new(echo);
        let shutdown = Shutdown::new();
        let handler = Arc::clone(&echo) as Arc<dyn Handler>;
        let _ = task::spawn(
            "port",
            serve(listener.into(), pick, handler, shutdown.clone()),
        );
        Self {
            address,
            echo,
            shutdown,
        }
    }

    async fn dial(&self) -> Dialed {
        let config = join_client_config().unwrap();
        dial(self.address, config, SOON).await.unwrap()
    }

    async fn calls(&self) -> Calls {
        Calls::over(self.dial().await)
    }

    async fn assert_answers(&self) {
        let answer = self.calls().await.call(b"there?".to_vec(), SOON).await;
        assert_eq!(answer.unwrap(), &b"there?"[..]);
    }
}

async fn until(what: &str, mut is: impl FnMut() -> bool) {
    let waited = tokio::time::timeout(SOON, async {
        while !is() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited
        .await
        .unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

#[tokio::test]
async fn garbage_before_the_handshake_ends_only_that_connection() {
    let port = Port::open().await;
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0; 4096],
        &[0xff; 4096],
        b"\x16\x03\x01\xff\xff",
        b"",
    ] {
        let mut tcp = TcpStream::connect(port.address).await.unwrap();
        tcp.write_all(garbage).await.unwrap();
        tcp.shutdown().await.unwrap();
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(SOON, tcp.read_to_end(&mut rest)).await;
        assert!(ended.is_ok(), "the connection stays open after {garbage:?}");
    }
    port.assert_answers().await;
}

#[tokio::test]
async fn garbage_after_the_handshake_ends_only_that_connection() {
    let port = Port::open().await;
    let mut long = bytes::BytesMut::new();
    let too_long = u32::try_from(MAX_UNAUTHENTICATED_FRAME + 1).unwrap();
    long.extend_from_slice(&too_long.to_be_bytes());
    for garbage in [&b"\0\0\0\x01\x01"[..], &[0xff; 64], &long] {
        let mut socket = port.dial().await.socket;
        socket.write_all(garbage).await.unwrap();
        socket.flush().await.unwrap();
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(SOON, socket.read_to_end(&mut rest)).await;
        assert!(ended.is_ok() && rest.is_empty());
    }
    assert_eq!(port.echo.connections.load(Ordering::SeqCst), 0);
    port.assert_answers().await;
}

#[tokio::test]
async fn a_stranger_can_not_send_much_at_once() {
    let wary = true;
    let port = Port::of(Echo {
        wary,
        ..Echo::default()
    });
    let port = port.await;
    let calls = port.calls().await;
    let long = calls.call(vec![0; MAX_UNAUTHENTICATED_FRAME], SOON).await;
    assert!(matches!(long, Err(RpcError::Closed { .. })), "{long:?}");
    let calls = port.calls().await;
    let many = join_all((0..17).map(|_| calls.call(b"wait".to_vec(), SOON))).await;
    let closed = |end: &Result<_, _>| matches!(end, Err(RpcError::Closed { .. }));
    assert!(many.iter().all(closed), "{many:?}");
    port.assert_answers().await;
}

#[tokio::test]
async fn a_stream_frame_among_calls_ends_the_connection() {
    let port = Port::open().await;
    let mut socket = port.dial().await.socket;
    let mut bytes = bytes::BytesMut::new();
    Frame::new(Kind::Request, 1, &b"wait"[..]).write_to(&mut bytes);
    Frame::new(Kind::Item, 2, &b"?"[..]).write_to(&mut bytes);
    socket.write_all(&bytes).await.unwrap();
    socket.flush().await.unwrap();
    let mut rest = Vec::new();
    let ended = tokio::time::timeout(SOON, socket.read_to_end(&mut rest)).await;
    assert!(ended.is_ok());
    port.assert_answers().await;
}

#[tokio::test]
async fn a_half_closed_connection_cancels_its_calls() {
    let port = Port::open().await;
    let mut socket = port.dial().await.socket;
    let mut bytes = bytes::BytesMut::new();
    Frame::new(Kind::Request, 1, &b"wait"[..]).write_to(&mut bytes);
    socket.write_all(&bytes).await.unwrap();
    socket.flush().await.unwrap();
    let echo = &port.echo;
    until("the call begins", || {
        echo.waiting.load(Ordering::SeqCst) == 1
    })
    .await;
    socket.shutdown().await.unwrap();
    until("the call is dropped", || {
        echo.dropped.load(Ordering::SeqCst) == 1
    })
    .await;
}

#[tokio::test]
async fn a_call_that_times_out_is_cancelled_on_the_server() {
    let port = Port::open().await;
    let calls = port.calls().await;
    let given_up = calls
        .call(b"wait".to_vec(), Duration::from_millis(200))
        .await;
    assert!(matches!(given_up, Err(RpcError::Timeout { .. })));
    let echo = &port.echo;
    until("the call is dropped", || {
        echo.dropped.load(Ordering::SeqCst) == 1
    })
    .await;
    assert!(!calls.is_closed(), "the connection stays open");
    assert_eq!(
        calls.call(b"next".to_vec(), SOON).await.unwrap(),
        &b"next"[..]
    );
}

#[tokio::test]
async fn concurrent_calls_share_one_connection_and_get_their_own_answers() {
    let port = Port::open().await;
    let calls = port.calls().await;
    let all = (0..5_000_u32).map(|number| {
        let calls = calls.clone();
        async move {
            let text = number.to_string().into_bytes();
            let answer = calls.call(text.clone(), SOON).await.unwrap();
            assert_eq!(answer, text);
        }
    });
    join_all(all).await;
    assert_eq!(port.echo.connections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_message_that_is_too_large_fails_only_its_own_call() {
    let port = Port::open().await;
    let calls = port.calls().await;
    let refused = calls.call(vec![0; MAX_PAYLOAD + 1], SOON).await;
    assert!(
        matches!(refused, Err(RpcError::TooLarge { .. })),
        "{refused:?}"
    );
    let answer = calls.call(b"large".to_vec(), SOON).await.unwrap();
    assert!(answer.is_empty());
    assert_eq!(
        calls.call(b"next".to_vec(), SOON).await.unwrap(),
        &b"next"[..]
    );
}

#[tokio::test]
async fn all_calls_fail_when_the_server_closes_the_connection() {
    let port = Port::open().await;
    let calls = port.calls().await;
    let waiting = (0..10).map(|_| calls.call(b"wait".to_vec(), SOON * 10));
    let waiting = join_all(waiting);
    let go = async {
        let echo = &port.echo;
        until("all wait", || echo.waiting.load(Ordering::SeqCst) == 10).await;
        port.shutdown.begin();
    };
    let (failed, ()) = tokio::join!(waiting, go);
    assert!(
        failed
            .iter()
            .all(|end| matches!(end, Err(RpcError::Closed { .. })))
    );
    assert!(calls.is_closed());
}

/// The kernel of a stopped process still acknowledges what is sent.
#[tokio::test]
async fn a_stopped_process_fails_calls_long_before_their_deadline() {
    let (ours, theirs) = tokio::io::duplex(64 * 1024);
    let calls = Calls::over(Dialed {
        address: SocketAddr::from(([127, 0, 0, 1], 1)),
        certificates: Vec::new(),
        exporter: [0; 32],
        socket: Box::new(ours),
        send_timeout: send_timeout::SendTimeout::default(),
    });
    let begun = task::clock::now();
    let failed = calls.call(b"hello".to_vec(), SOON * 60).await;
    assert!(matches!(failed, Err(RpcError::Closed { .. })), "{failed:?}");
    assert!(begun.elapsed() < SOON);
    drop(theirs);
}

#[tokio::test(start_paused = true)]
async fn a_timed_out_call_ends_the_connection_only_if_the_pings_fail_too() {
    let (ours, _theirs) = tokio::io::duplex(64 * 1024);
    let calls = Calls::over(Dialed {
        address: SocketAddr::from(([127, 0, 0, 1], 1)),
        certificates: Vec::new(),
        exporter: [0; 32],
        socket: Box::new(ours),
        send_timeout: send_timeout::SendTimeout::default(),
    });
    let late = calls.call(b"hello".to_vec(), SOON / 10).await;
    assert!(matches!(late, Err(RpcError::Timeout { .. })), "{late:?}");
    assert!(!calls.is_closed());
    until("the connection ends", || calls.is_closed()).await;
}

#[tokio::test]
async fn a_stream_carries_items_both_ways() {
    let port = Port::open().await;
    let mut stream = FrameStream::open(port.dial().await, b"open".to_vec())
        .await
        .unwrap();
    for item in ["one", "two"] {
        stream.sink.send(item.as_bytes().to_vec()).await.unwrap();
        assert_eq!(stream.source.next().await.unwrap(), item.as_bytes());
    }
    let refused = stream.sink.send(vec![0; MAX_PAYLOAD + 1]).await;
    assert!(matches!(refused, Err(RpcError::TooLarge { .. })));
}

#[tokio::test]
async fn a_receiver_that_stops_reading_fails_a_stream_unless_that_is_allowed() {
    let port = Port::open().await;
    let send = async |is_allowed: bool| {
        let mut stream = FrameStream::open(port.dial().await, b"slow".to_vec()).await?;
        // The usual timeout is shortened, so that the test does not take 10 s.
        stream.sink.timeout.set(Duration::from_millis(500));
        if is_allowed {
            stream.sink.allow_slow_receiver(true);
        }
        for _ in 0..256 {
            stream.sink.send(vec![0; 64 * 1024]).await?;
        }
        Ok::<_, RpcError>(())
    };
    let (usual, allowed) = tokio::join!(send(false), send(true));
    assert!(matches!(usual, Err(RpcError::Closed { .. })), "{usual:?}");
    allowed.unwrap();
}
