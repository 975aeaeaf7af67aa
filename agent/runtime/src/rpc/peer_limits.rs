//! The limits of one connection: frame size, concurrent calls and unsent response bytes. The first two are low until
//! the peer has authenticated.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::frame::MAX_FRAME;

/// Shared by a connection's reader and its handler.
#[derive(Clone, Debug)]
pub struct PeerLimits(Arc<Limits>);

#[derive(Debug)]
struct Limits {
    frame: AtomicUsize,
    calls: AtomicUsize,
    unsent: AtomicUsize,
}

/// The most bytes of responses that may wait for the peer to read them. Without this limit, a peer that sends requests
/// faster than it reads responses would exhaust the memory.
const MAX_UNSENT: usize = 64 * 1024 * 1024;
/// Responses up to this size are exempt from `MAX_UNSENT`.
const SMALL: usize = 16 * 1024;
/// The limit on concurrent calls. It exceeds any burst of woken blocking queries on one connection.
pub(super) const MAX_CALLS: usize = 65_536;
/// The frame size limit for a peer without a certificate.
pub(super) const MAX_UNAUTHENTICATED_FRAME: usize = 8 * 1024;
const MAX_UNAUTHENTICATED_CALLS: usize = 16;
/// The frame size limit for a peer that has no certificate, but has proved that it knows a token.
const MAX_JOIN_FRAME: usize = 1024 * 1024;

impl PeerLimits {
    fn new(frame: usize, calls: usize) -> Self {
        Self(Arc::new(Limits {
            frame: AtomicUsize::new(frame),
            calls: AtomicUsize::new(calls),
            unsent: AtomicUsize::new(0),
        }))
    }

    /// The limits for a cluster member.
    pub fn authenticated() -> Self {
        Self::new(MAX_FRAME, MAX_CALLS)
    }

    pub(super) fn unauthenticated() -> Self {
        Self::new(MAX_UNAUTHENTICATED_FRAME, MAX_UNAUTHENTICATED_CALLS)
    }

    /// Raises the limits. A handler calls this after the peer has proved that it knows a token.
    pub fn raise(&self) {
        self.0.frame.fetch_max(MAX_JOIN_FRAME, Ordering::Relaxed);
        self.0.calls.fetch_max(MAX_CALLS, Ordering::Relaxed);
    }

    /// Whether a response of this length may be queued. An empty queue accepts any length.
    pub fn has_capacity(&self, answer: usize) -> bool {
        let unsent = self.0.unsent.load(Ordering::Relaxed);
        unsent == 0 || answer <= SMALL || unsent.saturating_add(answer) <= MAX_UNSENT
    }

    pub(super) fn waits(&self, answer: usize) {
        self.0.unsent.fetch_add(answer, Ordering::Relaxed);
    }

    pub(super) fn written(&self, answer: usize) {
        self.0.unsent.fetch_sub(answer, Ordering::Relaxed);
    }

    /// The longest frame, header included.
    pub(super) fn frame(&self) -> usize {
        self.0.frame.load(Ordering::Relaxed)
    }

    /// The maximum number of concurrent calls.
    pub(super) fn calls(&self) -> usize {
        self.0.calls.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_answers_wait_only_while_there_is_room() {
        let limits = PeerLimits::authenticated();
        assert!(limits.has_capacity(MAX_FRAME), "one alone");
        limits.waits(MAX_UNSENT - 100_000);
        assert!(limits.has_capacity(100_000) && !limits.has_capacity(100_001));
        limits.waits(100_000);
        assert!(limits.has_capacity(SMALL) && !limits.has_capacity(SMALL + 1));
        limits.written(MAX_UNSENT);
        assert!(limits.has_capacity(MAX_FRAME));
    }
}
