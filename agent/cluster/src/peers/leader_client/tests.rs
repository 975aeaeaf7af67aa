use super::*;
use swarmer_core::model::ClusterId;

const SERVER: NodeId = NodeId::from_u128(1);
const OTHER: NodeId = NodeId::from_u128(2);

fn worker() -> Arc<LeaderClient> {
    let peers = Peers::new(
        ClusterId::from_u128(7),
        Arc::new(|| unreachable!("no calls")),
    );
    let me = (NodeId::from_u128(9), BootId(1));
    LeaderClient::new(me, Store::new(false), peers, None, Arc::default())
}

#[tokio::test]
async fn r7_a_node_has_a_leader_while_that_renews_its_lease() {
    let worker = worker();
    assert_eq!(worker.contact().leader, None);
    assert!(worker.contact().problem().is_some());
    worker.heard_server(SERVER, Some(OTHER), Duration::ZERO);
    worker.confirmed(clock::now());
    assert_eq!(worker.contact().leader, Some(OTHER));
    assert_eq!(worker.contact().problem(), None);

    // If one server has no leader, the others may still have one.
    worker.heard_server(SERVER, None, Duration::from_secs(60));
    assert_eq!(worker.contact().leader, Some(OTHER));
    assert!(worker.is_led());

    // A server may go on naming a leader that is dead or has no quorum.
    let earlier = clock::now().checked_sub(Duration::from_secs(12)).unwrap();
    worker.heard_server(SERVER, Some(OTHER), Duration::ZERO);
    worker.confirmed(earlier);
    assert_eq!(worker.contact().leader, None);
    let problem = worker.contact().problem().unwrap();
    assert!(problem.starts_with("no leader for 12 s"), "{problem}");
    assert!(!worker.is_led());
}
