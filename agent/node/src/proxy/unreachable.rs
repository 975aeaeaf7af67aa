//! Reads the nodes' reports about tasks that the proxy cannot reach.

use std::time::Duration;

use swarmer_cluster::store::{Answer, Question, Store};
use swarmer_core::model::MemberStatus;
use swarmer_plan::proxy::{PROXY_UNREACHABLE, Unreachable};

use super::records;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns one problem for each service, with the name of the node that reports it. Returns nothing if the proxy
/// is disabled or the leader does not answer.
pub async fn unreachable(store: &Store) -> Vec<(String, Unreachable)> {
    if !matches!(records::setting(&store.state()), Ok(Some(_))) {
        return Vec::new();
    }
    let asking = async { store.leader().ok()?.ask(Question::Status).await.ok() };
    let Ok(Some(Answer::Status(status))) = tokio::time::timeout(TIMEOUT, asking).await else {
        return Vec::new();
    };
    let state = store.state();
    let mut found = Vec::new();
    for lease in &status.leases {
        if let Some(member) = state.member(lease.node)
            && member.status == MemberStatus::Alive
            && let Some(reported) = PROXY_UNREACHABLE.get(&lease.report)
        {
            let reported = reported.into_iter();
            found.extend(reported.map(|unreachable| (member.name.to_string(), unreachable)));
        }
    }
    found.sort_by_key(|(_, unreachable)| (unreachable.service.clone(), unreachable.starting));
    found.dedup_by(|(_, left), (_, other)| left.service == other.service);
    found
}
