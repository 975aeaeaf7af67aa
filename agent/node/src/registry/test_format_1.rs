//! What servers of version 0.1.0 have of images: on their disks, in the state and in the bucket.

use std::fs::File;
use std::time::SystemTime;

use swarmer_cluster::store::Store;
use swarmer_plan::registry::{Digest, Retention};
use uuid::Uuid;

use super::blobs::Blobs;
use super::bucket::SavedIndex;
use super::bucket_loop::TAKEN;
use super::index::Index;
use super::policy;
use crate::test_format_1::{data_directory, state};

const HEX: &str = "3b4821fd4001bd6152e4647d9997192fe50f7d552a7edd9aafbc50ba0fcf4235";

#[test]
fn content_and_uploads_are_found() {
    let (_directory, disk) = data_directory();
    let blobs = Blobs::open(&disk.path("registry")).unwrap();
    let digest = Digest::parse(&format!("sha256:{HEX}")).unwrap();
    assert_eq!(blobs.list().unwrap(), std::slice::from_ref(&digest));
    assert_eq!(&blobs.read(&digest).unwrap()[..], b"hello, Swarm\n");
    assert!(blobs.check(&digest, |_| Ok(())).unwrap());
    assert_eq!(blobs.uploaded(Uuid::from_u128(5)), Some(3));
    // Deleted by a client, and not yet by the server.
    let path = format!("registry/blobs/sha256/{}/{HEX}", &HEX[..2]);
    let file = File::open(disk.path(&path)).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert!(!blobs.has(&digest));
}

#[test]
fn repositories_and_the_policy_are_known() {
    let (_directory, disk) = data_directory();
    let store = Store::new(false);
    store.replace(state(&disk), 1);
    let rule = Retention {
        repository: "team/*".to_owned(),
        keep: Some(10),
        older_than: Some(86_400),
    };
    assert_eq!(policy(&store), [rule]);
    assert!(store.state().internal(TAKEN).is_some());
    let index = Index::new(store);
    let images = index.repository("team/app").unwrap().images("team/app");
    assert_eq!((images.len(), images[0].bytes), (1, 9500));
    assert_eq!(images[0].tag.as_deref(), Some("1.0"));
    // What `swarmer registry ls --json` prints.
    let digest = format!("sha256:{}", "01".repeat(32));
    let shown = serde_json::json!({
        "repository": "team/app", "tag": "1.0", "digest": digest, "bytes": 9500,
        "pushed": 1_700_000_000,
    });
    assert_eq!(serde_json::to_value(&images[0]).unwrap(), shown);

    let saved = include_bytes!("../../tests/formats/1.images.json");
    let saved: SavedIndex = serde_json::from_slice(saved).unwrap();
    assert_eq!(saved.repositories, index.repositories());
}
