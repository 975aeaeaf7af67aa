//! Marks the flapping nodes that renew their leases again (L2), so that DNS can use them for names without another
//! address. The mark is a check, because workers have only the catalog.

use swarmer_core::model::{CheckRow, CheckStatus, Member, Op, Registration, SERF_HEALTH};
use swarmer_core::state::{Catalog, Instance};

/// The prefix reserves this ID, so clients cannot register it, and agents do not remove it.
const CHECK: &str = "swarmer:flapping";

/// Whether `node` is reachable, although its check `serfHealth` is still critical.
pub fn is_marked(catalog: &Catalog, node: &str) -> bool {
    // A mark that predates the lease's last change is outdated.
    let mark = catalog.check(node, CHECK);
    let lease = catalog.check(node, SERF_HEALTH);
    mark.zip(lease)
        .is_some_and(|(mark, lease)| mark.create_index > lease.modify_index)
}

/// Whether only the flapping of its node keeps this instance out of DNS.
pub fn is_last_resort(catalog: &Catalog, instance: &Instance) -> bool {
    let mut checks = instance.checks.iter();
    is_marked(catalog, &instance.node.name)
        && checks
            .all(|check| check.check_id == SERF_HEALTH || check.status != CheckStatus::Critical)
}

/// The next command that makes the member's mark match `is_flapping`, if one is needed.
pub fn plan(catalog: &Catalog, member: &Member, is_flapping: bool) -> Option<Op> {
    let node = member.name.as_str();
    if catalog.check(node, CHECK).is_some() {
        let is_outdated = !is_flapping || !is_marked(catalog, node);
        return is_outdated.then(|| Op::Deregister {
            node: node.to_owned(),
            service: None,
            check: Some(CHECK.to_owned()),
        });
    }
    if !is_flapping {
        return None;
    }
    let output = "The node is reachable again. DNS uses it for names without another address.";
    let check = CheckRow::of_node(node, CHECK, "Flapping node", CheckStatus::Passing, output);
    Some(Op::Register(Box::new(Registration {
        node: catalog.node(node)?.as_ref().clone(),
        skip_node_update: true,
        services: Vec::new(),
        checks: vec![check],
    })))
}
