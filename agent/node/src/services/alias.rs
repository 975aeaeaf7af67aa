//! Checks that follow the checks of another service, or of a node.

use swarmer_cluster::store::Store;
use swarmer_core::model::Topic;
use swarmer_plan::services::checks::{aliased, cut_output};

use super::probe::{Finding, critical};

/// Looks into the catalog, which has the results of all nodes' checks. Until the copy of this node,
/// `own`, has come, nothing is known, and the check keeps its status.
pub(super) async fn run(
    node: &str,
    service: &str,
    store: &Store,
    own: &str,
    most: usize,
) -> Finding {
    let changes = store.watch(vec![Topic::Node(own.to_lowercase())]);
    while store.state().catalog().node(own).is_none() {
        changes.changed().await;
    }
    let state = store.state();
    let catalog = state.catalog();
    let node = if node.is_empty() { own } else { node };
    if catalog.node(node).is_none() {
        return critical(format!("Node {node} could not be found"));
    }
    if !service.is_empty() && catalog.service(node, service).is_none() {
        let text = format!("Service {service} could not be found on node {node}");
        return critical(text);
    }
    let checks = catalog.checks_of(node).map(|row| &**row);
    let (status, output) = aliased(service, checks);
    let output = cut_output(output, most);
    Finding { status, output }
}
