//! The internal keys, JSON records and JSON messages that version 0.5.0 added. The fields that it added to older
//! formats are further samples for the tests of the earlier releases.

use swarmer_plan::access::{join_tokens, previews};
use swarmer_plan::deploys::{project, variables};
use swarmer_plan::proxy::zone;
use swarmer_plan::proxy::zone::PUBLIC_ZONE;
use swarmer_plan::{membership, volumes};

use super::records_0_3_0::record_is_unchanged;
use super::records_0_4_0::finding_codes_exist;
use super::samples::{is_unchanged, round_trips};

#[test]
fn released_finding_codes_still_exist() {
    finding_codes_exist("finding codes of 0.5.0");
}

#[test]
fn released_variable_and_preview_formats_are_unchanged() {
    record_is_unchanged("encrypted variables", &variables::VARIABLES);
    round_trips::<variables::StoredVariables>("stored variables");
    round_trips::<variables::VariableChange>("variable change");
    record_is_unchanged("preview", &previews::PREVIEWS);
    round_trips::<project::RemovedPreview>("removed preview");
}

#[test]
fn released_public_zone_formats_are_unchanged() {
    record_is_unchanged("public zone", &zone::ZONE);
    is_unchanged("node report keys of 0.5.0", [PUBLIC_ZONE.key]);
    round_trips::<zone::ZoneReport>("zone report");
    is_unchanged("key of DNS challenge", zone::DNS_CHALLENGES);
    is_unchanged("file of the public zone", swarmer_node::public_zone::SAVED);
}

#[test]
fn released_backup_and_restore_formats_are_unchanged() {
    record_is_unchanged("backup retention", &volumes::RETENTION);
    round_trips::<swarmer_node::restore::Installed>("unfinished restore");
}

#[test]
fn released_membership_formats_are_unchanged() {
    record_is_unchanged("token date", &join_tokens::TOKEN_DATES);
    record_is_unchanged("server logs", &membership::rollback::SERVER_LOGS);
}
