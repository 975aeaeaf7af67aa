//! A node with its services and checks. Keys are names and ids in lower case.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Deserializer, Serialize};

use super::lookup::Lookup;
use crate::model::{CheckRow, CheckStatus, NodeRow, ServiceRow};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Host {
    pub(super) row: Arc<NodeRow>,
    /// Index of the last change of the node's row or of a service on it.
    pub(super) index: u64,
    pub(super) services: OrdMap<Arc<str>, Arc<ServiceRow>>,
    pub(super) checks: OrdMap<Arc<str>, Arc<CheckRow>>,
    /// From a service's id to its checks; the node's own are under the empty id.
    pub(super) attached: Lookup<Arc<str>>,
    /// The ids of the critical checks. They are not stored, so [`decode_hosts`] finds them again.
    #[serde(skip)]
    pub(super) critical: OrdSet<Arc<str>>,
}

pub(super) fn decode_hosts<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<OrdMap<Arc<str>, Arc<Host>>, D::Error> {
    let hosts = OrdMap::<Arc<str>, Arc<Host>>::deserialize(input)?;
    let hosts = hosts.into_iter().map(|(key, host)| {
        let mut host = Arc::unwrap_or_clone(host);
        let checks = host.checks.iter();
        let critical = checks.filter(|(_, check)| check.status == CheckStatus::Critical);
        host.critical = critical.map(|(id, _)| Arc::clone(id)).collect();
        (key, Arc::new(host))
    });
    Ok(hosts.collect())
}

impl Host {
    pub(super) fn new(row: Arc<NodeRow>) -> Self {
        Self {
            row,
            index: 0,
            services: OrdMap::new(),
            checks: OrdMap::new(),
            attached: Lookup::default(),
            critical: OrdSet::new(),
        }
    }

    /// The checks of one service on the node, or the node's own (empty id), sorted by id.
    pub(super) fn checks_on(&self, service: &str) -> impl Iterator<Item = &Arc<CheckRow>> {
        self.attached
            .get(service)
            .filter_map(|check| self.checks.get(check))
    }
}
