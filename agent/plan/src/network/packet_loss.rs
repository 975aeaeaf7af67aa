//! Measures packet loss with a burst of [probes](super::probes) in each round.
//!
//! A packet's length identifies it, and the receiver's kernel records it. Neither a busy agent nor a long round trip
//! therefore looks like a loss. A burst of which nothing arrives is not counted, because it may not have been sent.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// How long an arrival is remembered. This covers two rounds.
pub(super) const WINDOW: Duration = Duration::from_secs(45);
/// The time after which every packet of a burst that has begun to arrive is there or lost.
pub const IN_TRANSIT: Duration = Duration::from_secs(2);
const BURST: usize = 50;
/// The lengths repeat after this many rounds, which is longer than [`WINDOW`].
const ROUNDS: usize = 4;
/// The length of the first packet of the first round, with its IP header.
const SHORTEST: usize = 64;
/// The header of the other probes with another mark.
const HEADER: [u8; 12] = *b"\x08\0\0\0\0\0\x0f\0swrl";

/// The UDP payloads of a round.
pub fn burst(round: usize, to: IpAddr) -> impl Iterator<Item = Vec<u8>> {
    let headers = if to.is_ipv4() { 28 } else { 48 };
    let first = SHORTEST + round % ROUNDS * BURST;
    (first..first + BURST).map(move |length| {
        let mut payload = HEADER.to_vec();
        payload.resize(length - headers, 1);
        payload
    })
}

/// How many packets have arrived, by sender and round.
#[derive(Debug, Default)]
pub struct Arrivals(BTreeMap<(IpAddr, usize), usize>);

impl Arrivals {
    /// Reads nft's listing of the probes' table.
    pub fn read(listing: &str) -> Self {
        let words = listing.split([' ', '\t', '\n', ',']);
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let mut counts = BTreeMap::new();
        for element in words.windows(3) {
            // In the table's other set, a protocol number below `SHORTEST` follows the address.
            if let [sender, ".", length] = *element
                && let (Ok(sender), Ok(length)) = (sender.parse(), length.parse::<usize>())
                && let Some(number) = length.checked_sub(SHORTEST)
            {
                *counts.entry((sender, number / BURST)).or_default() += 1;
            }
        }
        Self(counts)
    }

    pub fn is_complete(&self) -> bool {
        self.0.values().all(|count| *count >= BURST)
    }

    /// Corrects the bursts that were still arriving or already expiring, from a listing [`IN_TRANSIT`] later.
    pub fn confirm(&mut self, later: &Self) {
        self.0.retain(|burst, count| {
            let later = later.0.get(burst).copied();
            *count = later.unwrap_or_default().max(*count);
            later.is_some()
        });
    }

    /// The percentage of the sender's packets that were lost. `None` if none has arrived.
    pub fn loss_from(&self, sender: IpAddr) -> Option<usize> {
        let bursts = self.0.range((sender, 0)..(sender, ROUNDS));
        let sent = bursts.clone().count() * BURST;
        let arrived: usize = bursts.map(|(_, count)| count).sum();
        (sent.saturating_sub(arrived) * 100).checked_div(sent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENDER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));

    /// So many packets have arrived in each round.
    fn arrivals(counts: &[usize]) -> Arrivals {
        let mut listing = "10.0.0.1 . 17 . 100, 10.0.0.1 . esp . 100,\n".to_owned();
        for (round, count) in counts.iter().enumerate() {
            let packets = burst(round, SENDER).take(*count);
            listing.extend(packets.map(|it| format!("10.0.0.1 . {} expires 9s, ", it.len() + 28)));
        }
        Arrivals::read(&listing)
    }

    #[test]
    fn only_packets_that_never_arrive_are_lost() {
        let rows: [(&[usize], &[usize], Option<usize>); 6] = [
            (&[], &[], None),
            (&[43, 42], &[43, 42], Some(15)),
            // The sender has missed a round.
            (&[50, 0, 50], &[50, 0, 50], Some(0)),
            // A burst is arriving, or expiring.
            (&[50, 10], &[50, 50, 10], Some(0)),
            (&[10, 50], &[0, 50], Some(0)),
            (&[50, 50], &[10, 50], Some(0)),
        ];
        for (first, later, expected) in rows {
            let mut found = arrivals(first);
            found.confirm(&arrivals(later));
            assert_eq!(found.loss_from(SENDER), expected, "{first:?} {later:?}");
        }
    }
}
