//! Findings about alert targets that keep failing, as the server that sends the alerts reports them.

use crate::facts;
use swarmer_core::model::{ClusterStatus, Finding, is_alive};

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut servers = status.servers().filter(|member| is_alive(member));
    let reported = servers.find_map(|server| server.fact(facts::ALERT_FINDINGS));
    reported.unwrap_or_default()
}
