//! L1 to L4 as scripts: which events follow from which renewals.

use std::net::Ipv4Addr;

use swarmer_core::model::{ClusterTime, KeyFingerprint, Name, Ports, Role};

use super::*;

const TIMING: Timing = Timing {
    lease: Duration::from_secs(2),
    session_grace: Duration::from_secs(8),
    grace: Duration::from_secs(30),
    reap: Duration::from_secs(600),
};
const TICK: Duration = Duration::from_millis(100);
const NODE: NodeId = NodeId::from_u128(1);
const RELAY: NodeId = NodeId::from_u128(9);

fn secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

fn stream(boot: u64, number: u64) -> StreamId {
    StreamId {
        boot: BootId(boot),
        number,
        via: RELAY,
    }
}

fn member(status: MemberStatus) -> Member {
    Member {
        id: NODE,
        name: Name::new("n").unwrap(),
        role: Role::Worker,
        address: Ipv4Addr::LOCALHOST.into(),
        ports: Ports {
            rpc: 0,
            http: 0,
            https: 0,
            dns: 0,
            registry: 0,
            docker: 0,
        },
        key: KeyFingerprint([1; 32]),
        boot: Some(BootId(1)),
        status,
        since: ClusterTime::default(),
        version: String::new(),
    }
}

/// A leader with one member, whose proposals are applied at once.
struct Leader {
    table: LeaseTable,
    member: Member,
    now: Duration,
    events: Vec<(Duration, LeaseEvent)>,
}

impl Leader {
    /// Just elected. The member has this status.
    fn elected(status: MemberStatus) -> Self {
        let mut leader = Self {
            table: LeaseTable::default(),
            member: member(status),
            now: secs(1000.0),
            events: Vec::new(),
        };
        leader.elect(None);
        leader
    }

    fn elect(&mut self, deposed: Option<(NodeId, Duration)>) {
        let now = self.now;
        let member = [&self.member];
        self.table.restart(now, member.into_iter(), deposed);
    }

    fn renews(&mut self, stream: StreamId) -> Renewal {
        self.table.heard(NODE, stream, self.now, TIMING.lease)
    }

    fn tick(&mut self) -> Vec<(NodeId, BootId, LeaseEvent)> {
        self.table
            .plan(self.now, &TIMING, [&self.member].into_iter())
    }

    /// Lets `seconds` pass, tick by tick; the node renews on `stream`, if there is one.
    fn passes(&mut self, seconds: f64, stream: Option<StreamId>) {
        let end = self.now + secs(seconds);
        while self.now < end {
            self.now += TICK;
            if let Some(stream) = stream {
                self.renews(stream);
            }
            for (node, boot, event) in self.tick() {
                self.apply(boot, event);
                self.table.settle(node, event, Some(true), self.now);
            }
        }
    }

    fn apply(&mut self, boot: BootId, event: LeaseEvent) {
        self.events.push((self.now, event));
        self.member.status = match event {
            LeaseEvent::Held => {
                self.member.boot = Some(boot);
                MemberStatus::Alive
            }
            LeaseEvent::Lapsed | LeaseEvent::Silent => MemberStatus::Lapsed,
            LeaseEvent::Failed => MemberStatus::Failed,
            LeaseEvent::Leaving => MemberStatus::Leaving,
        };
    }

    /// The events so far, with the seconds since `from`.
    fn since(&self, from: Duration) -> Vec<(u64, LeaseEvent)> {
        let events = self.events.iter();
        events
            .map(|(at, event)| (at.saturating_sub(from).as_secs(), *event))
            .collect()
    }
}

#[test]
fn l1_silence_has_three_time_outs() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(5.0, Some(stream(1, 1)));
    let silent = leader.now;
    leader.passes(700.0, None);
    let three = [
        (2, LeaseEvent::Lapsed),
        (8, LeaseEvent::Silent),
        (30, LeaseEvent::Failed),
    ];
    assert_eq!(leader.since(silent), three);
    let reap = |now| {
        let member = [&leader.member].into_iter();
        leader.table.to_reap(now, &TIMING, member)
    };
    assert!(reap(silent + TIMING.reap).is_empty());
    assert_eq!(reap(silent + TIMING.reap + TICK), [NODE]);
}

#[test]
fn l1_the_leader_knows_when_the_next_lease_expires() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    let left = |leader: &Leader, later: f64| {
        let now = leader.now + secs(later);
        leader.table.until_next_expiry(now, TIMING.lease)
    };
    leader.passes(1.0, Some(stream(1, 1)));
    leader.passes(1.5, None);
    assert_eq!(left(&leader, 0.0), Some(secs(0.5)));
    assert_eq!(left(&leader, 0.75), Some(Duration::ZERO), "not planned yet");
    leader.passes(1.0, None);
    assert_eq!(left(&leader, 0.0), None, "it has ended");
}

#[test]
fn l1_a_closed_connection_is_noticed_at_once() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(1.0, Some(stream(1, 1)));
    leader.table.closed(NODE, stream(1, 1));
    let closed = leader.now;
    leader.passes(0.2, None);
    assert_eq!(leader.since(closed), [(0, LeaseEvent::Lapsed)]);
    leader.passes(0.3, Some(stream(1, 2)));
    assert_eq!(
        leader.events.last().unwrap().1,
        LeaseEvent::Held,
        "cheap and reversible"
    );
}

#[test]
fn l2_a_restart_keeps_the_lease_for_ten_seconds() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(1.0, Some(stream(1, 1)));
    leader.table.restarting(NODE, leader.now);
    leader.table.closed(NODE, stream(1, 1));
    leader.passes(9.5, None);
    assert!(leader.events.is_empty(), "{:?}", leader.events);
    let mut late = Leader::elected(MemberStatus::Alive);
    late.passes(1.0, Some(stream(1, 1)));
    late.table.restarting(NODE, late.now);
    let told = late.now;
    late.passes(12.0, None);
    assert_eq!(late.since(told)[0], (10, LeaseEvent::Lapsed));
    leader.passes(0.3, Some(stream(2, 1)));
    let (_, event) = leader.events[0];
    assert_eq!(
        (event, leader.member.boot),
        (LeaseEvent::Held, Some(BootId(2)))
    );
}

#[test]
fn l2_a_new_process_of_a_node_that_was_leaving_is_alive() {
    let mut leader = Leader::elected(MemberStatus::Leaving);
    leader.passes(5.0, Some(stream(1, 1)));
    assert!(leader.events.is_empty(), "{:?}", leader.events);
    leader.table.closed(NODE, stream(1, 1));
    leader.passes(0.3, Some(stream(2, 1)));
    assert_eq!(
        (leader.member.status, leader.member.boot),
        (MemberStatus::Alive, Some(BootId(2)))
    );
}

#[test]
fn l2_after_three_losses_in_a_minute_a_node_must_be_stable_first() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    let mut number = 0;
    for _ in 0..3 {
        number += 1;
        leader.passes(2.0, Some(stream(1, number)));
        leader.table.closed(NODE, stream(1, number));
        leader.passes(0.2, None);
    }
    assert_eq!(leader.member.status, MemberStatus::Lapsed);
    let back = leader.now;
    leader.passes(29.0, Some(stream(1, 9)));
    assert_eq!(leader.member.status, MemberStatus::Lapsed);
    let (_, _, left) = leader.table.ages(leader.now).next().unwrap();
    assert!(left.is_some_and(|left| left <= secs(1.5)), "{left:?}");
    leader.passes(2.0, Some(stream(1, 9)));
    assert_eq!(leader.table.ages(leader.now).next().unwrap().2, None);
    let last = leader.since(back);
    assert_eq!(last.last(), Some(&(30, LeaseEvent::Held)));
}

#[test]
fn l3_only_the_end_of_the_newest_connection_counts() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.renews(stream(1, 1));
    leader.renews(stream(1, 2));
    leader.table.closed(NODE, stream(1, 1));
    let elsewhere = StreamId {
        via: NodeId::from_u128(8),
        ..stream(1, 2)
    };
    leader.table.closed(NODE, elsewhere);
    leader.passes(1.0, None);
    assert!(leader.events.is_empty());
    assert_eq!(leader.renews(stream(1, 1)), Renewal::Outdated);
}

#[test]
fn l3_a_pause_of_the_leader_does_not_count_as_silence() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(1.0, Some(stream(1, 1)));
    leader.now += secs(20.0);
    assert!(leader.tick().is_empty(), "the leader was paused");
    leader.passes(1.8, None);
    assert!(leader.events.is_empty());
    leader.passes(0.5, None);
    assert_eq!(leader.events[0].1, LeaseEvent::Lapsed);
}

#[test]
fn t7_a_second_process_with_the_same_key_is_refused_while_the_first_renews() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    assert_eq!(leader.renews(stream(1, 1)), Renewal::Accepted);
    assert_eq!(
        leader.renews(stream(2, 1)),
        Renewal::DuplicateProcess(BootId(1))
    );
    leader.passes(2.1, None);
    assert_eq!(leader.renews(stream(2, 1)), Renewal::Accepted);
}

#[test]
fn l4_an_election_restarts_all_leases_except_the_previous_leaders() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(1.9, None);
    assert!(leader.events.is_empty());
    let mut other = Leader::elected(MemberStatus::Alive);
    let died = other.now.saturating_sub(secs(1.5));
    other.elect(Some((NODE, died)));
    let elected = other.now;
    other.passes(1.0, None);
    assert_eq!(other.since(elected), [(0, LeaseEvent::Lapsed)]);
    assert!(other.events[0].0 >= died + TIMING.lease);
}

#[test]
fn l4_leases_start_when_the_followers_know_their_slow_new_leader() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    for _ in 0..30 {
        leader.table.await_quorum(leader.now);
        leader.now += TICK;
    }
    let known = leader.now;
    leader.passes(2.5, None);
    assert_eq!(leader.since(known), [(2, LeaseEvent::Lapsed)]);
}

#[test]
fn l4_a_silent_node_gets_one_lease_and_not_one_per_election() {
    let mut again = Leader::elected(MemberStatus::Alive);
    let first = again.now;
    for _ in 0..3 {
        again.passes(0.9, None);
        again.elect(None);
    }
    assert_eq!(again.since(first), [(2, LeaseEvent::Lapsed)]);
    // Another leader asks the first one which nodes it had not heard.
    let mut first = Leader::elected(MemberStatus::Alive);
    first.passes(1.5, None);
    let unheard: Vec<_> = first.table.unheard(first.now).collect();
    assert_eq!(unheard, [(NODE, secs(1.5))]);
    let mut second = Leader::elected(MemberStatus::Alive);
    second
        .table
        .inherit(NODE, second.now.saturating_sub(unheard[0].1));
    let elected = second.now;
    second.passes(0.7, None);
    assert_eq!(second.since(elected), [(0, LeaseEvent::Lapsed)]);
    // The lease of a node that was heard restarts.
    let mut heard = Leader::elected(MemberStatus::Alive);
    heard.renews(stream(1, 1));
    assert_eq!(heard.table.unheard(heard.now).count(), 0);
    heard.table.inherit(NODE, secs(0.0));
    heard.passes(1.8, None);
    assert!(heard.events.is_empty());
}

#[test]
fn r7_renewals_are_refused_while_the_end_of_the_lease_is_proposed() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.renews(stream(1, 1));
    leader.table.closed(NODE, stream(1, 1));
    leader.now += TICK;
    assert_eq!(leader.tick()[0].2, LeaseEvent::Lapsed);
    assert_eq!(leader.renews(stream(1, 2)), Renewal::Ending);
    // No quorum answered in time: the entry may still be committed.
    leader
        .table
        .settle(NODE, LeaseEvent::Lapsed, None, leader.now);
    assert_eq!(leader.renews(stream(1, 2)), Renewal::Ending);
    leader.now += TICK;
    assert_eq!(
        leader.tick()[0].2,
        LeaseEvent::Lapsed,
        "it is proposed again"
    );
    leader
        .table
        .settle(NODE, LeaseEvent::Lapsed, Some(true), leader.now);
    assert_eq!(leader.renews(stream(1, 2)), Renewal::Accepted);
}

#[test]
fn l1_the_end_of_sessions_is_proposed_again_if_its_result_is_unknown() {
    let mut leader = Leader::elected(MemberStatus::Lapsed);
    leader.now += TIMING.session_grace + TICK;
    // Ticks without a pause.
    leader.table.last_tick = Some(leader.now.saturating_sub(TICK));
    assert_eq!(leader.tick()[0].2, LeaseEvent::Silent);
    leader
        .table
        .settle(NODE, LeaseEvent::Silent, None, leader.now);
    leader.now += TICK;
    assert_eq!(leader.tick()[0].2, LeaseEvent::Silent);
    leader
        .table
        .settle(NODE, LeaseEvent::Silent, Some(true), leader.now);
    leader.now += TICK;
    assert!(leader.tick().is_empty());
}

#[test]
fn r7_renewals_are_refused_while_the_removal_of_the_node_is_proposed() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(1.0, Some(stream(1, 1)));
    let heard = leader.now;
    leader.passes(3.0, None);
    assert!(
        !leader.table.begin_removal(NODE, heard - TICK * 2),
        "it was heard after that"
    );
    assert!(leader.table.begin_removal(NODE, leader.now));
    let renew = |leader: &mut Leader| {
        let now = leader.now;
        leader.table.heard(NODE, stream(1, 2), now, TIMING.lease)
    };
    assert_eq!(renew(&mut leader), Renewal::Ending);
    // The result of an earlier lease event does not change that.
    leader
        .table
        .settle(NODE, LeaseEvent::Failed, Some(true), leader.now);
    assert_eq!(
        renew(&mut leader),
        Renewal::Ending,
        "its removal may still be committed"
    );
    leader.table.cancel_removal(NODE);
    assert_eq!(renew(&mut leader), Renewal::Accepted);
}

#[test]
fn a_node_that_dies_while_leaving_is_removed_after_reap() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(1.0, Some(stream(1, 1)));
    leader.member.status = MemberStatus::Leaving;
    let silent = leader.now;
    let member = [leader.member.clone()];
    let reap = |now| leader.table.to_reap(now, &TIMING, member.iter());
    assert!(reap(silent + TIMING.reap - TICK).is_empty());
    assert_eq!(reap(silent + TIMING.reap + TICK * 2), [NODE]);
}

#[test]
fn l2_a_leader_without_a_quorum_counts_no_loss_against_a_node() {
    let mut leader = Leader::elected(MemberStatus::Alive);
    leader.passes(2.0, Some(stream(1, 1)));
    leader.now += secs(0.1);
    for _ in 0..200 {
        leader.now += TICK;
        let members = [leader.member.clone()];
        for (node, _, event) in leader.table.plan(leader.now, &TIMING, members.iter()) {
            assert_eq!(event, LeaseEvent::Lapsed);
            leader.table.settle(node, event, Some(false), leader.now);
        }
    }
    // The quorum is back, and the end of the lease is committed after all.
    leader.passes(0.1, None);
    assert_eq!(leader.member.status, MemberStatus::Lapsed);
    leader.passes(0.3, Some(stream(1, 2)));
    assert_eq!(leader.member.status, MemberStatus::Alive);
}
