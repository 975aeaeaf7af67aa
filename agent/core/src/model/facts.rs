//! The keys of the facts that a node reports about itself when it renews its lease.

/// Reported by the server that sends alerts: the findings about failing targets, as JSON. Empty if there are none.
pub const ALERT_FINDINGS: &str = "alert_findings";
/// The CPU architecture of the node's agent, as Debian names it.
pub const ARCHITECTURE: &str = "architecture";
/// When the node's certificate expires, in Unix seconds.
pub const CERTIFICATE_EXPIRES: &str = "certificate_expires";
/// The node's clock when it sent the report, in Unix milliseconds. The leader turns it into
/// [`CLOCK_OFFSET`].
pub const CLOCK: &str = "clock";
/// By how many milliseconds the node's clock is ahead of the leader's.
pub const CLOCK_OFFSET: &str = "clock_offset";
/// Free bytes where the agent keeps its data.
pub const DISK_FREE: &str = "disk_free";
pub const DISK_SIZE: &str = "disk_size";
/// The node's disks that are nearly full, as a JSON list of `plan::disks::LowDisk`.
pub const LOW_DISKS: &str = "low_disks";
/// `true` if the node's Docker Engine lets the logs of containers grow without a limit.
pub const UNLIMITED_LOGS: &str = "unlimited_logs";
/// The engine's host name, by which Docker knows the node. It may differ from the member's name.
pub const ENGINE_NAME: &str = "engine_name";
/// An `EngineRole`.
pub const ENGINE_ROLE: &str = "engine_role";
/// Why the node cannot apply its members-only firewall. Empty if it can, and absent if the firewall is off.
pub const FIREWALL_ERROR: &str = "firewall_error";
/// Reported by servers that have the setting: JSON of `plan::floating_ip::FloatingReport`.
pub const FLOATING_IP: &str = "floating_ip";
/// A public address of a node whose `swarmer.yaml` neither enables nor declines the members-only firewall.
pub const UNPROTECTED_ADDRESS: &str = "unprotected_address";
/// `true` or `false`: whether the node's kernel has IPVS, which Swarm's virtual IPs and routing mesh need.
pub const IPVS: &str = "ipvs";
/// The problems that the node has found on its host, as a JSON list of `plan::node_checks::Problem`.
pub const HOST_PROBLEMS: &str = "host_problems";
/// The node's MTU and the results of its overlay probes, as JSON of `plan::network::probes::ProbeReport`.
pub const OVERLAY_PROBES: &str = "overlay_probes";
/// Reported by the leader of a recovered cluster: the removed servers that still run their old state, as `s2,s3`.
pub const FORMER_SERVERS: &str = "former_servers";
/// The server on which the cluster was recovered without this server, which still has a quorum.
pub const RECOVERED_ELSEWHERE: &str = "recovered_elsewhere";
/// The problems of this node's proxy, as JSON of `plan::proxy::Trouble`.
pub const PROXY_TROUBLES: &str = "entry_troubles";
/// The services whose tasks on this node the proxy cannot reach, as JSON of `plan::proxy::Unreachable`.
pub const PROXY_UNREACHABLE: &str = "proxy_unreachable";
/// The recent requests of this node's proxy, as JSON of `proxy::traffic::TrafficBySite`.
pub const PROXY_TRAFFIC: &str = "proxy_traffic";
/// Reported by the cluster's leader: the problems of host names and certificates, as JSON of subjects and problems.
pub const PROXY_NAME_PROBLEMS: &str = "entry_wrong";
/// Reported by the cluster's leader: the uploaded certificates that nothing will replace, as JSON of names and Unix
/// seconds.
pub const UPLOADS_EXPIRING: &str = "uploads_expiring";
/// `true` if all of this node's containers may write through the HTTP API.
pub const CONTAINERS_WRITE: &str = "containers_write";
/// Reported by servers: the public DNS zone and the health of its addresses, as JSON.
pub const PUBLIC_ZONE: &str = "public_zone";
/// How many layers and manifests of the registry's images a server still has to replicate. `?` if the server has not
/// compared them yet.
pub const IMAGES_MISSING: &str = "images_missing";
/// The size in bytes of the missing layers and manifests, counting only those that another server has.
pub const IMAGES_MISSING_BYTES: &str = "images_missing_bytes";
/// Since when (Unix milliseconds) the server has been missing image data. Empty if nothing is missing.
pub const IMAGES_MISSING_SINCE: &str = "images_missing_since";
/// After a recovery: the images whose content is on no server, as a list for people. Empty if there are none.
pub const IMAGES_LOST: &str = "images_lost";
/// `true` after a recovery, until a second server has joined.
pub const SINGLE_REPLICA: &str = "single_replica";
/// Why a server that was asked to leave could not give its images to the others. Empty if it could.
pub const IMAGES_NOT_HANDED_OVER: &str = "images_not_handed_over";
/// Reported by the cluster's leader: why some images cannot be uploaded to the S3 bucket. Empty if the bucket has all.
pub const IMAGES_BUCKET: &str = "images_bucket";
/// Reported by the cluster's leader: since when each service has been failing, and after the loss of which node, as
/// JSON of `plan::services::failures::Begun` by name.
pub const SERVICES_FAIL: &str = "services_fail";
/// When the cluster's CA begins to be valid (Unix seconds), if that is in the future by the node's clock.
pub const CA_BEGINS: &str = "ca_begins";
/// When the node's machine image was built (Unix seconds). Other hosts, and images before 0.7.0, do not report it.
pub const MACHINE_IMAGE_BUILT: &str = "machine_image_built";
/// Why the machine image has rejected the user data of this boot.
pub const USER_DATA_ERROR: &str = "user_data_error";
/// The node's site settings, as JSON of `plan::site::SiteReport`.
pub const SITE: &str = "site";
/// Reported by servers: a `SlowServers` in JSON. Empty if no server is slow.
pub const SLOW_SERVERS: &str = "slow_servers";
/// Whether the node's engine leads the Swarm: `true` or `false`. Versions before 0.4.0 do not report it.
pub const SWARM_LEADS: &str = "swarm_leads";
/// Reported by the Swarm's leader: services with fewer running tasks than wanted, as `web=2/3,api=0/1`.
pub const SWARM_LACKS: &str = "swarm_lacks";
/// Reported by the Swarm's leader: services whose containers have failed, as a JSON list of
/// `plan::health::FailedService`.
pub const SWARM_EXITS: &str = "swarm_exits";
/// Reported by the Swarm's leader: services whose replicas needlessly share one node, with that node's Swarm ID, as
/// `web=ID`.
pub const SWARM_CROWDED: &str = "swarm_crowded";
/// The node's tasks that were recently killed for lack of memory, as a JSON list of `plan::health::crashes::MemoryKill`.
pub const MEMORY_KILLS: &str = "memory_kills";
/// Reported by Swarm managers: the Swarm networks that overlap a real network, which their containers therefore cannot
/// reach, as `shop_default=10.0.22.0/24`.
pub const SWARM_HIDES: &str = "swarm_hides";
/// Reported by the Swarm's leader: the Swarm IDs of the nodes that take no new tasks because they were unreachable.
pub const SWARM_PAUSED: &str = "swarm_paused";
/// Reported by the Swarm's leader: single-task services that keep data in a volume, and how many nodes may run each, as
/// `db=3,cache=1`.
pub const SWARM_SINGLE: &str = "swarm_single";
/// The Swarm's services that have a running task on this node, as `shop_db,shop_web`.
pub const SWARM_TASKS: &str = "swarm_tasks";
/// The containers that a leaving node waits for, as a phrase for people. Empty if it waits for none.
pub const STOPPING_CONTAINERS: &str = "stopping_containers";
/// Why the node's Docker Engine has no start guard, as JSON of `plan::daemon_json::MissingGuard`. Empty if it has one.
pub const START_GUARD_MISSING: &str = "start_guard_missing";
/// The digest of the server's newest backup of the Swarm's state.
pub const SWARM_COPY: &str = "swarm_copy";
/// Since when (Unix milliseconds) the server has failed to back up the Swarm's state. Empty if backups succeed.
pub const SWARM_NOT_COPIED: &str = "swarm_not_copied";
/// Why this server does not recover a Swarm that has lost its managers.
pub const SWARM_NOT_RECOVERED: &str = "not_revived";
/// The address of a second agent that runs with a copy of the node's data directory. The leader adds this fact.
pub const SECOND_ADDRESS: &str = "second_address";
/// The state of the node's engine in the Swarm, for people.
pub const SWARM: &str = "swarm";
/// How many times the Swarm that the node's engine manages has been recovered.
pub const SWARM_GENERATION: &str = "swarm_generation";
/// The engine's node id in the Swarm; empty if it is in none.
pub const SWARM_NODE: &str = "swarm_node";
/// The local volumes that have data or are in use, as `plan::volumes::local` writes them.
pub const VOLUMES: &str = "volumes";
/// The anonymous volumes in which this node's tasks have data, as a JSON list of `plan::volumes::ImmovableMount`.
pub const VOLUMES_ANONYMOUS: &str = "volumes_anonymous";
/// Reported by servers: the pinned volumes, as JSON of `plan::volumes::Summary`.
pub const VOLUMES_PINNED: &str = "volumes_pinned";
/// Reported by servers: the problems of backups, as a JSON object from volume names to `plan::volumes::BackupHealth`.
pub const BACKUP_HEALTH: &str = "backup_health";
/// Reported by servers: the off-site backup, as JSON of `plan::offsite::Summary`.
pub const OFFSITE_BACKUP: &str = "offsite_backup";
/// Reported by servers: the findings about scheduled jobs, as `plan::jobs::report` writes them.
pub const JOB_FINDINGS: &str = "job_findings";
/// Reported by the cluster's leader: the names of the stored variables that each running stack lacks, as JSON.
pub const VARIABLES_UNDEPLOYED: &str = "variables_undeployed";
