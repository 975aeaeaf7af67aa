use std::fs::{self, File};
use std::time::Duration;

use swarmer_api::digest::digest_of;
use swarmer_plan::registry::{Algorithm, Digest};
use swarmer_runtime::task::clock;
use uuid::Uuid;

use super::{Blobs, Purpose};

const GRACE: Duration = Duration::from_hours(1);

/// Content that was written, or asked for last, so long ago.
fn store(blobs: &Blobs, text: &str, age: Duration) -> Digest {
    let digest = digest_of(text.as_bytes(), Algorithm::Sha256);
    let path = blobs.path(&digest);
    fs::write(&path, text).unwrap();
    let file = File::options().write(true).open(path).unwrap();
    file.set_modified(clock::wall() - age).unwrap();
    digest
}

#[test]
fn i3_only_what_is_old_and_needed_nowhere_is_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let blobs = Blobs::open(directory.path()).unwrap();
    let needed = store(&blobs, "needed", 2 * GRACE);
    let asked = store(&blobs, "asked for by a push", 2 * GRACE);
    let young = store(&blobs, "written by a push", GRACE / 2);
    let old = store(&blobs, "old", 2 * GRACE);
    assert_eq!(blobs.want(&asked), Some(19));
    assert_eq!(blobs.clean(|digest| *digest == needed, GRACE).unwrap(), 3);
    for (digest, is_there) in [(needed, true), (asked, true), (young, true), (old, false)] {
        assert_eq!(blobs.has(&digest), is_there, "{digest}");
    }
}

#[test]
fn i3_what_a_client_deletes_is_hidden_and_found_again_if_a_push_refers_to_it() {
    let directory = tempfile::tempdir().unwrap();
    let blobs = Blobs::open(directory.path()).unwrap();
    let [referred, deleted] =
        ["referred to", "deleted"].map(|text| store(&blobs, text, Duration::ZERO));
    for digest in [&referred, &deleted] {
        assert!(blobs.hide(digest));
        assert!(!blobs.has(digest));
    }
    assert!(blobs.reveal(&referred, Purpose::Request));
    assert_eq!(blobs.clean(|_| false, GRACE).unwrap(), 7);
    assert!(blobs.has(&referred));
    assert!(!blobs.reveal(&deleted, Purpose::Request));
}

/// Completes a transfer of the content, and returns whether clients find the content afterwards.
async fn receive(blobs: &Blobs, text: &str, purpose: Purpose) -> bool {
    let id = Uuid::new_v4();
    let digest = digest_of(text.as_bytes(), Algorithm::Sha256);
    fs::write(blobs.upload_path(id), text).unwrap();
    let _ = blobs.finish(id, &digest, purpose).await;
    blobs.has(&digest)
}

#[tokio::test]
async fn a_running_replication_does_not_restore_what_a_client_has_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let blobs = Blobs::open(directory.path()).unwrap();
    let stored = store(&blobs, "stored", Duration::ZERO);
    blobs.begin_replication();
    assert!(blobs.hide(&stored));
    assert!(!blobs.hide(&digest_of(b"in transfer", Algorithm::Sha256)));
    assert!(!blobs.reveal(&stored, Purpose::Replication));
    assert!(!receive(&blobs, "in transfer", Purpose::Replication).await);
    assert!(receive(&blobs, "another blob", Purpose::Replication).await);

    // The next list of needed content is newer than the deletions.
    blobs.begin_replication();
    assert!(blobs.reveal(&stored, Purpose::Replication));
    assert!(receive(&blobs, "in transfer", Purpose::Replication).await);
}

#[tokio::test]
async fn a_deleted_blob_can_be_pushed_again_during_a_replication() {
    let directory = tempfile::tempdir().unwrap();
    let blobs = Blobs::open(directory.path()).unwrap();
    assert!(blobs.hide(&store(&blobs, "layer", Duration::ZERO)));
    assert!(receive(&blobs, "layer", Purpose::Request).await);
    assert!(receive(&blobs, "layer", Purpose::Replication).await);
}
