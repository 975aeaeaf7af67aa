//! The internal keys, labels, JSON records and JSON messages that version 0.6.0 added. The fields that it added to
//! older formats are further samples for the tests of the earlier releases.

use swarmer_core::model::SlowServers;
use swarmer_plan::access::previews;
use swarmer_plan::deploys::variable_history;
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::proxy::zone;
use swarmer_plan::spec::{labels, stopped};
use swarmer_plan::volumes::COPIED_VOLUMES;
use swarmer_plan::{daemon_json, facts, volumes};
use swarmer_runtime::http_client::NO_DOCKER_CODE;

use super::records_0_3_0::record_is_unchanged;
use super::records_0_4_0::finding_codes_exist;
use super::samples::{is_unchanged, round_trips};

#[test]
fn released_codes_still_exist() {
    finding_codes_exist("finding codes of 0.6.0");
    let codes = [
        ProblemCode::DockerChangeUndone.as_str(),
        ProblemCode::HostTaken.as_str(),
        NO_DOCKER_CODE,
        ProblemCode::StackNameSimilar.as_str(),
        ProblemCode::VariablesPartlyDeployed.as_str(),
    ];
    is_unchanged("problem codes of 0.6.0", codes);
}

#[test]
fn released_labels_are_unchanged() {
    let names = [
        labels::API_LABEL,
        labels::ALLOWED_ROUTES,
        stopped::MISSING_DATA_LABEL,
    ];
    is_unchanged("labels of 0.6.0", names);
}

#[test]
fn released_node_reports_are_unchanged() {
    let keys = [
        facts::CONTAINERS_WRITE.key,
        COPIED_VOLUMES.key,
        facts::IMAGES_NOT_HANDED_OVER.key,
        facts::SLOW_SERVERS.key,
        facts::UPLOADS_EXPIRING.key,
        facts::VARIABLES_UNDEPLOYED.key,
    ];
    is_unchanged("node report keys of 0.6.0", keys);
    round_trips::<SlowServers>("slow servers");
    round_trips::<volumes::CopiedDirectory>("copied directory");
}

#[test]
fn released_variable_and_preview_formats_are_unchanged() {
    record_is_unchanged(
        "encrypted variable history",
        &variable_history::VARIABLE_HISTORY,
    );
    round_trips::<variable_history::VariableHistory>("variable history");
    round_trips::<variable_history::RevisionSummary>("variable revision");
    record_is_unchanged("removed previews", &previews::REMOVED_PREVIEWS);
}

#[test]
fn released_public_zone_formats_are_unchanged() {
    round_trips::<zone::ZoneChange>("zone change");
}

/// Operators copy the runtime's name and the script's path into a `daemon.json` that another tool manages.
#[test]
fn released_start_guard_formats_are_unchanged() {
    round_trips::<volumes::start_guard::StartVerdict>("start verdict");
    let names = [daemon_json::RUNTIME, daemon_json::RUNTIME_WRAPPER];
    is_unchanged("runtime and script of the start guard", names);
}
