//! The catalog: nodes, the service instances on them, the checks of both, and their indexes.
//!
//! The module `tables` keeps the lookup tables consistent with the rows. A service exists as long as it has an
//! instance. Names are case-insensitive. `state::registrations` checks who may write which row.

mod checks;
mod follow;
mod host;
mod indexes;
mod lookup;
mod nodes;
mod register;
mod services;
mod tables;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::normalize::{lowercase, normalize_address};
use crate::model::{Amount, CheckRow, NodeId, NodeRow, ServiceRow};
pub use follow::CatalogRow;
use host::Host;
pub use indexes::Counters;
use lookup::Lookup;
use tables::Service;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    #[serde(deserialize_with = "host::decode_hosts")]
    hosts: OrdMap<Arc<str>, Arc<Host>>,
    services: OrdMap<Arc<str>, Service>,
    by_id: OrdMap<NodeId, Arc<str>>,
    node_addresses: Lookup<Arc<str>>,
    service_addresses: Lookup<(Arc<str>, Arc<str>)>,
    counters: Counters,
    stored: Amount,
}

/// One instance of a service, with all checks that decide whether it is healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    pub node: Arc<NodeRow>,
    pub service: Arc<ServiceRow>,
    /// The node's own checks, then the instance's, each sorted by id.
    pub checks: Vec<Arc<CheckRow>>,
}

impl Catalog {
    /// Whether one catalog is a clone of the other, and no row of either has changed since.
    pub fn is_same(&self, other: &Self) -> bool {
        self.hosts.ptr_eq(&other.hosts) && self.services.ptr_eq(&other.services)
    }

    /// Returns the node with this name, ignoring case.
    pub fn node(&self, name: &str) -> Option<&Arc<NodeRow>> {
        self.host(name).map(|host| &host.row)
    }

    pub fn node_by_id(&self, id: NodeId) -> Option<&Arc<NodeRow>> {
        let key = self.by_id.get(&id)?;
        self.hosts.get(key).map(|host| &host.row)
    }

    /// All nodes, sorted by name.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<NodeRow>> {
        self.hosts.values().map(|host| &host.row)
    }

    pub fn nodes_by_address<'a>(
        &'a self,
        address: &str,
    ) -> impl Iterator<Item = &'a Arc<NodeRow>> + use<'a> {
        self.node_addresses
            .get(&normalize_address(address))
            .filter_map(|key| self.hosts.get(key).map(|host| &host.row))
    }

    /// The service instances on a node, sorted by id.
    pub fn services_of<'a>(
        &'a self,
        node: &str,
    ) -> impl Iterator<Item = &'a Arc<ServiceRow>> + use<'a> {
        self.host(node)
            .into_iter()
            .flat_map(|host| host.services.values())
    }

    /// One instance of a service, by node and id.
    pub fn service(&self, node: &str, id: &str) -> Option<&Arc<ServiceRow>> {
        self.host(node)?.services.get(lowercase(id).as_ref())
    }

    /// Returns the instances whose own address is `address`. Instances that use their node's address are left out.
    pub fn services_by_address<'a>(
        &'a self,
        address: &str,
    ) -> impl Iterator<Item = &'a Arc<ServiceRow>> + use<'a> {
        self.service_addresses
            .get(&normalize_address(address))
            .filter_map(|(node, id)| self.hosts.get(node)?.services.get(id))
    }

    /// All checks of a node, its services' too, sorted by id.
    pub fn checks_of<'a>(
        &'a self,
        node: &str,
    ) -> impl Iterator<Item = &'a Arc<CheckRow>> + use<'a> {
        self.host(node)
            .into_iter()
            .flat_map(|host| host.checks.values())
    }

    /// One check, by node and id.
    pub fn check(&self, node: &str, check_id: &str) -> Option<&Arc<CheckRow>> {
        self.host(node)?.checks.get(lowercase(check_id).as_ref())
    }

    /// All checks, sorted by node and id.
    pub fn all_checks(&self) -> impl Iterator<Item = &Arc<CheckRow>> {
        self.hosts.values().flat_map(|host| host.checks.values())
    }

    /// The rows of a service. Ignores case.
    pub fn services_named(&self, name: &str) -> impl Iterator<Item = &Arc<ServiceRow>> {
        let service = self.services.get(lowercase(name).as_ref());
        service.into_iter().flat_map(|service| self.rows(service))
    }

    fn rows<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Arc<ServiceRow>> {
        let instances = service.instances.iter();
        instances.filter_map(|(node, id)| self.hosts.get(node)?.services.get(id))
    }

    /// All services: the name as it was first registered, and the tags of all instances.
    pub fn service_names(&self) -> impl Iterator<Item = (&str, BTreeSet<&str>)> {
        self.services.values().map(|service| {
            let rows = self.rows(service);
            let tags = rows.flat_map(|row| row.tags.iter().map(String::as_str));
            (service.name.as_ref(), tags.collect())
        })
    }

    /// The names of the services that have a critical check, or an instance on a node with one. They are sorted like
    /// [`Self::service_names`].
    pub fn services_with_critical_checks(&self) -> impl Iterator<Item = &str> {
        let mut keys = BTreeSet::new();
        for host in self.hosts.values() {
            for check in host.critical.iter().filter_map(|id| host.checks.get(id)) {
                if check.service_id.is_empty() {
                    keys.extend(host.services.values().map(|row| lowercase(&row.name)));
                } else {
                    let row = host.services.get(lowercase(&check.service_id).as_ref());
                    keys.extend(row.map(|row| lowercase(&row.name)));
                }
            }
        }
        let services = keys.into_iter();
        services.filter_map(|key| Some(self.services.get(key.as_ref())?.name.as_ref()))
    }

    /// The instances of a service, sorted by node and id. Ignores case.
    pub fn instances(&self, service_name: &str) -> Vec<Instance> {
        let Some(service) = self.services.get(lowercase(service_name).as_ref()) else {
            return Vec::new();
        };
        service
            .instances
            .iter()
            .filter_map(|(node, id)| {
                let host = self.hosts.get(node)?;
                let service = Arc::clone(host.services.get(id)?);
                Some(Instance {
                    node: Arc::clone(&host.row),
                    service,
                    checks: host
                        .checks_on("")
                        .chain(host.checks_on(id))
                        .cloned()
                        .collect(),
                })
            })
            .collect()
    }

    fn host(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts.get(lowercase(name).as_ref())
    }
}
