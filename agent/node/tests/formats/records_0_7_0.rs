//! The internal keys, files, JSON records and JSON messages that version 0.7.0 added. The fields that it added to
//! older formats are further samples for the tests of the earlier releases.

use swarmer_api::responses::{SiteCheck, SiteStatus};
use swarmer_api::support::HostReport;
use swarmer_core::config::SiteSettings;
use swarmer_node::site::{BEFORE, FAILURE, WANTED};
use swarmer_plan::alerts::timeline::{Leaderless, TIMELINE};
use swarmer_plan::{daemon_json, facts, floating_ip, site};

use super::records_0_3_0::record_is_unchanged;
use super::records_0_4_0::finding_codes_exist;
use super::samples::{is_unchanged, round_trips};

#[test]
fn released_finding_codes_still_exist() {
    finding_codes_exist("finding codes of 0.7.0");
}

#[test]
fn released_node_reports_are_unchanged() {
    let keys = [
        floating_ip::FLOATING_IP.key,
        facts::MACHINE_IMAGE_BUILT.key,
        site::SITE_REPORT.key,
        daemon_json::START_GUARD_MISSING.key,
        facts::STOPPING_CONTAINERS.key,
        facts::USER_DATA_ERROR.key,
    ];
    is_unchanged("node report keys of 0.7.0", keys);
    round_trips::<floating_ip::FloatingReport>("floating IP report");
    round_trips::<site::SiteReport>("site report");
    round_trips::<daemon_json::MissingGuard>("missing start guard");
    round_trips::<HostReport>("host report");
}

#[test]
fn released_timeline_formats_are_unchanged() {
    record_is_unchanged("timeline", &TIMELINE);
    round_trips::<Leaderless>("time without a leader");
}

/// During an upgrade, the agent and the host's other units can run different versions.
#[test]
fn released_site_formats_are_unchanged() {
    round_trips::<SiteStatus>("site status");
    round_trips::<SiteCheck>("site check");
    let files = [
        SiteSettings::PATH,
        site::ENVIRONMENT_FILE,
        WANTED,
        BEFORE,
        FAILURE,
    ];
    is_unchanged("files of the site settings", files);
    is_unchanged(
        "file that releases the floating IP address",
        floating_ip::RELEASE_FILE,
    );
}
