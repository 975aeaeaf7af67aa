//! Everything that outlives the process or crosses the wire is read as it was recorded in
//! `formats/`. "Formats" in `docs/internals/architecture.md` says what may change. A data directory is opened in
//! `src/test_format_1.rs`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use std::fs;
use std::path::{Path, PathBuf};

use swarmer_api::archive;
use swarmer_cluster::raft::snapshot;
use swarmer_cluster::raft::types::SnapshotMeta;
use swarmer_core::model::*;
use swarmer_core::state::State;

#[path = "formats/fields.rs"]
mod fields;
#[path = "formats/records.rs"]
mod records;
#[path = "formats/records_0_3_0.rs"]
mod records_0_3_0;
#[path = "formats/records_0_4_0.rs"]
mod records_0_4_0;
#[path = "formats/records_0_5_0.rs"]
mod records_0_5_0;
#[path = "formats/records_0_6_0.rs"]
mod records_0_6_0;
#[path = "formats/records_0_7_0.rs"]
mod records_0_7_0;
#[path = "formats/records_0_8_0.rs"]
mod records_0_8_0;
#[path = "formats/samples.rs"]
mod samples;

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/formats")
        .join(name)
}

fn saved() -> Saved {
    let entry = KvEntry {
        key: "a/b".into(),
        value: bytes::Bytes::from_static(b"value"),
        flags: 1,
        session: None,
        lock_index: 0,
        create_index: 3,
        modify_index: 4,
    };
    Saved {
        entries: vec![entry],
        registrations: Vec::new(),
    }
}

#[test]
fn a_raft_snapshot_of_format_1_is_read() {
    let genesis = Genesis {
        cluster: ClusterId::from_u128(1),
        stack: Name::new("demo").unwrap(),
        dc: Name::new("dev").unwrap(),
        expect: 3,
        founders: Vec::new(),
        ca: CaRow {
            cert_pem: "certificate".into(),
            sealed_key: vec![1],
            sealed_join_key: vec![2],
        },
        tokens: Vec::new(),
        limits: Amounts::LIMITS,
    };
    let mut state = State::default();
    let ops = [
        Op::InitCluster(Box::new(genesis)),
        Op::InternalPut {
            key: "secret".to_owned(),
            value: Some("value".into()),
            expect: None,
        },
        Op::Restore(Box::new(saved())),
    ];
    for (index, op) in (1..).zip(ops) {
        let command = Command::new(ClusterTime(index), op);
        let reply = state.apply(index, &command, &mut Vec::new());
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    let recorded = fs::read(path("1.snapshot")).unwrap();
    let (meta, found) = snapshot::decode(&recorded, "the recorded snapshot").unwrap();
    assert!(meta == SnapshotMeta::default() && found == state);
}

#[test]
fn an_archive_of_format_1_is_read() {
    let (meta, found) = archive::unpack(&fs::read(path("1.archive")).unwrap()).unwrap();
    assert_eq!(
        (meta.version, meta.index, meta.term, found),
        (2, 7, 2, saved())
    );
}
