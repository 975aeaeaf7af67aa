//! Decides what a container may do with the plain HTTP API (safety.md, T6).
//!
//! The label is read from the Swarm's service, and never from a container, which inherits the labels of its image.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};
use swarmer_core::config::ContainerAccess;

use crate::spec::container::Container;
use crate::spec::labels::API_LABEL;
use crate::spec::swarm::SwarmService;

/// `None`: the value is invalid. YAML 1.1 turns an unquoted `off` into `false`.
#[must_use]
pub fn parse_access(value: &str) -> Option<ContainerAccess> {
    match value.trim().to_ascii_lowercase().as_str() {
        "full" => Some(ContainerAccess::Full),
        "read" => Some(ContainerAccess::Read),
        "off" | "false" => Some(ContainerAccess::Off),
        _ => None,
    }
}

/// Whether the service with this specification may write through the API on every node.
#[must_use]
pub fn has_full_access(spec: &Value) -> bool {
    spec["Labels"][API_LABEL].as_str().and_then(parse_access) == Some(ContainerAccess::Full)
}

/// Keeps a service's containers from sending packets with a neighbour's address.
pub fn drop_raw_sockets(spec: &mut Value) {
    let dropped = &mut spec["TaskTemplate"]["ContainerSpec"]["CapabilityDrop"];
    let mut names = dropped.as_array().cloned().unwrap_or_default();
    if !names
        .iter()
        .any(|name| name == "ALL" || name == "CAP_NET_RAW")
    {
        names.push(json!("CAP_NET_RAW"));
    }
    *dropped = names.into();
}

/// Gives the temporary service of a run the access of the service from which it is made.
pub fn inherit_access(run: &mut Value, original: &Value) {
    if let Some(access) = original["Labels"].get(API_LABEL) {
        run["Labels"][API_LABEL] = access.clone();
    }
}

/// The addresses of a node's running containers, each with the access that its service's label gives it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerAddresses(BTreeMap<IpAddr, Option<ContainerAccess>>);

impl ContainerAddresses {
    /// `gateway` has the addresses on `docker_gwbridge` by container ID, which a container's inspection omits.
    #[must_use]
    pub fn of(
        containers: &BTreeMap<String, Container>,
        gateway: &BTreeMap<String, IpAddr>,
        services: &[SwarmService],
    ) -> Self {
        let mut all = BTreeMap::new();
        for container in containers.values() {
            let service = container.task_of();
            let service = service.and_then(|(id, _)| services.iter().find(|known| known.id == id));
            let label = service.and_then(|service| service.labels.get(API_LABEL));
            // An invalid value may be meant to restrict the service.
            let access = label.map(|value| parse_access(value).unwrap_or(ContainerAccess::Off));
            let addresses = container
                .networks
                .values()
                .chain(gateway.get(&container.id));
            all.extend(addresses.map(|address| (*address, access)));
        }
        Self(all)
    }

    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains_key(&address)
    }

    #[must_use]
    pub fn denies_reads(&self) -> bool {
        self.0
            .values()
            .any(|access| *access == Some(ContainerAccess::Off))
    }

    /// `default` is the node's setting. An unknown address may belong to a restricted service, if there is one.
    #[must_use]
    pub fn access(&self, address: IpAddr, default: ContainerAccess) -> ContainerAccess {
        let is_restricted = |access: &ContainerAccess| *access != ContainerAccess::Full;
        match self.0.get(&address) {
            Some(access) => access.unwrap_or(default),
            None if default == ContainerAccess::Full
                && self.0.values().flatten().any(is_restricted) =>
            {
                ContainerAccess::Read
            }
            None => default,
        }
    }
}

#[cfg(test)]
mod tests {
    use ContainerAccess::{Full, Off, Read};

    use super::*;

    #[test]
    fn t6_only_the_label_of_its_service_overrides_the_node_s_setting_for_a_container() {
        let address = IpAddr::from([172, 18, 0, 3]);
        let labels = [
            ("com.docker.swarm.service.id", "s"),
            ("com.docker.swarm.service.name", "pg"),
            // This label comes from the image.
            (API_LABEL, "full"),
        ];
        let container = Container {
            id: "c".into(),
            labels: labels.map(|(key, value)| (key.into(), value.into())).into(),
            ..Container::default()
        };
        let containers = [("c".into(), container)].into();
        for (label, default, own, unknown) in [
            (None, Read, Read, Read),
            (None, Full, Full, Full),
            (Some("full"), Read, Full, Read),
            (Some("full"), Off, Full, Off),
            (Some("read"), Full, Read, Read),
            (Some("ful"), Full, Off, Read),
        ] {
            let service = SwarmService {
                id: "s".into(),
                labels: label
                    .iter()
                    .map(|value| (API_LABEL.into(), (*value).into()))
                    .collect(),
                ..SwarmService::default()
            };
            let known =
                ContainerAddresses::of(&containers, &[("c".into(), address)].into(), &[service]);
            assert_eq!(known.access(address, default), own, "{label:?}");
            assert_eq!(
                known.access([172, 18, 0, 9].into(), default),
                unknown,
                "{label:?}"
            );
        }
    }
}
