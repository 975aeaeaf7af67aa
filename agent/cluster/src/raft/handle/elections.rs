//! The election timer. It replaces openraft's, which cannot back off, and which counts the time during which this
//! server itself was paused or was waiting for its disk.

use std::time::Duration;

use openraft::Instant as _;
use openraft::type_config::alias::InstantOf;
use tokio::sync::watch;

use super::Inner;
use crate::raft::types::{TypeConfig, Vote};
use swarmer_runtime::task::{Backoff, clock};

/// A follower votes for nobody else for this long after it has heard from its leader. The leader accepts writes for
/// this long after it has sent a heartbeat that a quorum has answered, so this must exceed two round trips.
pub(super) const LEADER_LEASE: Duration = Duration::from_millis(800);
/// After the leader's lease has ended, a follower waits between half and all of this time, then starts an election.
const JITTER: Duration = Duration::from_millis(200);
/// The first and the longest pause between PreVote requests that find no quorum. PreVote requests change nothing, and
/// need no disk write.
const FIRST_RETRY: Duration = Duration::from_millis(40);
const LAST_RETRY: Duration = Duration::from_secs(1);
/// The timeout for an election that has begun. It doubles after each election that ends without a leader. Only the
/// candidate has to wait for the voters' fsyncs, so the other servers wait half as long.
const FIRST_ELECTION: Duration = Duration::from_secs(2);
const LAST_ELECTION: Duration = Duration::from_secs(8);
/// The timer runs in steps, so a pause of this server counts as one step at most.
const STEP: Duration = Duration::from_millis(200);

/// Runs the election timer until Raft stops. No election starts while `allowed` is false (E3, R13).
pub(super) async fn run(raft: Inner, mut allowed: watch::Receiver<bool>) {
    let mut timer = Timer::new();
    let mut listened = Duration::ZERO;
    while let Some(seen) = observe(&raft).await {
        let is_allowed = *allowed.borrow_and_update();
        // Only openraft's timer can end a leadership transfer that has failed.
        let uses_own_timer = is_allowed && seen.leads;
        if raft.runtime_config().is_elect_enabled() != uses_own_timer {
            raft.runtime_config().elect(uses_own_timer);
        }
        timer.advance(seen, listened);
        if is_allowed && timer.start_if_due() {
            let _ = raft.trigger().elect(true).await;
        }
        let step = timer.next_step();
        let begun = clock::now();
        tokio::select! {
            () = tokio::time::sleep(step) => {}
            Ok(()) = allowed.changed() => {}
        }
        listened = begun.elapsed().min(step);
    }
}

#[derive(Clone, Copy)]
struct Observation {
    /// The vote is committed if its candidate has become the leader.
    vote: Vote,
    leads: bool,
    is_candidate: bool,
    /// When the leader's last message arrived, and how long ago that was.
    heard: Option<InstantOf<TypeConfig>>,
    idle: Duration,
}

/// Reads Raft's state. Raft answers only after it has synced its vote and handled the messages that were waiting.
async fn observe(raft: &Inner) -> Option<Observation> {
    let seen = raft.with_raft_state(|state| {
        let heard = state.vote_last_modified();
        Observation {
            vote: *state.vote_ref(),
            leads: state.server_state.is_leader(),
            is_candidate: state.server_state.is_candidate(),
            heard,
            idle: heard.map_or(Duration::ZERO, |at| at.elapsed()),
        }
    });
    seen.await.ok()
}

struct Timer {
    last: Option<Observation>,
    remaining: Duration,
    jitter: Backoff,
    retries: Backoff,
    elections: Backoff,
}

impl Timer {
    fn new() -> Self {
        let backoff = |first, last| Backoff::new(clock::scaled(first), clock::scaled(last));
        Self {
            last: None,
            remaining: Duration::ZERO,
            jitter: backoff(JITTER, JITTER),
            retries: backoff(FIRST_RETRY, LAST_RETRY),
            elections: backoff(FIRST_ELECTION, LAST_ELECTION),
        }
    }

    /// `listened` is the time for which this server has run since the previous observation.
    fn advance(&mut self, seen: Observation, listened: Duration) {
        let last = self.last.replace(seen);
        let is_new_vote = last.is_none_or(|last| last.vote != seen.vote);
        let is_heard = seen.leads || last.is_some_and(|last| last.heard != seen.heard);
        if seen.vote.committed && (is_new_vote || is_heard) {
            // The time spent syncing a new vote does not count as time without a message from the leader.
            let idle = if is_new_vote {
                Duration::ZERO
            } else {
                seen.idle.min(listened)
            };
            self.remaining = clock::scaled(LEADER_LEASE) + self.jitter.next_delay() - idle;
            self.retries.reset();
            self.elections.reset();
        } else if is_new_vote && last.is_some() {
            let timeout = self.elections.next_delay();
            self.remaining = if seen.is_candidate {
                timeout
            } else {
                timeout / 2
            };
            self.retries.reset();
        } else {
            self.remaining = self.remaining.saturating_sub(listened);
        }
    }

    fn start_if_due(&mut self) -> bool {
        let is_due = self.remaining.is_zero();
        if is_due {
            self.remaining = self.retries.next_delay();
        }
        is_due
    }

    /// Returns the next sleep. The last step is not aligned to the common beat, so that the servers' timers do not
    /// expire together.
    fn next_step(&self) -> Duration {
        if self.remaining.is_zero() || self.remaining > STEP {
            clock::on_beat(STEP)
        } else {
            self.remaining
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::NodeId;

    use super::*;

    const TICK: Duration = Duration::from_millis(10);

    fn candidate(term: u64) -> Observation {
        Observation {
            vote: Vote::new(term, NodeId::from_u128(1)),
            leads: false,
            is_candidate: true,
            heard: None,
            idle: Duration::ZERO,
        }
    }

    fn leader(term: u64) -> Observation {
        Observation {
            vote: Vote::new_committed(term, NodeId::from_u128(1)),
            ..candidate(term)
        }
    }

    /// The milliseconds until the timer expires, if nothing changes after `seen`.
    fn expiry(timer: &mut Timer, seen: Observation) -> u128 {
        let mut waited = Duration::ZERO;
        timer.advance(seen, TICK);
        while !timer.start_if_due() {
            timer.advance(seen, TICK);
            waited += TICK;
        }
        waited.as_millis()
    }

    #[test]
    fn r4_failed_elections_back_off_until_there_is_a_leader() {
        let mut timer = Timer::new();
        assert_eq!(expiry(&mut timer, candidate(0)), 0, "at the start");
        for (term, least) in [(1, 1000), (2, 2000), (3, 4000), (4, 4000)] {
            let waited = expiry(&mut timer, candidate(term));
            assert!((least..=2 * least).contains(&waited), "{term}: {waited}");
        }
        assert!((900..=1000).contains(&expiry(&mut timer, leader(4))));
        assert!((1000..=2000).contains(&expiry(&mut timer, candidate(5))));
    }

    #[test]
    fn r4_a_voter_waits_less_for_a_failed_election_than_its_candidate() {
        let mut timer = Timer::new();
        expiry(&mut timer, leader(1));
        let voter = Observation {
            is_candidate: false,
            ..candidate(2)
        };
        assert!((500..=1000).contains(&expiry(&mut timer, voter)));
    }

    #[test]
    fn a_server_without_a_quorum_keeps_asking_at_least_once_a_second() {
        let mut timer = Timer::new();
        expiry(&mut timer, leader(1));
        let pauses: Vec<u128> = (0..10).map(|_| expiry(&mut timer, leader(1))).collect();
        assert!(
            pauses[0] <= 40 && (490..=1000).contains(&pauses[9]),
            "{pauses:?}"
        );
    }

    #[test]
    fn a_pause_of_this_server_is_not_the_leader_s_silence() {
        let mut timer = Timer::new();
        timer.advance(leader(1), TICK);
        let after_pause = Observation {
            heard: Some(InstantOf::<TypeConfig>::now()),
            idle: Duration::from_secs(5),
            ..leader(1)
        };
        assert!(expiry(&mut timer, after_pause) >= 890);
    }
}
