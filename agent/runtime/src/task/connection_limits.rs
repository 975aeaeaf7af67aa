//! Limits on a port's concurrent connections. Unauthenticated peers have a separate pool with a limit per address, so
//! they cannot use up the connections of authenticated peers.

use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::shares::{Share, Shares};

#[derive(Debug)]
pub struct ConnectionLimits {
    authenticated: Arc<Semaphore>,
    unauthenticated: Arc<Shares>,
}

/// A connection's slot within the limits. Dropping it frees the slot.
#[derive(Debug)]
#[must_use = "dropping it gives it back"]
pub struct Place {
    limits: Arc<ConnectionLimits>,
    _held: Held,
}

#[derive(Debug)]
enum Held {
    Authenticated { _permit: OwnedSemaphorePermit },
    Unauthenticated { _share: Share },
}

impl ConnectionLimits {
    /// `unauthenticated` holds two limits: in total, and per address.
    pub fn new(authenticated: usize, unauthenticated: (usize, usize)) -> Arc<Self> {
        Arc::new(Self {
            authenticated: Arc::new(Semaphore::new(authenticated)),
            unauthenticated: Shares::new(unauthenticated.0, unauthenticated.1),
        })
    }

    /// Admits a new, unauthenticated connection. If this returns `None`, a limit is reached: close the connection.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Place> {
        let _share = self.unauthenticated.take(address, 1)?;
        Some(Place {
            limits: Arc::clone(self),
            _held: Held::Unauthenticated { _share },
        })
    }

    /// Admits a connection whose peer needs no authentication, such as a program on this host.
    pub fn admit_known(self: &Arc<Self>) -> Option<Place> {
        let _permit = Arc::clone(&self.authenticated).try_acquire_owned().ok()?;
        Some(Place {
            limits: Arc::clone(self),
            _held: Held::Authenticated { _permit },
        })
    }
}

impl Place {
    /// Moves the connection to the authenticated pool. Returns `None` if that pool is full.
    pub fn authenticated(self) -> Option<Self> {
        match self._held {
            Held::Authenticated { .. } => Some(self),
            Held::Unauthenticated { .. } => self.limits.admit_known(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unauthenticated_connections_keep_no_member_out() {
        let limits = ConnectionLimits::new(2, (4, 2));
        let from = |last: u8| limits.admit(IpAddr::from([10, 0, 0, last]));
        let held = [from(1), from(1), from(2), from(2)];
        assert!(held.iter().all(Option::is_some));
        assert!(from(1).is_none() && from(3).is_none());
        let member = limits.admit_known().unwrap();
        let [first, ..] = held;
        let proved = first.unwrap().authenticated().unwrap();
        assert!(from(3).is_some(), "the first place is free again");
        assert!(limits.admit_known().is_none());
        drop((member, proved));
        assert!(limits.admit_known().is_some());
    }
}
