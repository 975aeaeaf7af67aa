//! Registrations: rows that are written together, all or none.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Catalog;
use crate::model::{NodeId, Refusal, Registration};
use crate::state::changes::Changes;
use crate::state::normalize::lowercase;

impl Catalog {
    /// Writes all rows of a registration, or none. A member's node row is only changed by that member.
    pub(in crate::state) fn register(
        &mut self,
        rows: &Registration,
        changes: &mut Changes,
    ) -> Result<(), Refusal> {
        let host = self.host(&rows.node.name);
        // If several rows have the same ID, only the last is written. Writing all of them would advance the index each
        // time the same registration is repeated.
        let services = rows.services.iter().map(|row| (lowercase(&row.id), row));
        let services: BTreeMap<_, _> = services.collect();
        let checks = rows
            .checks
            .iter()
            .map(|row| (lowercase(&row.check_id), row));
        let checks: BTreeMap<_, _> = checks.collect();
        for check in checks.values() {
            let id = lowercase(&check.service_id);
            let is_there = host.is_some_and(|host| host.services.contains_key(id.as_ref()));
            if !(id.is_empty() || is_there || services.contains_key(&id)) {
                return Err(Refusal::UnknownService(check.service_id.clone()));
            }
        }
        let before = host.map(|host| Arc::clone(&host.row));
        let is_others = before
            .as_ref()
            .is_some_and(|before| before.owner.is_some() && before.owner != rows.node.owner);
        if before.is_none() || !(rows.skip_node_update || is_others) {
            let mut node = rows.node.clone();
            if let Some(before) = before
                && node.id == NodeId::default()
            {
                node.id = before.id;
            }
            self.ensure_node(node, changes);
        }
        for row in services.into_values() {
            self.ensure_service(&rows.node.name, row.clone(), changes);
        }
        for row in checks.into_values() {
            self.ensure_check(&rows.node.name, row.clone(), changes);
        }
        Ok(())
    }
}
