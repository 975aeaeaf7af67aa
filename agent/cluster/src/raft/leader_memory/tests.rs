//! Tests what the leader's memory keeps within a term, and forgets in the next.

use super::*;

fn id(number: u128) -> NodeId {
    NodeId::from_u128(number)
}

fn session(number: u128) -> SessionId {
    SessionId::from_u128(number)
}

#[test]
fn r7_renewals_of_an_earlier_term_do_not_end_a_session() {
    let memory = LeaderMemory::default();
    let alive = BTreeSet::from([session(1)]);
    memory.lead(3, [].into_iter(), id(1));
    assert!(memory.renew_session(session(1)));
    let first = memory.expire_sessions(&alive, |renewed, now| {
        assert!(renewed[&session(1)] <= now);
        Vec::new()
    });
    assert!(first.is_empty());
    std::thread::sleep(Duration::from_millis(20));
    // Another server led in term 4 and received the renewals. Now this server leads again.
    memory.lead(5, [].into_iter(), id(1));
    memory.expire_sessions(&alive, |renewed, now| {
        assert_eq!(renewed[&session(1)], now, "it counts from now");
        Vec::new()
    });
}

#[test]
fn r7_a_session_whose_end_is_proposed_cannot_be_renewed() {
    let memory = LeaderMemory::default();
    let alive = BTreeSet::from([session(1), session(2)]);
    memory.lead(3, [].into_iter(), id(1));
    memory.expire_sessions(&alive, |_, _| vec![session(1)]);
    assert!(!memory.renew_session(session(1)));
    assert!(memory.renew_session(session(2)));
    memory.lead(4, [].into_iter(), id(1));
    assert!(
        memory.renew_session(session(1)),
        "a new term knows nothing of it"
    );
}

#[test]
fn l4_only_the_last_leader_counts_as_the_deposed_one() {
    let memory = LeaderMemory::default();
    memory.heard_from(id(2), 3);
    memory.lead(4, [].into_iter(), id(1));
    assert_eq!(
        memory.take_predecessor().map(|heard| heard.leader),
        Some(id(2))
    );
    memory.lead(5, [].into_iter(), id(1));
    assert_eq!(memory.take_predecessor(), None, "this one led before");
}

#[test]
fn a_leader_that_steps_down_had_a_leader_until_its_last_quorum() {
    let memory = LeaderMemory::default();
    let confirmed = clock::now().checked_sub(Duration::from_secs(1));
    assert_eq!(memory.last_contact(confirmed), None, "it never led");
    memory.heard_from(id(2), 3);
    memory.lead(4, [].into_iter(), id(1));
    assert_eq!(memory.last_contact(None), None);
    assert_eq!(memory.last_contact(confirmed), confirmed);
    memory.heard_from(id(3), 5);
    assert!(memory.last_contact(confirmed) > confirmed);
}

#[test]
fn l4_unreachable_nodes_are_reported_only_for_the_requested_term() {
    let memory = LeaderMemory::default();
    memory.lead(4, [].into_iter(), id(1));
    memory.with_table(|table, now| {
        table.plan(
            now,
            &swarmer_plan::leases::table::Timing {
                lease: Duration::from_secs(2),
                session_grace: Duration::from_secs(8),
                grace: Duration::from_secs(30),
                reap: Duration::from_secs(600),
            },
            [].into_iter(),
        )
    });
    assert!(memory.unheard(3).is_empty());
    assert!(memory.unheard(4).is_empty());
}
