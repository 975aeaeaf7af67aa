//! The data directory of a server as version 0.1.0 left it, `tests/formats/1.data`: every later version
//! opens it whole. Files that only one room reads are tested there, with [`data_directory`].

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use openraft::EntryPayload;
use openraft::storage::RaftLogReader as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarmer_api::credentials::{self, NODE_KEY};
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::local_services::LocalServices;
use swarmer_cluster::membership::authority::sign_own;
use swarmer_cluster::raft::log::LogStore;
use swarmer_cluster::raft::snapshot::{self, Snapshots};
use swarmer_core::model::{JsonVersion, NodeId, Role};
use swarmer_core::state::{Record, State};
use swarmer_plan::services::sync::LocalRows;
use swarmer_plan::{registry, swarm};
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::pki::{DataKey, JoinKey, NodeKey, Token, Validity, open};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/formats/1.data");
/// When its certificates were made.
const MADE: Duration = Duration::from_secs(1_766_000_000);

/// A copy to work on.
pub(crate) fn data_directory() -> (tempfile::TempDir, DataDir) {
    let directory = tempfile::tempdir().unwrap();
    copy(Path::new(FOLDER), directory.path());
    let disk = DataDir::open(directory.path()).unwrap();
    (directory, disk)
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let from = entry.path();
        let to = to.join(entry.file_name());
        if from.is_dir() {
            copy(&from, &to)
        } else {
            fs::copy(from, to).unwrap();
        }
    }
}

/// The cluster's state in its snapshot. There was every command before it.
pub(crate) fn state(disk: &DataDir) -> State {
    let directory = credentials::start_raft(disk).unwrap().join("snapshot");
    let bytes = Snapshots::open(&directory)
        .unwrap()
        .read()
        .unwrap()
        .unwrap();
    snapshot::decode(&bytes, "the snapshot").unwrap().1
}

/// All that `recorded` says must be in what this program writes of it. It may say more.
fn assert_kept(name: &str, recorded: &Value, written: &Value) {
    match (recorded, written) {
        (Value::Object(recorded), Value::Object(written)) => {
            for (key, recorded) in recorded {
                let written = written.get(key).unwrap_or(&Value::Null);
                assert_kept(&format!("{name}.{key}"), recorded, written);
            }
        }
        (Value::Array(recorded), Value::Array(written)) if recorded.len() == written.len() => {
            for (at, (recorded, written)) in recorded.iter().zip(written).enumerate() {
                assert_kept(&format!("{name}[{at}]"), recorded, written);
            }
        }
        _ => assert!(
            recorded == written,
            "version 0.1.0 wrote {name} as {recorded}, this program reads it as {written}. Read \
             what is there already: see \"Formats\" in docs/internals/architecture.md."
        ),
    }
}

fn assert_file_kept<T: Serialize>(name: &str, read: &T) {
    let text = fs::read(Path::new(FOLDER).join(name)).unwrap();
    let recorded: Value = serde_json::from_slice(&text).unwrap();
    let written = serde_json::to_value(read).unwrap();
    assert_kept(name, &recorded["body"], &written);
}

#[test]
fn its_json_files_keep_all_that_they_say() {
    let (_directory, disk) = data_directory();
    let node = disk.node_id();
    assert_eq!(node.to_string(), "a0000000-0000-4000-8000-000000000001");
    assert_file_kept("credentials.json", &credentials::load(&disk).unwrap());
    assert_file_kept("bootstrap.json", &credentials::load_record(&disk).unwrap());
    let bundle = credentials::load_founder_bundle(&disk).unwrap();
    assert_file_kept("founder.json", &bundle);
    assert_file_kept(
        "former-nodes.json",
        &credentials::load_former(&disk).unwrap(),
    );
    let rows = disk.read_versioned::<LocalRows>("services.json", JsonVersion::FIRST);
    assert_file_kept("services.json", &rows.unwrap());
    fs::remove_dir_all(disk.path("raft")).unwrap();
    assert!(
        credentials::has_lost_raft(&disk).unwrap(),
        "raft-started.json tells"
    );
}

#[test]
fn its_services_are_registered_again() {
    let (_directory, disk) = data_directory();
    let state = state(&disk);
    let node = state.catalog().node("server-1").unwrap();
    let local = LocalServices::open(node.as_ref().clone(), Some(disk)).unwrap();
    assert_eq!(local.rows().service("web-1").unwrap().port, 8080);
}

/// Without its state machine doing the same with the same commands, a cluster with servers of two
/// versions would have two states.
#[tokio::test]
async fn its_log_gives_the_state_that_it_gave() {
    let (_directory, disk) = data_directory();
    let raft = credentials::start_raft(&disk).unwrap();
    let mut log = LogStore::open(&raft.join("log")).unwrap();
    let mut replayed = State::default();
    for entry in log.try_get_log_entries(..).await.unwrap() {
        if let EntryPayload::Normal(command) = &entry.payload {
            replayed.apply(entry.log_id.index, command, &mut Vec::new());
        }
    }
    assert!(replayed.index() > 50);
    let recorded = state(&disk);
    let lines = |state: &State| -> BTreeSet<String> {
        let text = format!("{state:#?}");
        text.lines().map(str::to_owned).collect()
    };
    let now = lines(&replayed);
    let before = lines(&recorded);
    assert!(
        replayed == recorded,
        "the commands in a log of 0.1.0 give {:#?}, and not {:#?} any more. What a command does may \
         change only for entries after the cluster's switch to a new format.",
        now.difference(&before),
        before.difference(&now)
    );
}

#[test]
fn its_secrets_open() {
    let (_directory, disk) = data_directory();
    let text = String::from_utf8(disk.read("token").unwrap().unwrap()).unwrap();
    let token = Token::parse(&text).unwrap();
    let credentials = credentials::load(&disk).unwrap().unwrap();
    let secrets = credentials.server.unwrap();
    let key = DataKey::from_bytes(secrets.data_key);

    let seed = open(&key, "join key", &secrets.authority.sealed_join_key).unwrap();
    let join_key = JoinKey::from_seed(&seed).unwrap();
    assert_eq!(
        join_key.fingerprint(),
        token.join_key().unwrap().fingerprint()
    );
    let state = state(&disk);
    for own in [
        token.clone(),
        token.derive(Role::Worker).unwrap(),
        token.derive(Role::Operator).unwrap(),
    ] {
        let row = state.token(own.id()).unwrap();
        let context = format!("proof key {}", own.id());
        let proof_key = open(&key, &context, &row.sealed_proof_key).unwrap();
        assert_eq!(proof_key, own.proof_key().expose());
    }

    // With the CA's key it signs itself a new certificate (T5).
    let member = state.member(credentials.node).unwrap();
    let mut node = LocalNode::of(member);
    let own_key = NodeKey::from_der(&disk.read(NODE_KEY).unwrap().unwrap()).unwrap();
    assert_eq!(own_key.fingerprint(), member.key);
    std::sync::Arc::get_mut(&mut node).unwrap().key = own_key;
    let now = SystemTime::UNIX_EPOCH + MADE;
    let signed = sign_own(&node, credentials.cluster, &secrets, now).unwrap();
    assert!(!Validity::of_pem(&signed).unwrap().is_over(now));
}

type Again = fn(&'static str, &[u8]) -> Value;

/// Reads an internal entry as its room does, and writes it again.
fn again<T: Serialize + DeserializeOwned>(key: &'static str, text: &[u8]) -> Value {
    let record = Record::<T>::new(key);
    let read = record.decode(text).unwrap();
    serde_json::from_slice(&record.encode(&read).unwrap()).unwrap()
}

#[test]
fn its_state_s_internal_entries_keep_all_that_they_say() {
    let (_directory, disk) = data_directory();
    let state = state(&disk);
    let kinds: [(&'static str, Again); 9] = [
        ("swarm/intent", again::<swarm::Intent>),
        ("swarm/cluster", again::<swarm::SwarmId>),
        ("swarm/tokens", again::<swarm::Tokens>),
        ("swarm/nodes", again::<swarm::Nodes>),
        ("swarm/services", again::<swarm::SwarmServices>),
        ("swarm/managers", again::<swarm::Managers>),
        ("swarm/revival", again::<swarm::RecoveryRecord>),
        ("swarm/stopping", again::<swarm::Stopping>),
        ("swarm/copy", again::<swarm::SwarmCopy>),
    ];
    for (key, again) in kinds {
        let (text, _) = state.internal(key).unwrap();
        let recorded = serde_json::from_slice(text).unwrap();
        assert_kept(key, &recorded, &again(key, text));
    }
    let records = swarm::Records::read(&state).unwrap();
    let offer = records.offer(NodeId::default(), |_| None).unwrap();
    assert_eq!((offer.cluster.as_str(), offer.generation), ("swarm1", 2));
    assert!(records.stopping.is_some() && records.intent.is_some());
    assert_eq!(state.find(swarm::COPY).unwrap().unwrap().size, 1234);

    let images = state.internal_under("images/").map(|(key, text, _)| {
        let recorded: Value = serde_json::from_slice(text).unwrap();
        let written = match registry::ImageRecord::parse(key).unwrap() {
            registry::ImageRecord::Tag { .. } => {
                let read = serde_json::from_slice::<registry::TagRecord>(text);
                serde_json::to_value(read.unwrap())
            }
            registry::ImageRecord::Manifest { .. } => {
                let read = serde_json::from_slice::<registry::ManifestRecord>(text);
                serde_json::to_value(read.unwrap())
            }
        };
        assert_kept(key, &recorded, &written.unwrap());
    });
    assert_eq!(images.count(), 2);
}
