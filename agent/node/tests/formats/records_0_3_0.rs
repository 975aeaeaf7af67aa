//! The internal keys, labels, JSON records and JSON messages that version 0.3.0 added. The fields that it added to
//! older formats are further samples for the tests in `records.rs`.

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmer_core::state::{Record, epoch};
use swarmer_plan::deploys::{project, verdict};
use swarmer_plan::node_checks::HOST_PROBLEMS;
use swarmer_plan::offsite::OFFSITE_BACKUP;
use swarmer_plan::proxy::PROXY_UNREACHABLE;
use swarmer_plan::spec::{labels, one_off};
use swarmer_plan::upgrade::rolling::in_place;
use swarmer_plan::volumes::{BACKUP_HEALTH, VOLUMES_ANONYMOUS};
use swarmer_plan::{
    access, alerts, audit, facts, jobs, losses, network, node_checks, offsite, policy, proxy,
    recovery, registry, swarm, volumes,
};

use super::samples::{is_unchanged, round_trips};

/// Checks the key of a record, and the format of its value.
pub(super) fn record_is_unchanged<T: Serialize + DeserializeOwned>(name: &str, record: &Record<T>) {
    is_unchanged(&format!("key of {name}"), record.key());
    round_trips::<T>(name);
}

#[test]
fn released_internal_labels_are_unchanged() {
    is_unchanged("label of one-off runs", one_off::RUN_LABEL);
    let values = [one_off::DETACHED, one_off::SCHEDULED];
    is_unchanged("label values of one-off runs", values);
    is_unchanged("label of the stack of a run", one_off::RUN_STACK_LABEL);
    is_unchanged("label of scheduled jobs", jobs::JOB_LABEL);
    is_unchanged("label of allowed service names", labels::ALLOWED_NAMES);
}

#[test]
fn released_node_reports_are_unchanged() {
    let keys = [
        facts::ALERT_FINDINGS.key,
        BACKUP_HEALTH.key,
        facts::FIREWALL_ERROR.key,
        facts::FORMER_SERVERS.key,
        HOST_PROBLEMS.key,
        facts::IMAGES_LOST.key,
        facts::IPVS.key,
        facts::JOB_FINDINGS.key,
        OFFSITE_BACKUP.key,
        PROXY_UNREACHABLE.key,
        facts::RECOVERED_ELSEWHERE.key,
        facts::SINGLE_REPLICA.key,
        facts::SWARM_TASKS.key,
        VOLUMES_ANONYMOUS.key,
        facts::TASK_VOLUMES.key,
        facts::PIN_FINDINGS.key,
    ];
    is_unchanged("node report keys of 0.3.0", keys);
    round_trips::<node_checks::Problem>("host problem");
}

#[test]
fn released_access_and_audit_formats_are_unchanged() {
    record_is_unchanged("restricted token", &access::RESTRICTED_TOKENS);
    record_is_unchanged("owners", &policy::OWNERS);
    record_is_unchanged("uploaded blobs", &registry::UPLOADED_BLOBS);
    round_trips::<swarmer_cluster::peers::inventory::Inventory>("node inventory");
    round_trips::<audit::Entry>("audit entry");
    round_trips::<audit::Backlog>("audit backlog");
}

#[test]
fn released_alert_formats_are_unchanged() {
    record_is_unchanged("alerts", &alerts::ALERTS);
    record_is_unchanged("alert targets", &alerts::targets::TARGETS);
    round_trips::<alerts::QuorumLoss>("quorum loss");
}

#[test]
fn released_project_formats_are_unchanged() {
    record_is_unchanged("project", &project::PROJECTS);
    record_is_unchanged("deploy verdict", &verdict::VERDICTS);
    round_trips::<project::ProjectState>("project state");
    round_trips::<project::UpRequest>("up request");
    round_trips::<project::ImageRequest>("image request");
    round_trips::<project::ImageAnswer>("image response");
}

#[test]
fn released_job_formats_are_unchanged() {
    record_is_unchanged("job", &jobs::JOBS);
    record_is_unchanged("job executor", &jobs::EXECUTOR);
    record_is_unchanged("encrypted job output", &jobs::OUTPUTS);
    round_trips::<jobs::Output>("job output");
}

#[test]
fn released_recovery_and_off_site_formats_are_unchanged() {
    record_is_unchanged("recovery", &epoch::RECOVERY);
    record_is_unchanged("progress after a recovery", &losses::AFTER_RECOVERY);
    round_trips::<recovery::Standing>("recovery standing");
    round_trips::<recovery::Plan>("recovery plan");
    round_trips::<swarmer_cluster::recovery::Announcement>("recovery announcement");
    record_is_unchanged("off-site backup", &offsite::OFFSITE);
    round_trips::<offsite::Manifest>("off-site manifest");
    let names = [
        offsite::VOLUME_HOST,
        offsite::CLUSTER_HOST,
        offsite::OWNER_HOST,
        offsite::IMAGES_TAG,
    ];
    is_unchanged("restic hosts and tags of the off-site backup", names);
}

#[test]
fn released_network_and_proxy_formats_are_unchanged() {
    record_is_unchanged("overlay encryption", &network::encryption::ENCRYPTION);
    round_trips::<network::firewall::Rules>("firewall rules");
    record_is_unchanged("CA options", &proxy::CA_OPTIONS);
    record_is_unchanged("ACME registration", &proxy::REGISTRATIONS);
    record_is_unchanged("draining containers", &proxy::DRAINING);
    is_unchanged("key of retained certificate", proxy::RETAINED.key());
}

#[test]
fn released_volume_formats_are_unchanged() {
    record_is_unchanged("backup states", &volumes::BACKUP_STATES);
    record_is_unchanged("volume pins", &volumes::PINS);
    record_is_unchanged("volume restores", &volumes::RESTORES);
    round_trips::<volumes::DirectoryRequest>("volume directory request");
    round_trips::<volumes::Verdict>("volume directory verdict");
}

#[test]
fn released_upgrade_and_failover_formats_are_unchanged() {
    record_is_unchanged("in-place upgrade", &in_place::IN_PLACE);
    record_is_unchanged("failovers", &swarm::FAILOVERS);
}
