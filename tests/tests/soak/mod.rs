//! The long tests, which `make soak` runs. They use the helpers of the other tiers.

mod alert_targets;
mod alerts;
mod arm64;
mod consul_clients;
mod daily_deploys;
mod demo_docker;
mod go_client;
mod histories;
mod hosts;
mod images;
mod jobs;
mod node_checks;
mod proxy;
mod recovery;
mod replacement;
mod replication;
mod restricted_tokens;
mod stacks;
mod swarm_recovery;
mod two_versions;
mod up;
mod upgrade;
mod volumes;
