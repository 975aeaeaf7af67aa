//! The stable codes of findings. A finding's wording may change, but its code never does.
//!
//! Codes are strings, so that a finding from a newer node can be read. Findings from nodes before 0.4.0 have none.

use swarmer_core::model::Finding;

pub const ALERT_TARGET_FAILED: &str = "alert_target_failed";
pub const ALERTS_MISSED: &str = "alerts_missed";
pub const CA_EXPIRING: &str = "ca_expiring";
pub const CA_NOT_VALID_YET: &str = "ca_not_valid_yet";
pub const CLUSTER_IS_REHEARSAL: &str = "cluster_is_rehearsal";
pub const CLUSTER_NO_LEADER: &str = "cluster_no_leader";
pub const CLUSTER_RECOVERED_ELSEWHERE: &str = "cluster_recovered_elsewhere";
pub const DEPLOYER_CAN_WRITE_KEYS: &str = "deployer_can_write_keys";
pub const DEPLOY_FAILED: &str = "deploy_failed";
pub const ENGINE_IN_OLD_SWARM: &str = "engine_in_old_swarm";
pub const ENGINE_NOT_ANSWERING: &str = "engine_not_answering";
pub const ENGINE_OUTSIDE_SWARM: &str = "engine_outside_swarm";
pub const FLOATING_IP_HELD_TWICE: &str = "floating_ip_held_twice";
pub const FLOATING_IP_NOT_HELD: &str = "floating_ip_not_held";
pub const FLOATING_IP_STANDBY_MISSING: &str = "floating_ip_standby_missing";
pub const FLOATING_IP_UNUSED: &str = "floating_ip_unused";
pub const HEARTBEAT_FAILED: &str = "heartbeat_failed";
pub const JOB_FAILED: &str = "job_failed";
pub const JOB_INVALID: &str = "job_invalid";
pub const JOB_SKIPPING_RUNS: &str = "job_skipping_runs";
pub const LEADER_AWAITS_REPORTS: &str = "leader_awaits_reports";
pub const LOGS_UNLIMITED: &str = "logs_unlimited";
pub const MACHINE_IMAGE_OLD: &str = "machine_image_old";
pub const NODE_CERTIFICATE_EXPIRED: &str = "node_certificate_expired";
pub const NODE_CERTIFICATE_EXPIRING: &str = "node_certificate_expiring";
pub const NODE_CLOCK_WRONG: &str = "node_clock_wrong";
pub const NODE_CONTAINER_DNS_WRONG: &str = "node_container_dns_wrong";
pub const NODE_DISK_FILLING: &str = "node_disk_filling";
pub const NODE_DISK_FULL: &str = "node_disk_full";
/// The finding of versions before 0.4.0, which the two above have replaced.
pub const NODE_DISK_LOW: &str = "node_disk_low";
pub const NODE_DNS_NOT_LISTENING: &str = "node_dns_not_listening";
pub const NODE_FIREWALL_BLOCKS_CONTAINERS: &str = "node_firewall_blocks_containers";
pub const NODE_FIREWALL_BLOCKS_SWARM: &str = "node_firewall_blocks_swarm";
pub const NODE_FIREWALL_FAILED: &str = "node_firewall_failed";
pub const NODE_FIREWALL_MISSING: &str = "node_firewall_missing";
pub const NODE_FLAPPING: &str = "node_flapping";
pub const NODE_HOST_DNS_WRONG: &str = "node_host_dns_wrong";
pub const NODE_IMAGES_MISSING: &str = "node_images_missing";
pub const NODE_KEEPS_IMAGES: &str = "node_keeps_images";
pub const NODE_LEAVING: &str = "node_leaving";
pub const NODE_LEFT_DRAINED: &str = "node_left_drained";
pub const NODE_LOSES_PACKETS: &str = "node_loses_packets";
pub const NODE_NOT_IN_SWARM_YET: &str = "node_not_in_swarm_yet";
pub const NODE_NOT_MANAGER_YET: &str = "node_not_manager_yet";
pub const NODE_NOT_MEMBER: &str = "node_not_member";
pub const NODE_PAUSED: &str = "node_paused";
pub const NODE_REGISTRY_PROXIED: &str = "node_registry_proxied";
pub const NODE_REMOVED: &str = "node_removed";
pub const NODE_RESTARTING: &str = "node_restarting";
pub const NODE_RUNS_TWICE: &str = "node_runs_twice";
pub const NODE_START_GUARD_MISSING: &str = "node_start_guard_missing";
pub const NODE_STARTING: &str = "node_starting";
pub const NODE_SWARM_PORT_UNREACHABLE: &str = "node_swarm_port_unreachable";
pub const NODE_UNREACHABLE: &str = "node_unreachable";
pub const NODE_USER_DATA_INVALID: &str = "node_user_data_invalid";
pub const NODES_MISSING: &str = "nodes_missing";
pub const OFFSITE_DAMAGED: &str = "offsite_damaged";
pub const OFFSITE_FAILED: &str = "offsite_failed";
pub const OFFSITE_INCOMPLETE: &str = "offsite_incomplete";
pub const OFFSITE_LATE: &str = "offsite_late";
pub const OFFSITE_MAINTENANCE_FAILED: &str = "offsite_maintenance_failed";
pub const OFFSITE_NEEDS_REPOSITORY: &str = "offsite_needs_repository";
pub const OFFSITE_REPAIRED: &str = "offsite_repaired";
pub const OFFSITE_SWARM_LOCKED: &str = "offsite_swarm_locked";
pub const OFFSITE_TAKEN_OVER: &str = "offsite_taken_over";
pub const OLD_SERVERS_RUNNING: &str = "old_servers_running";
pub const OVERLAY_BLOCKED: &str = "overlay_blocked";
pub const OVERLAY_ENGINES_INCOMPATIBLE: &str = "overlay_engines_incompatible";
pub const OVERLAY_ESP_BLOCKED: &str = "overlay_esp_blocked";
pub const OVERLAY_LOSES_LARGE_PACKETS: &str = "overlay_loses_large_packets";
pub const OVERLAY_MTU_TOO_LARGE: &str = "overlay_mtu_too_large";
pub const PROXY_CANNOT_FORWARD: &str = "proxy_cannot_forward";
pub const PROXY_PORT_UNAVAILABLE: &str = "proxy_port_unavailable";
pub const PROXY_SITE_PROBLEM: &str = "proxy_site_problem";
pub const PROXY_STOPPED: &str = "proxy_stopped";
pub const PROXY_UNREACHABLE: &str = "proxy_unreachable";
pub const QUORUM_LOST: &str = "quorum_lost";
pub const REGISTRY_BUCKET_INCOMPLETE: &str = "registry_bucket_incomplete";
pub const REGISTRY_IMAGES_LOST: &str = "registry_images_lost";
pub const REGISTRY_SINGLE_REPLICA: &str = "registry_single_replica";
pub const REPOSITORY_CHECK_FAILED: &str = "repository_check_failed";
pub const REPOSITORY_CLEANUP_FAILED: &str = "repository_cleanup_failed";
pub const REPOSITORY_DAMAGED: &str = "repository_damaged";
pub const REPOSITORY_REPAIRED: &str = "repository_repaired";
pub const SERVER_DIVERGED: &str = "server_diverged";
pub const SERVER_ROLLED_BACK: &str = "server_rolled_back";
pub const SERVERS_SLOW: &str = "servers_slow";
pub const SERVICE_CHECKS_FAILING: &str = "service_checks_failing";
pub const SERVICE_ON_ONE_NODE: &str = "service_on_one_node";
pub const SERVICE_OUT_OF_MEMORY: &str = "service_out_of_memory";
pub const SERVICE_CHECK_FAILING: &str = "service_check_failing";
pub const SERVICE_CRASH_LOOP: &str = "service_crash_loop";
pub const SERVICE_DOWN: &str = "service_down";
pub const SERVICE_JOB_FAILED: &str = "service_job_failed";
pub const SERVICE_NO_TASKS: &str = "service_no_tasks";
pub const SERVICE_NOT_ANSWERING: &str = "service_not_answering";
pub const SERVICE_REQUESTS_FAILING: &str = "service_requests_failing";
pub const SERVICE_STRANDED: &str = "service_stranded";
pub const SERVICE_TASKS_MISSING: &str = "service_tasks_missing";
pub const SERVICE_WITHOUT_DATA: &str = "service_without_data";
pub const STORAGE_LIMIT_NEAR: &str = "storage_limit_near";
pub const SITE_SETTINGS_DIFFER: &str = "site_settings_differ";
pub const SITE_SETTINGS_INVALID: &str = "site_settings_invalid";
pub const SWARM_ADDRESS_OUTDATED: &str = "swarm_address_outdated";
pub const SWARM_LOCKED: &str = "swarm_locked";
pub const SWARM_NETWORKS_OVERLAP: &str = "swarm_networks_overlap";
pub const SWARM_NO_LEADER: &str = "swarm_no_leader";
pub const SWARM_SNAPSHOT_MISSING: &str = "swarm_snapshot_missing";
pub const SWARM_SNAPSHOT_OUTDATED: &str = "swarm_snapshot_outdated";
pub const SWARM_SNAPSHOT_SINGLE: &str = "swarm_snapshot_single";
pub const TEST: &str = "test";
pub const TOKEN_STILL_LOGS_IN: &str = "token_still_logs_in";
pub const UPLOAD_EXPIRING: &str = "upload_expiring";
pub const VARIABLES_NOT_DEPLOYED: &str = "variables_not_deployed";
pub const VOLUME_ANONYMOUS: &str = "volume_anonymous";
pub const VOLUME_AWAITS_RESTORE: &str = "volume_awaits_restore";
pub const VOLUME_BACKUP_FAILED: &str = "volume_backup_failed";
pub const VOLUME_BACKUP_OVERDUE: &str = "volume_backup_overdue";
pub const VOLUME_BACKUPS_THINNED: &str = "volume_backups_thinned";
pub const VOLUME_BLOCKED: &str = "volume_blocked";
pub const VOLUME_CLEANUP_FAILED: &str = "volume_cleanup_failed";
pub const VOLUME_CONFLICT: &str = "volume_conflict";
pub const VOLUME_DRBD_UNTESTED: &str = "volume_drbd_untested";
pub const VOLUME_EXCLUDES_MOUNT: &str = "volume_excludes_mount";
pub const VOLUME_FILLING: &str = "volume_filling";
pub const VOLUME_MAY_HANG: &str = "volume_may_hang";
pub const VOLUME_MOVE_FAILED: &str = "volume_move_failed";
pub const VOLUME_NODE_LEFT: &str = "volume_node_left";
pub const VOLUME_NODE_UNREACHABLE: &str = "volume_node_unreachable";
pub const VOLUME_NOT_MOUNTED: &str = "volume_not_mounted";
pub const VOLUME_NOT_PINNED: &str = "volume_not_pinned";
pub const VOLUME_NOT_REDUNDANT: &str = "volume_not_redundant";
pub const VOLUME_PIN_FAILED: &str = "volume_pin_failed";
pub const VOLUME_REPLACED: &str = "volume_replaced";
pub const VOLUME_REPLICATION_FAILED: &str = "volume_replication_failed";
pub const VOLUME_RESTORE_FAILED: &str = "volume_restore_failed";
pub const VOLUME_ROLLED_BACK: &str = "volume_rolled_back";
pub const VOLUME_SHRUNK: &str = "volume_shrunk";
pub const VOLUME_STRAY_TASK: &str = "volume_stray_task";
pub const VOLUME_STUCK: &str = "volume_stuck";
pub const VOLUME_USED_UNSAFELY: &str = "volume_used_unsafely";
pub const VOLUMES_AWAIT_UPGRADE: &str = "volumes_await_upgrade";
pub const ZONE_ADDRESS_FAILING: &str = "zone_address_failing";
pub const ZONE_ADDRESS_PRIVATE: &str = "zone_address_private";
pub const ZONE_DELEGATION_WRONG: &str = "zone_delegation_wrong";
pub const ZONE_DNS_UNREACHABLE: &str = "zone_dns_unreachable";
pub const ZONE_LACKS_SERVER: &str = "zone_lacks_server";
pub const ZONE_NAME_SERVER_ALIAS: &str = "zone_name_server_alias";
pub const ZONE_RECORD_MISSING: &str = "zone_record_missing";
pub const VOTERS_MISSING: &str = "voters_missing";
pub const WORKERS_UNREACHABLE: &str = "workers_unreachable";

/// The finding's code. For a finding without one, the released wording gives the codes that decisions ask for.
#[must_use]
pub fn code_of(finding: &Finding) -> &str {
    if !finding.code.is_empty() {
        return &finding.code;
    }
    match finding.problem.as_str() {
        "is unreachable" => NODE_UNREACHABLE,
        "are unreachable" => WORKERS_UNREACHABLE,
        "has no leader" if finding.subject == "the Swarm" => SWARM_NO_LEADER,
        problem if problem.ends_with(" tasks running") => {
            if problem.starts_with("has 0 ") {
                SERVICE_NO_TASKS
            } else {
                SERVICE_TASKS_MISSING
            }
        }
        problem if problem.ends_with(" voting servers") => VOTERS_MISSING,
        _ => "",
    }
}
