//! The messages that nodes of released versions exchange while they move, back up or restore a volume.

use samples::{is_unchanged, round_trips, samples};
use swarmer_copier::{Change, Pass};

use super::commands::{CHANGES, JSON, Listing, Stored, Unlocked, VolumeCommand};

#[path = "../../tests/formats/samples.rs"]
mod samples;

#[test]
fn released_volume_messages_are_unchanged() {
    round_trips::<VolumeCommand>("volume command");
    round_trips::<Pass>("volume copier pass");
    round_trips::<Listing>("volume backup listing");
    round_trips::<Stored>("volume backup stored");
    round_trips::<Unlocked>("volume repository unlocked");
    is_unchanged("volume stream tags", [JSON, CHANGES]);
}

#[test]
fn released_copier_changes_are_unchanged() {
    let name = "volume copier changes in postcard";
    let bytes: Vec<u8> = serde_json::from_value(samples(name).remove(0)).unwrap();
    let changes: Vec<Change> = postcard::from_bytes(&bytes).unwrap();
    is_unchanged(name, postcard::to_vec(&changes).unwrap());
}
