//! The keys of the facts that a node reports about itself when it renews its lease.
//!
//! A fact whose type belongs to one feature is declared beside that type.

use std::collections::{BTreeMap, BTreeSet};

use swarmer_core::model::{Fact, Finding, SlowServers, UnixMillis};
use swarmer_core::proxy::protocol::Trouble;
use swarmer_core::proxy::traffic::TrafficBySite;

use crate::spec::swarm::EngineRole;

type ByName<T> = BTreeMap<String, T>;

/// Reported by the server that sends alerts: the findings about failing targets. Empty if there are none.
pub const ALERT_FINDINGS: Fact<Vec<Finding>> = Fact::json("alert_findings");
/// The CPU architecture of the node's agent, as Debian names it.
pub const ARCHITECTURE: Fact<String> = Fact::text("architecture");
/// When the node's certificate expires, in Unix seconds.
pub const CERTIFICATE_EXPIRES: Fact<u64> = Fact::text("certificate_expires");
/// The node's clock when it sent the report, in Unix milliseconds. The leader turns it into
/// [`CLOCK_OFFSET`].
pub const CLOCK: Fact<u64> = Fact::text("clock");
/// By how many milliseconds the node's clock is ahead of the leader's.
pub const CLOCK_OFFSET: Fact<i64> = Fact::text("clock_offset");
/// Free bytes where the agent keeps its data.
pub const DISK_FREE: Fact<u64> = Fact::text("disk_free");
pub const DISK_SIZE: Fact<u64> = Fact::text("disk_size");
/// `true` if the node's Docker Engine lets the logs of containers grow without a limit.
pub const UNLIMITED_LOGS: Fact<bool> = Fact::text("unlimited_logs");
/// The engine's host name, by which Docker knows the node. It may differ from the member's name.
pub const ENGINE_NAME: Fact<String> = Fact::text("engine_name");
/// The role of the node's engine in the Swarm.
pub const ENGINE_ROLE: Fact<EngineRole> = Fact::text("engine_role");
/// Why the node cannot apply its members-only firewall. Empty if it can, and absent if the firewall is off.
pub const FIREWALL_ERROR: Fact<String> = Fact::text("firewall_error");
/// Why the node cannot restore Docker's iptables rules after a flush.
pub const DOCKER_RULES_ERROR: Fact<String> = Fact::text("docker_rules_error");
/// Why the node cannot load the filter that keeps encrypted networks from sending plain text.
pub const PLAINTEXT_FILTER_ERROR: Fact<String> = Fact::text("plaintext_filter_error");
/// Whether the node's kernel has IPVS, which Swarm's virtual IPs and routing mesh need.
pub const IPVS: Fact<bool> = Fact::text("ipvs");
/// Reported by the leader of a recovered cluster: the removed servers that still run their old state.
pub const FORMER_SERVERS: Fact<Vec<String>> = Fact::list("former_servers");
/// The server on which the cluster was recovered without this server, which still has a quorum.
pub const RECOVERED_ELSEWHERE: Fact<String> = Fact::text("recovered_elsewhere");
/// The problems of this node's proxy.
pub const PROXY_TROUBLES: Fact<Vec<Trouble>> = Fact::json("entry_troubles");
/// The recent requests of this node's proxy.
pub const PROXY_TRAFFIC: Fact<TrafficBySite> = Fact::json("proxy_traffic");
/// Reported by the cluster's leader: the problems of host names and certificates, each with its subject.
pub const PROXY_NAME_PROBLEMS: Fact<Vec<(String, String)>> = Fact::json("entry_wrong");
/// Reported by the cluster's leader: when the uploaded certificates that nothing will replace expire (Unix seconds).
pub const UPLOADS_EXPIRING: Fact<ByName<u64>> = Fact::json("uploads_expiring");
/// `true` if all of this node's containers may write through the HTTP API.
pub const CONTAINERS_WRITE: Fact<bool> = Fact::text("containers_write");
/// How many layers and manifests of the registry's images a server still has to replicate. `?` if the server has not
/// compared them yet.
pub const IMAGES_MISSING: Fact<u64> = Fact {
    unset: "?",
    ..Fact::text("images_missing")
};
/// The size in bytes of the missing layers and manifests, counting only those that another server has.
pub const IMAGES_MISSING_BYTES: Fact<u64> = Fact::text("images_missing_bytes");
/// Since when the server has been missing image data. Empty if nothing is missing.
pub const IMAGES_MISSING_SINCE: Fact<UnixMillis> = Fact::text("images_missing_since");
/// After a recovery: the images whose content is on no server, as a list for people. Empty if there are none.
pub const IMAGES_LOST: Fact<String> = Fact::text("images_lost");
/// `true` after a recovery, until a second server has joined.
pub const SINGLE_REPLICA: Fact<bool> = Fact::text("single_replica");
/// Why a server that was asked to leave could not give its images to the others. Empty if it could.
pub const IMAGES_NOT_HANDED_OVER: Fact<String> = Fact::text("images_not_handed_over");
/// Reported by the cluster's leader: why some images cannot be uploaded to the S3 bucket. Empty if the bucket has all.
pub const IMAGES_BUCKET: Fact<String> = Fact::text("images_bucket");
/// When the cluster's CA begins to be valid (Unix seconds), if that is in the future by the node's clock.
pub const CA_BEGINS: Fact<u64> = Fact::text("ca_begins");
/// When the node's machine image was built (Unix seconds). Other hosts, and images before 0.7.0, do not report it.
pub const MACHINE_IMAGE_BUILT: Fact<u64> = Fact::text("machine_image_built");
/// Why the machine image has rejected the user data of this boot.
pub const USER_DATA_ERROR: Fact<String> = Fact::text("user_data_error");
/// Reported by servers: the slow servers. Empty if no server is slow.
pub const SLOW_SERVERS: Fact<SlowServers> = Fact::json("slow_servers");
/// Whether the node's engine leads the Swarm.
pub const SWARM_LEADS: Fact<bool> = Fact::text("swarm_leads");
/// Reported by the Swarm's leader: services with fewer running tasks than wanted, as `web=2/3,api=0/1`.
pub const SWARM_LACKS: Fact<Vec<String>> = Fact::list("swarm_lacks");
/// Reported by the Swarm's leader: services whose replicas needlessly share one node, with that node's Swarm ID, as
/// `web=ID`.
pub const SWARM_CROWDED: Fact<Vec<String>> = Fact::list("swarm_crowded");
/// Reported by Swarm managers: the Swarm networks that overlap a real network, which their containers therefore cannot
/// reach, as `shop_default=10.0.22.0/24`.
pub const SWARM_HIDES: Fact<Vec<String>> = Fact::list("swarm_hides");
/// Reported by the Swarm's leader: the Swarm IDs of the nodes that take no new tasks because they were unreachable.
pub const SWARM_PAUSED: Fact<Vec<String>> = Fact::list("swarm_paused");
/// Reported by the Swarm's leader: single-task services that keep data in a volume, and how many nodes may run each, as
/// `db=3,cache=1`.
pub const SWARM_SINGLE: Fact<Vec<String>> = Fact::list("swarm_single");
/// The Swarm's services that have a running task on this node.
pub const SWARM_TASKS: Fact<Vec<String>> = Fact::list("swarm_tasks");
/// The containers that a leaving node waits for, as a phrase for people. Empty if it waits for none.
pub const STOPPING_CONTAINERS: Fact<String> = Fact::text("stopping_containers");
/// The digest of the server's newest backup of the Swarm's state.
pub const SWARM_COPY: Fact<String> = Fact::text("swarm_copy");
/// Since when the server has failed to back up the Swarm's state. Empty if backups succeed.
pub const SWARM_NOT_COPIED: Fact<UnixMillis> = Fact::text("swarm_not_copied");
/// Why this server does not recover a Swarm that has lost its managers.
pub const SWARM_NOT_RECOVERED: Fact<String> = Fact::text("not_revived");
/// The address of a second agent that runs with a copy of the node's data directory. The leader adds this fact.
pub const SECOND_ADDRESS: Fact<String> = Fact::text("second_address");
/// The state of the node's engine in the Swarm, for people.
pub const SWARM: Fact<String> = Fact::text("swarm");
/// How many times the Swarm that the node's engine manages has been recovered.
pub const SWARM_GENERATION: Fact<u64> = Fact::text("swarm_generation");
/// The engine's node id in the Swarm; empty if it is in none.
pub const SWARM_NODE: Fact<String> = Fact::text("swarm_node");
/// Reported by servers: the findings about scheduled jobs.
pub const JOB_FINDINGS: Fact<Vec<(Finding, Option<UnixMillis>)>> = Fact::json("job_findings");
/// Reported by the cluster's leader: the names of the stored variables that each running stack lacks.
pub const VARIABLES_UNDEPLOYED: Fact<ByName<BTreeSet<String>>> =
    Fact::sorted_json("variables_undeployed");
/// Whether the node's Swarm containers have a volume, by service ID and image.
pub const TASK_VOLUMES: Fact<ByName<bool>> = Fact::json("task_volumes");
/// Reported by servers: the findings of the last review of the pins.
pub const PIN_FINDINGS: Fact<Vec<Finding>> = Fact::sorted_json("volume_pin_findings");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::floating_ip::FLOATING_IP;
    use crate::volumes::local::LOCAL_VOLUMES;

    fn keeps_its_bytes<T>(fact: Fact<T>, text: &str) {
        let value = (fact.decode)(text).unwrap();
        assert_eq!((fact.encode)(&value), text, "{}", fact.key);
    }

    #[test]
    fn each_format_writes_what_earlier_versions_wrote() {
        keeps_its_bytes(IPVS, "true");
        keeps_its_bytes(ENGINE_ROLE, "silent");
        keeps_its_bytes(ENGINE_ROLE, "no-quorum");
        keeps_its_bytes(SWARM_TASKS, "");
        keeps_its_bytes(LOCAL_VOLUMES, "data=7/db,logs=8");
        keeps_its_bytes(
            SLOW_SERVERS,
            r#"{"measured_by":"s1","round_trips":{},"fsyncs":{},"has_quorum":true}"#,
        );
        keeps_its_bytes(
            FLOATING_IP,
            r#"{"address":"10.0.0.9","answers":true,"is_candidate":true,"is_held":false,"is_proxy_on":true}"#,
        );
    }

    #[test]
    fn an_unknown_value_is_skipped() {
        let report = [
            (ENGINE_ROLE.key, "witness"),
            (LOCAL_VOLUMES.key, "new:form,db=7"),
        ];
        let report = report.map(|(key, text)| (key.into(), text.into())).into();
        assert_eq!(ENGINE_ROLE.get(&report), None);
        assert_eq!(
            LOCAL_VOLUMES.get(&report).unwrap(),
            ["db=7".parse().unwrap()]
        );
        assert_eq!(IPVS.get(&report), None);
    }
}
