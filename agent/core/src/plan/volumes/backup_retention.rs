//! Backup retention: decides which backups of a pinned volume are kept. The policy keeps hourly, daily, recent
//! and manually requested backups, and keeps fewer of each when disk space is low.

use std::collections::BTreeSet;

use super::records::Backup;

const HOUR: u64 = 3_600_000;

/// The last copy of each of the last 24 hours and 7 days (UTC) that have one, the last 4, and the last 4
/// that were asked for within a day; if disks are `short` 2, 2, 1 and 1. `copies`: the oldest first.
#[must_use]
pub fn kept(copies: &[Backup], short: bool) -> Vec<Backup> {
    let (hours, days, last) = if short { (2, 2, 1) } else { (24, 7, 4) };
    let now = copies.last().map_or(0, |newest| newest.time);
    let newest = || copies.iter().rev();
    let asked = newest().filter(|copy| copy.asked && now.saturating_sub(copy.time) < 24 * HOUR);
    let recent = newest().take(last).chain(asked.take(last));
    let mut staying: BTreeSet<_> = recent.map(|copy| &copy.snapshot).collect();
    for (length, count) in [(HOUR, hours), (24 * HOUR, days)] {
        let periods = copies.chunk_by(|one, next| one.time / length == next.time / length);
        let lasts = periods.rev().take(count).filter_map(<[Backup]>::last);
        staying.extend(lasts.map(|copy| &copy.snapshot));
    }
    let stays = |copy: &&Backup| staying.contains(&copy.snapshot);
    copies.iter().filter(stays).cloned().collect()
}
