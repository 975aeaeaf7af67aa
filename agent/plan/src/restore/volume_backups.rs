//! Chooses the backup from which each volume is restored. A volume's own repository has its own schedule and
//! retention, so it may have newer snapshots than the manifest, and may have lost the one in the manifest.

use std::collections::{BTreeMap, BTreeSet};

use swarmer_core::model::UnixMillis;

use crate::offsite::VolumePart;

/// The IDs of a volume's snapshots by their times in Unix seconds, which is restic's precision.
pub type Listing = BTreeMap<u64, String>;

/// Returns the snapshot of each volume in `group`. `parts` is from the manifest, and `listings` has the usable
/// snapshots of the volumes that have their own repository.
///
/// The group gets the newest time that all its volumes have. Without such a time, each volume gets the snapshot that
/// is nearest to the manifest's. A volume with an empty listing keeps its part of the manifest.
pub fn choose_for_group(
    group: &BTreeSet<String>,
    parts: &BTreeMap<String, VolumePart>,
    listings: &BTreeMap<String, Listing>,
) -> BTreeMap<String, VolumePart> {
    let mut chosen = parts.clone();
    chosen.retain(|name, _| group.contains(name));
    let listed = |name: &String| listings.get(name).filter(|listing| !listing.is_empty());
    let mut times = chosen.iter().map(|(name, part)| match listed(name) {
        Some(listing) => listing.keys().copied().collect(),
        None => BTreeSet::from([part.time.as_secs()]),
    });
    let first = times.next().unwrap_or_default();
    let common = times.fold(first, |common, own| &common & &own).pop_last();
    for (name, part) in &mut chosen {
        let wanted = common.unwrap_or(part.time.as_secs());
        let snapshots = listed(name).into_iter().flatten();
        let nearest = snapshots.min_by_key(|(time, _)| time.abs_diff(wanted));
        if let Some((time, snapshot)) = nearest {
            part.snapshot.clone_from(snapshot);
            // The manifest's time has milliseconds, which the group's other volumes have as well.
            if *time != part.time.as_secs() {
                part.time = UnixMillis::from_secs(*time);
            }
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_gets_its_newest_common_time_or_else_the_nearest_snapshots() {
        type Times = Option<&'static [u64]>;
        // The manifest has both volumes at 45.5 s. `None` means that the volume has no repository of its own.
        let cases: [(Times, Times, [u64; 2]); 7] = [
            (None, None, [45_500, 45_500]),
            (Some(&[45, 60, 70]), Some(&[45, 60, 80]), [60_000, 60_000]),
            (Some(&[45, 60]), None, [45_500, 45_500]),
            (Some(&[10, 50, 70]), None, [50_000, 45_500]),
            (Some(&[10, 70]), Some(&[40, 80]), [70_000, 40_000]),
            (Some(&[]), Some(&[45, 80]), [45_500, 45_500]),
            (Some(&[]), None, [45_500, 45_500]),
        ];
        let part = VolumePart {
            time: UnixMillis(45_500),
            snapshot: "45".to_owned(),
            bytes: 0,
            external: None,
        };
        let parts = ["data", "other", "wal"].map(|name| (name.to_owned(), part.clone()));
        let parts = parts.into();
        let group = ["data", "wal"].map(str::to_owned).into();
        for (data, wal, expected) in cases {
            let mut listings = BTreeMap::new();
            for (name, times) in [("data", data), ("wal", wal)] {
                let listing = |times: &[u64]| -> Listing {
                    times.iter().map(|time| (*time, time.to_string())).collect()
                };
                listings.extend(times.map(|times| (name.to_owned(), listing(times))));
            }
            let chosen = choose_for_group(&group, &parts, &listings);
            let found = Vec::from_iter(
                chosen
                    .into_values()
                    .map(|backup| (backup.time, backup.snapshot)),
            );
            let expected = expected.map(|time| (UnixMillis(time), (time / 1000).to_string()));
            assert_eq!(found, expected, "{data:?} {wal:?}");
        }
    }
}
