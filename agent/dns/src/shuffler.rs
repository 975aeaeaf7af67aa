//! Random numbers: fast ones for the order of answers, secure ones for ids.

use ring::rand::{SecureRandom as _, SystemRandom};

/// Fast random numbers (xorshift64*). They are predictable.
pub(super) struct Shuffler(u64);

impl Shuffler {
    pub(super) fn new() -> Self {
        let mut seed = [0; 8];
        // If the kernel provides no random seed, the order of answers is merely less fair.
        let _ = SystemRandom::new().fill(&mut seed);
        Self::seeded(u64::from_le_bytes(seed))
    }

    pub(super) fn seeded(seed: u64) -> Self {
        // The seed must not be zero, because xorshift would then stay at zero.
        Self(seed | 1)
    }

    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        let high = self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32;
        let limit = u64::try_from(limit).unwrap_or(u64::MAX).max(1);
        usize::try_from(high % limit).unwrap_or(0)
    }

    /// The Fisher-Yates shuffle.
    pub(super) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }
}

/// An unpredictable number for the id of a query to an upstream (RFC 5452 section 4.3). `None`: the
/// kernel has no random numbers.
pub(super) fn random_id() -> Option<u16> {
    let mut id = [0; 2];
    SystemRandom::new().fill(&mut id).ok()?;
    Some(u16::from_be_bytes(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_item_comes_first_about_equally_often() {
        let mut shuffler = Shuffler::seeded(7);
        let mut first = [0u32; 5];
        for _ in 0..5000 {
            let mut items = [0, 1, 2, 3, 4];
            shuffler.shuffle(&mut items);
            first[items[0]] += 1;
        }
        assert!(first.iter().all(|n| (850..1150).contains(n)), "{first:?}");
    }
}
