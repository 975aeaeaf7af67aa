//! Divides a limited resource, such as connections or bytes, among client addresses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

/// Limits how much of a resource clients hold at once: in total, and per address.
#[derive(Debug)]
pub struct Shares {
    all: usize,
    each: usize,
    held: Mutex<Held>,
}

#[derive(Debug, Default)]
struct Held {
    all: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// An amount of the resource. Dropping the share releases the amount.
#[derive(Debug)]
#[must_use = "dropping it gives it back"]
pub struct Share {
    shares: Arc<Shares>,
    address: IpAddr,
    amount: usize,
}

impl Shares {
    pub fn new(all: usize, each: usize) -> Arc<Self> {
        Arc::new(Self {
            all,
            each,
            held: Mutex::default(),
        })
    }

    /// Takes `amount`, or returns `None` if that would exceed a limit. An address that holds nothing may exceed its own
    /// limit, because large requests would otherwise never succeed.
    pub fn take(self: &Arc<Self>, address: IpAddr, amount: usize) -> Option<Share> {
        let address = address.to_canonical();
        let mut held = self.held.lock();
        let here = held.by_address.get(&address).copied().unwrap_or(0);
        let fits = |held: usize, most| held == 0 || held.saturating_add(amount) <= most;
        if !fits(here, self.each) || !fits(held.all, self.all) {
            return None;
        }
        held.all = held.all.saturating_add(amount);
        held.by_address.insert(address, here.saturating_add(amount));
        drop(held);
        Some(Share {
            shares: Arc::clone(self),
            address,
            amount,
        })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut held = self.shares.held.lock();
        held.all = held.all.saturating_sub(self.amount);
        if let Some(here) = held.by_address.get_mut(&self.address) {
            *here = here.saturating_sub(self.amount);
            if *here == 0 {
                held.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_can_not_take_what_is_there_for_all() {
        let shares = Shares::new(10, 4);
        let from = |last: u8| IpAddr::from([10, 0, 0, last]);
        let held: Vec<_> = (0..4).map(|_| shares.take(from(1), 1).unwrap()).collect();
        assert!(shares.take(from(1), 1).is_none(), "its share is used up");
        let other = shares.take(from(2), 4).unwrap();
        assert!(shares.take(from(3), 3).is_none(), "only two are left");
        drop(other);
        assert!(shares.take(from(3), 3).is_some());
        drop(held);
        assert!(shares.held.lock().by_address.is_empty() && shares.held.lock().all == 0);
    }

    #[test]
    fn a_large_request_succeeds_alone() {
        let shares = Shares::new(100, 10);
        let address = IpAddr::from([10, 0, 0, 1]);
        let large = shares.take(address, 50).unwrap();
        assert!(shares.take(address, 1).is_none());
        drop(large);
        assert!(shares.take(address, 1).is_some());
    }
}
