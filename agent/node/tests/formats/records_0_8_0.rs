//! The internal keys, labels, codes, JSON records and JSON messages that version 0.8.0 added. The fields that it added
//! to older formats are further samples for the tests of the earlier releases.

use swarmer_api::responses::PackageStatus;
use swarmer_core::model::{NewEvent, Subject, UnixMillis, event_code};
use swarmer_core::proxy::site::UI_SITE;
use swarmer_plan::alerts::host_events::{Boot, HOST_BOOT};
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::host_data::HostData;
use swarmer_plan::spec::labels;
use swarmer_plan::volumes::unmovable::SWARM_HOST_DATA;
use swarmer_plan::{proxy, registry, risks, volumes};

use super::records_0_3_0::record_is_unchanged;
use super::records_0_4_0::finding_codes_exist;
use super::samples::{is_unchanged, round_trips, samples};

#[test]
fn released_codes_still_exist() {
    finding_codes_exist("finding codes of 0.8.0");
    for code in samples("risk codes of 0.8.0")[0].as_array().unwrap() {
        let acceptance = ProblemCode::from(code.as_str().unwrap().to_owned()).acceptance();
        assert!(acceptance.is_some(), "the risk {code} is gone");
    }
    let refusals = [risks::NOT_ACCEPTED, risks::PLAN_CHANGED];
    is_unchanged("refusal codes of 0.8.0", refusals);
}

#[test]
fn released_event_formats_are_unchanged() {
    let codes = [
        event_code::FAILURE_BEGAN,
        event_code::FAILURE_ENDED,
        event_code::FLOATING_IP_MOVED,
        event_code::HOST_BOOTED,
        event_code::SERVICE_FAILS_EVERYWHERE,
        event_code::SERVICE_FAILS_PARTLY,
        event_code::SERVICE_PASSES,
        event_code::SERVICE_GONE,
    ];
    is_unchanged("event codes of 0.8.0", codes);
    let event = NewEvent::new(Subject::Cluster, String::new(), "a".to_owned());
    let event = event.with_code(event_code::FAILURE_BEGAN, Some(UnixMillis(1)));
    is_unchanged("evidence of an event with a code", event.seen);
}

#[test]
fn released_labels_are_unchanged() {
    let names = [labels::CACHE_PATHS_LABEL, labels::SITE_CA_LABEL];
    is_unchanged("labels of 0.8.0", names);
}

#[test]
fn released_node_reports_are_unchanged() {
    let keys = [HOST_BOOT.key, SWARM_HOST_DATA.key];
    is_unchanged("node report keys of 0.8.0", keys);
    round_trips::<Boot>("host boot");
    round_trips::<HostData>("host data");
    round_trips::<PackageStatus>("package status");
}

#[test]
fn released_volume_and_registry_formats_are_unchanged() {
    record_is_unchanged("host directories", &swarmer_plan::storage::HOST_DIRECTORIES);
    round_trips::<volumes::PinProgress>("pin progress");
    round_trips::<registry::RemovalStep>("removal step");
}

#[test]
fn released_proxy_formats_are_unchanged() {
    record_is_unchanged("former proxy setting", &proxy::FORMER_SETTING);
    round_trips::<proxy::SettingChange>("proxy setting change");
    is_unchanged("site of the web UI", UI_SITE);
}
