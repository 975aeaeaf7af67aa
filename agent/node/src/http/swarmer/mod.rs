//! What the API has beyond Consul's, under `/v1/swarmer/`, with `/metrics`, `/healthz` and the web page.

pub(crate) mod alerts;
pub(crate) mod audit;
pub(crate) mod cluster_status;
pub(crate) mod identity;
pub(crate) mod images;
mod impact;
pub(crate) mod jobs;
mod log_lines;
pub(crate) mod logins;
pub(crate) mod losses;
pub(crate) mod members;
pub(crate) mod metrics;
pub(crate) mod metrics_json;
pub(crate) mod network;
pub(crate) mod offsite;
pub(crate) mod openapi;
pub(crate) mod proxy;
pub(super) mod recover;
pub(super) mod snapshots;
pub(crate) mod stacks;
pub(crate) mod swarm_services;
pub(crate) mod swarm_tasks;
pub(crate) mod this_agent;
pub(crate) mod tokens;
pub(crate) mod ui;
pub(crate) mod upgrades;
pub(crate) mod volumes;
