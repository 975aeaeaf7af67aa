//! Limits what clients register with this agent. The replicated state accepts whatever an agent writes about its own
//! node, so the agent must enforce the limits that the state applies to clients.

use swarmer_core::model::{NodeRow, Op, Registration, ServiceRow};
use swarmer_plan::services::sync::{LocalCheck, LocalRows};

use crate::base::{Api, Problem};

/// The most services and checks that clients may register with one agent. Each registration rewrites all of them on the
/// agent's disk.
const MOST: usize = 2000;

/// Fails if a client's service or checks would exceed this agent's limit or the catalog's.
pub(crate) fn check(
    api: &Api,
    service: Option<&ServiceRow>,
    checks: &[LocalCheck],
) -> Result<(), Problem> {
    let state = api.store().state();
    let catalog = state.catalog();
    let node = api.node().name.as_str();
    let rows = api.local().read(|local| {
        let is_new = service.is_some_and(|row| local.service(&row.id).is_none())
            || checks
                .iter()
                .any(|new| local.check(&new.row.check_id).is_none());
        if is_new && of_clients(local) >= MOST {
            return None;
        }
        // Local registrations that have not reached the catalog yet count too.
        let waiting = local.services.values();
        let waiting = waiting.filter(|row| catalog.service(node, &row.id).is_none());
        let services = waiting.chain(service).cloned().collect();
        let waiting = local.checks.values();
        let waiting = waiting.filter(|old| catalog.check(node, &old.row.check_id).is_none());
        let checks = waiting.chain(checks).map(|check| check.row.clone());
        Some(Registration {
            node: NodeRow {
                owner: None,
                ..api.local().node().clone()
            },
            skip_node_update: true,
            services,
            checks: checks.collect(),
        })
    });
    let rows = rows.ok_or_else(|| {
        Problem::Failed(format!(
            "this agent has reached its limit of {MOST} services and checks registered by clients: deregister some first"
        ))
    })?;
    match state.over_limit(&Op::Register(Box::new(rows))) {
        Some(refusal) => Err(refusal.into()),
        None => Ok(()),
    }
}

/// Counts the services and checks that clients have registered, which are those that the registrator does not manage.
fn of_clients(local: &LocalRows) -> usize {
    let is_clients = |service: &str| !local.managed.contains_key(&service.to_lowercase());
    let services = local.services.keys().filter(|id| is_clients(id));
    let checks = local.checks.values();
    let checks = checks.filter(|check| is_clients(&check.row.service_id));
    services.count() + checks.count()
}
