//! Tests the pipeline over a real TCP connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use openraft::Vote;
use tokio::net::TcpListener;

use super::*;
use crate::raft::format::AppendReply;
use swarmer_core::model::NodeId;
use swarmer_runtime::pki::{NodeKey, join_client_config, tls};
use swarmer_runtime::rpc::{Handler, Incoming, Peer, PickConfig, dial, serve};
use swarmer_runtime::task::{self, Shutdown};

const SOON: Duration = Duration::from_secs(10);

/// A follower that accepts appends, but answers only after `batch` of them.
struct Follower {
    batch: usize,
    connections: AtomicUsize,
}

impl Handler for Follower {
    fn serve(self: Arc<Self>, _peer: Peer, incoming: Incoming) -> BoxFuture<'static, ()> {
        async move {
            self.connections.fetch_add(1, Ordering::SeqCst);
            let mut stream = incoming.into_stream();
            let mut owed = 0;
            while stream.source.next().await.is_ok() {
                owed += 1;
                if owed < self.batch {
                    continue;
                }
                for _ in 0..std::mem::take(&mut owed) {
                    let yes: AppendAnswer = Ok(AppendReply::Matching(None));
                    let bytes = postcard::to_vec(&yes).unwrap();
                    if stream.sink.send(bytes).await.is_err() {
                        return;
                    }
                }
            }
        }
        .boxed()
    }
}

async fn follower(batch: usize) -> (Arc<Follower>, Line) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let config = tls::join_server_config(&NodeKey::generate().unwrap()).unwrap();
    let pick: PickConfig = Arc::new(move |_| Some(Arc::clone(&config)));
    let follower = Arc::new(Follower {
        batch,
        connections: AtomicUsize::new(0),
    });
    let handler = Arc::clone(&follower) as Arc<dyn Handler>;
    let _ = task::spawn(
        "follower",
        serve(listener.into(), pick, handler, Shutdown::new()),
    );
    let dialed = dial(address, join_client_config().unwrap(), SOON)
        .await
        .unwrap();
    let stream = FrameStream::open(dialed, Vec::new()).await.unwrap();
    (follower, Line::new(stream))
}

fn appends(count: usize) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin + Send {
    let request = AppendEntriesRequest {
        vote: Vote::new_committed(1, NodeId::from_u128(1)),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    futures_util::stream::iter(std::iter::repeat_n(request, count))
}

async fn answers(line: &mut Option<Line>, count: usize) -> usize {
    let all = pipeline(line, appends(count)).collect::<Vec<_>>();
    let all = tokio::time::timeout(SOON, all).await.unwrap();
    all.into_iter()
        .filter(|answer| matches!(answer, Ok(Ok(None))))
        .count()
}

/// If appends waited for answers, the first answer would never come.
#[tokio::test]
async fn r4_appends_are_sent_before_the_answers_to_earlier_ones_have_come() {
    let (_, line) = follower(10).await;
    assert_eq!(answers(&mut Some(line), 30).await, 30);
}

#[tokio::test]
async fn r4_heartbeats_share_a_connection() {
    let (follower, line) = follower(1).await;
    let mut line = Some(line);
    for _ in 0..20 {
        assert_eq!(answers(&mut line, 1).await, 1);
    }
    assert_eq!(follower.connections.load(Ordering::SeqCst), 1);
}

/// The next call must not receive the answer to the abandoned append.
#[tokio::test]
async fn r4_a_stream_with_an_abandoned_append_is_not_used_again() {
    let (_, line) = follower(2).await;
    let mut line = Some(line);
    let abandoned = tokio::time::timeout(Duration::from_millis(50), async {
        pipeline(&mut line, appends(1)).next().await
    });
    assert!(abandoned.await.is_err());
    assert!(!line.unwrap().is_usable());
}

#[tokio::test]
async fn a_stream_waits_for_a_slow_follower_but_not_for_ever() {
    let (_, line) = follower(2).await;
    let mut line = Some(line);
    tokio::time::pause();
    let begun = clock::now();
    assert!(
        pipeline(&mut line, appends(1))
            .next()
            .await
            .unwrap()
            .is_err()
    );
    assert!(clock::now() - begun >= Duration::from_secs(30));
    assert!(line.is_none());
}
