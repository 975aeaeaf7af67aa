//! The internal keys, labels, JSON records and JSON messages that version 0.4.0 added. The fields that it added to
//! older formats are further samples for the tests of the earlier releases.

use swarmer_core::model::FindingCode;
use swarmer_core::proxy::protocol::CHECK_HEADER;
use swarmer_plan::deploys::exit_causes::EXIT_CAUSES;
use swarmer_plan::deploys::{exit_causes, logins, verdict};
use swarmer_plan::disks::LOW_DISKS;
use swarmer_plan::health::crashes::MEMORY_KILLS;
use swarmer_plan::health::{self, SWARM_EXITS, crashes};
use swarmer_plan::network::probes::OVERLAY_PROBES;
use swarmer_plan::spec::{image_copy, labels, stopped};
use swarmer_plan::volumes::{self, replication};
use swarmer_plan::{disks, facts, membership, network, operations, registry, stats, swarm};

use super::records_0_3_0::record_is_unchanged;
use super::samples::{is_unchanged, round_trips, samples};

#[test]
fn released_labels_are_unchanged() {
    let names = [
        labels::MAY_FINISH,
        stopped::STOPPED_LABEL,
        image_copy::COPY_LABEL,
        labels::REPLICATE_LABEL,
    ];
    is_unchanged("labels of 0.4.0", names);
}

pub(super) fn finding_codes_exist(sample: &str) {
    for code in samples(sample)[0].as_array().unwrap() {
        let read = FindingCode::from(code.as_str().unwrap().to_owned());
        assert!(
            !matches!(read, FindingCode::Other(_)),
            "the code {code} is gone"
        );
    }
}

#[test]
fn released_finding_codes_still_exist() {
    finding_codes_exist("finding codes of 0.4.0");
}

#[test]
fn released_node_reports_are_unchanged() {
    let keys = [
        facts::ARCHITECTURE.key,
        LOW_DISKS.key,
        MEMORY_KILLS.key,
        OVERLAY_PROBES.key,
        facts::PROXY_TRAFFIC.key,
        facts::SWARM_CROWDED.key,
        SWARM_EXITS.key,
        facts::SWARM_LEADS.key,
        facts::UNLIMITED_LOGS.key,
        EXIT_CAUSES.key,
    ];
    is_unchanged("node report keys of 0.4.0", keys);
    round_trips::<exit_causes::ExitCause>("exit cause");
    round_trips::<disks::LowDisk>("low disk");
    round_trips::<crashes::MemoryKill>("memory kill");
    round_trips::<health::FailedService>("failed service");
    round_trips::<network::probes::ProbeReport>("overlay probes");
}

#[test]
fn released_deploy_formats_are_unchanged() {
    record_is_unchanged("encrypted registry logins", &logins::LOGINS);
    record_is_unchanged("crashes", &crashes::CRASHES);
    round_trips::<logins::Logins>("registry logins");
    round_trips::<verdict::Report>("deploy report");
    round_trips::<operations::change_check::ChangeCheck>("change check");
    round_trips::<operations::run::request::RunRequest>("run request");
    is_unchanged("header of URL checks", CHECK_HEADER);
}

#[test]
fn released_formats_of_returning_nodes_are_unchanged() {
    record_is_unchanged("absent nodes", &membership::returning::ABSENT);
    record_is_unchanged("node settings", &swarm::node_settings::NODE_SETTINGS);
}

#[test]
fn released_image_formats_are_unchanged() {
    is_unchanged("repository prefix of image copies", image_copy::COPIES);
    round_trips::<registry::ManifestRecord>("manifest record");
    round_trips::<registry::TagRecord>("tag record");
    round_trips::<disks::Builds>("own builds");
    round_trips::<disks::OwnImages>("own images");
    round_trips::<disks::ImageUse>("image use");
}

/// Nodes send frames as JSON, and store them with postcard.
#[test]
fn released_graph_frames_are_unchanged() {
    round_trips::<stats::Frame>("graph frame");
    let frame: stats::Frame = serde_json::from_value(samples("graph frame").remove(0)).unwrap();
    is_unchanged("graph frame in postcard", postcard::to_vec(&frame).unwrap());
}

#[test]
fn released_volume_formats_are_unchanged() {
    round_trips::<volumes::RestoreChoice>("restore choice");
    round_trips::<replication::SavedReplica>("saved replica");
    round_trips::<replication::HostCheck>("replication host check");
    round_trips::<replication::ReplicaRequest>("replica request");
    round_trips::<replication::PairRequest>("pair request");
    round_trips::<replication::ExchangeReply>("replica response");
    let tunnel = (replication::TUNNEL_INTERFACE, replication::TUNNEL_PORT);
    is_unchanged("interface and port of the replication tunnel", tunnel);
}
