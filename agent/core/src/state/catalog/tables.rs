//! Inserts and removes rows, and keeps the lookup tables consistent with them. This module changes no Raft index and
//! wakes no watcher, so it serves both for applying commands and for applying differences on workers.

use std::sync::Arc;

use imbl::OrdSet;
use serde::{Deserialize, Serialize};

use super::Catalog;
use super::host::Host;
use crate::model::{Amount, CheckRow, CheckStatus, NodeId, NodeRow, ServiceRow};
use crate::state::limits::{of_check, of_node, of_service};
use crate::state::normalize::{lowercase, normalize_address};

/// All instances with one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Service {
    /// The name as it was first registered.
    pub(super) name: Arc<str>,
    /// Index of the last change that is visible in queries for this service.
    pub(super) index: u64,
    /// Node and id of each instance.
    pub(super) instances: OrdSet<(Arc<str>, Arc<str>)>,
}

pub(super) fn key_of(name: &str) -> Arc<str> {
    lowercase(name).as_ref().into()
}

impl Catalog {
    pub(super) fn put_node(&mut self, row: Arc<NodeRow>) {
        let key = key_of(&row.name);
        self.stored = self.stored.plus(of_node(&row));
        if let Some(host) = self.hosts.get(&key) {
            let before = Arc::clone(&host.row);
            self.unlink_node(&key, &before);
        }
        self.node_addresses
            .add(&normalize_address(&row.address), Arc::clone(&key));
        if row.id != NodeId::default() {
            self.by_id.insert(row.id, Arc::clone(&key));
        }
        match self.hosts.get_mut(&key) {
            Some(host) => Arc::make_mut(host).row = row,
            None => {
                self.hosts.insert(key, Arc::new(Host::new(row)));
            }
        }
    }

    pub(super) fn drop_node(&mut self, key: &str) -> Option<Arc<Host>> {
        let (key, host) = self.hosts.remove_with_key(key)?;
        self.unlink_node(&key, &host.row);
        for (id, row) in &host.services {
            self.unlink_service(&key, id, row);
        }
        let checks = host.checks.values().map(|row| of_check(row));
        self.stored = checks.fold(self.stored, Amount::minus);
        Some(host)
    }

    pub(super) fn put_service(&mut self, row: Arc<ServiceRow>) {
        let node = key_of(&row.node);
        let id = key_of(&row.id);
        let Some(host) = self.hosts.get_mut(&node) else {
            return;
        };
        let before = Arc::make_mut(host)
            .services
            .insert(Arc::clone(&id), Arc::clone(&row));
        self.stored = self.stored.plus(of_service(&row));
        if let Some(before) = before {
            // Keep the service if its name is unchanged. Removing its last instance would lose its index.
            if lowercase(&before.name) == lowercase(&row.name) {
                self.unlink_address(&node, &id, &before);
            } else {
                self.unlink_service(&node, &id, &before);
            }
        }
        if !row.address.is_empty() {
            self.service_addresses.add(
                &normalize_address(&row.address),
                (Arc::clone(&node), Arc::clone(&id)),
            );
        }
        let service = self
            .services
            .entry(key_of(&row.name))
            .or_insert_with(|| Service {
                name: row.name.as_str().into(),
                index: 0,
                instances: OrdSet::new(),
            });
        service.instances.insert((node, id));
    }

    pub(super) fn drop_service(&mut self, node: &str, id: &str) -> Option<Arc<ServiceRow>> {
        let host = Arc::make_mut(self.hosts.get_mut(node)?);
        let row = host.services.remove(id)?;
        self.unlink_service(&node.into(), &id.into(), &row);
        Some(row)
    }

    pub(super) fn put_check(&mut self, row: Arc<CheckRow>) {
        let node = key_of(&row.node);
        let id = key_of(&row.check_id);
        let Some(host) = self.hosts.get_mut(&node) else {
            return;
        };
        let host = Arc::make_mut(host);
        let service = lowercase(&row.service_id).into_owned();
        self.stored = self.stored.plus(of_check(&row));
        if row.status == CheckStatus::Critical {
            host.critical.insert(Arc::clone(&id));
        } else {
            host.critical.remove(&id);
        }
        if let Some(before) = host.checks.insert(Arc::clone(&id), row) {
            self.stored = self.stored.minus(of_check(&before));
            host.attached.remove(&lowercase(&before.service_id), &id);
        }
        host.attached.add(&service, id);
    }

    pub(super) fn drop_check(&mut self, node: &str, id: &str) -> Option<Arc<CheckRow>> {
        let host = Arc::make_mut(self.hosts.get_mut(node)?);
        let (id, row) = host.checks.remove_with_key(id)?;
        host.attached.remove(&lowercase(&row.service_id), &id);
        host.critical.remove(&id);
        self.stored = self.stored.minus(of_check(&row));
        Some(row)
    }

    pub(in crate::state) fn stored(&self) -> Amount {
        self.stored
    }

    fn unlink_node(&mut self, key: &Arc<str>, row: &NodeRow) {
        self.stored = self.stored.minus(of_node(row));
        self.node_addresses
            .remove(&normalize_address(&row.address), key);
        if self.by_id.get(&row.id) == Some(key) {
            self.by_id.remove(&row.id);
        }
    }

    fn unlink_service(&mut self, node: &Arc<str>, id: &Arc<str>, row: &ServiceRow) {
        self.unlink_address(node, id, row);
        let name = lowercase(&row.name);
        if let Some(service) = self.services.get_mut(name.as_ref()) {
            service
                .instances
                .remove(&(Arc::clone(node), Arc::clone(id)));
            if service.instances.is_empty() {
                self.services.remove(name.as_ref());
            }
        }
    }

    fn unlink_address(&mut self, node: &Arc<str>, id: &Arc<str>, row: &ServiceRow) {
        self.stored = self.stored.minus(of_service(row));
        let place = (Arc::clone(node), Arc::clone(id));
        self.service_addresses
            .remove(&normalize_address(&row.address), &place);
    }
}
