//! Decides what a container may do with the plain HTTP API (safety.md, T6).
//!
//! The label is read from the Swarm's service, and never from a container, which inherits the labels of its image.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::json;
use swarmer_core::config::ContainerAccess;
use swarmer_core::model::UnixMillis;

use crate::spec::container::Container;
use crate::spec::labels::{API_LABEL, IMAGE_LABEL};
use crate::spec::stack::Stack;
use crate::spec::swarm::SwarmService;
use crate::spec::views::find_service;
use crate::spec::{Service, Spec};

/// After this time, the leader's record and the registrator have the label of a new service.
const RECORD_LAG: Duration = Duration::from_secs(10);
const CATALOG: &str = "catalog";

/// `None`: the value is invalid. YAML 1.1 turns an unquoted `off` into `false`.
pub fn parse_access(value: &str) -> Option<ContainerAccess> {
    match value.trim().to_ascii_lowercase().as_str() {
        "full" => Some(ContainerAccess::Full),
        "read" => Some(ContainerAccess::Read),
        CATALOG => Some(ContainerAccess::Catalog),
        "off" | "false" => Some(ContainerAccess::Off),
        _ => None,
    }
}

/// Whether the service with this specification may write through the API on every node.
pub fn has_full_access(spec: &Spec) -> bool {
    spec.find_label(API_LABEL).and_then(parse_access) == Some(ContainerAccess::Full)
}

/// Whether this value of the label gives no more than a deployer's containers have without it.
pub(crate) fn is_restriction(value: &str) -> bool {
    matches!(
        parse_access(value),
        Some(ContainerAccess::Catalog | ContainerAccess::Off)
    )
}

/// Keeps the services without the label from reading keys, if a token has supplied their code. In an operator's deploy,
/// that holds while a service keeps its image. Returns the running services that lose their access.
pub fn hide_keys(
    stack: &mut Stack,
    present: &[Service],
    is_from_token: bool,
    protected: &BTreeSet<String>,
) -> Vec<String> {
    let mut losing = Vec::new();
    for (name, spec) in &mut stack.services {
        let before = find_service(present, name).map(|service| service.spec());
        let was_hidden = before.is_some_and(|before| before.label(API_LABEL) == CATALOG);
        let image = spec.label(IMAGE_LABEL);
        let stays_hidden =
            was_hidden && before.is_some_and(|before| before.label(IMAGE_LABEL) == image);
        let is_hidden = stays_hidden || is_from_token && !protected.contains(name);
        if is_hidden && !spec.has_label(API_LABEL) {
            spec.set_label(API_LABEL, CATALOG);
            losing.extend((before.is_some() && !was_hidden).then(|| name.clone()));
        }
    }
    losing
}

/// Keeps a service's containers from sending packets with a neighbour's address.
pub fn drop_raw_sockets(spec: &mut Spec) {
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
pub fn inherit_access(run: &mut Spec, original: &Spec) {
    if let Some(access) = original.labels().get(API_LABEL) {
        run.set_label(API_LABEL, access.clone());
    }
}

/// The values of the label `swarmer.api`, by service ID.
pub type ApiLabels = BTreeMap<String, String>;

pub fn api_labels(services: &[SwarmService]) -> ApiLabels {
    let label =
        |service: &SwarmService| Some((service.id.clone(), service.labels.get(API_LABEL)?.clone()));
    services.iter().filter_map(label).collect()
}

/// The labels as they were looked up after a request had arrived.
pub struct LabelLookup {
    pub labels: ApiLabels,
    /// A manager has listed them. Otherwise they come from the leader's record, which may lack a new service.
    pub is_current: bool,
}

/// A running container, as the registrator knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    container: String,
    started: UnixMillis,
    /// The ID of its service, if it is a task.
    service: Option<String>,
    /// The service's label, which may be outdated.
    label: Option<String>,
}

/// A node's running containers by address, and the labels of all services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerAddresses {
    clients: BTreeMap<IpAddr, Client>,
    labels: ApiLabels,
}

impl ContainerAddresses {
    /// `gateway` has the addresses on `docker_gwbridge` by container ID, which a container's inspection omits.
    pub fn of(
        containers: &BTreeMap<String, Container>,
        gateway: &BTreeMap<String, IpAddr>,
        services: &[SwarmService],
    ) -> Self {
        let labels = api_labels(services);
        let mut clients = BTreeMap::new();
        for container in containers.values() {
            let service = container.task_of().map(|(id, _)| id);
            let started: Timestamp = container.started.parse().unwrap_or_default();
            let client = Client {
                container: container.id.clone(),
                started: UnixMillis(started.as_millisecond().try_into().unwrap_or(0)),
                service: service.map(str::to_owned),
                label: service.and_then(|id| labels.get(id)).cloned(),
            };
            let addresses = container
                .networks
                .values()
                .chain(gateway.get(&container.id));
            clients.extend(addresses.map(|address| (*address, client.clone())));
        }
        Self { clients, labels }
    }

    pub fn client(&self, address: IpAddr) -> Option<&Client> {
        self.clients.get(&address)
    }

    pub fn has_labels(&self) -> bool {
        !self.labels.is_empty()
    }

    /// The access of an address, or `None` while it is unknown. `default` is the node's setting.
    pub fn access(
        &self,
        address: IpAddr,
        default: ContainerAccess,
        lookup: Option<&LabelLookup>,
        now: UnixMillis,
    ) -> Option<ContainerAccess> {
        let labels = lookup.map_or(&self.labels, |lookup| &lookup.labels);
        let is_current = lookup.is_some_and(|lookup| lookup.is_current);
        if labels.is_empty() && (is_current || !self.has_labels()) {
            return Some(default);
        }
        let client = self.client(address)?;
        let Some(service) = &client.service else {
            return Some(default);
        };
        let known = client.label.as_ref().filter(|_| !is_current);
        match known.or(labels.get(service)) {
            Some(label) => Some(access_of(label, default)),
            None => (is_current || now >= client.started + RECORD_LAG).then_some(default),
        }
    }
}

impl Client {
    /// Whether the registrator's label gives this access, so that the registrator will notice when it changes.
    pub fn has_access(&self, access: ContainerAccess, default: ContainerAccess) -> bool {
        self.label
            .as_deref()
            .map_or(default, |label| access_of(label, default))
            == access
    }

    pub fn is_task(&self) -> bool {
        self.service.is_some()
    }
}

/// An invalid value may be meant to restrict the service. A deployer may write `catalog`, so that never gives more
/// than the node's setting.
fn access_of(label: &str, default: ContainerAccess) -> ContainerAccess {
    let access = parse_access(label).unwrap_or(ContainerAccess::Off);
    match (access, default) {
        (ContainerAccess::Catalog, ContainerAccess::Off) => default,
        _ => access,
    }
}

#[cfg(test)]
mod tests {
    use ContainerAccess::{Full, Off, Read};

    use super::*;

    const TASK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(172, 18, 0, 3));

    /// `text` has words such as `s=off`.
    fn services(text: &str) -> Vec<SwarmService> {
        let pairs = text.split(' ').filter_map(|word| word.split_once('='));
        let services = pairs.map(|(id, label)| SwarmService {
            id: id.into(),
            labels: [(API_LABEL.into(), label.into())].into(),
            ..SwarmService::default()
        });
        services.collect()
    }

    /// A node with one task of the service `s`.
    fn node(known: &str) -> ContainerAddresses {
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
        ContainerAddresses::of(&containers, &[("c".into(), TASK)].into(), &services(known))
    }

    fn lookup(text: &str, is_current: bool) -> LabelLookup {
        LabelLookup {
            labels: api_labels(&services(text)),
            is_current,
        }
    }

    #[test]
    fn t6_only_the_label_of_its_service_overrides_the_node_s_setting_for_a_container() {
        for (known, current, default, own, unknown) in [
            ("", "", Read, Read, Some(Read)),
            ("", "", Full, Full, Some(Full)),
            ("s=full", "s=full", Off, Full, None),
            ("s=read", "s=read", Full, Read, None),
            ("s=ful", "s=ful", Full, Off, None),
            // The registrator's labels are outdated.
            ("", "s=off", Read, Off, None),
            ("", "other=off", Read, Read, None),
            ("s=full", "other=off", Read, Read, None),
            ("s=full", "", Read, Read, Some(Read)),
        ] {
            let lookup = lookup(current, true);
            let access =
                |address| node(known).access(address, default, Some(&lookup), UnixMillis::ZERO);
            let found = (access(TASK), access([172, 18, 0, 9].into()));
            assert_eq!(found, (Some(own), unknown), "{known} and {current}");
        }
    }

    #[test]
    fn t6_without_a_manager_a_new_task_is_unknown_until_the_record_must_have_its_label() {
        for (known, recorded, young, old) in [
            ("", None, Some(Read), Read),
            ("", Some(""), Some(Read), Read),
            ("", Some("s=off"), Some(Off), Off),
            ("s=off", Some(""), Some(Off), Off),
            ("", Some("other=off"), None, Read),
            ("other=off", None, None, Read),
        ] {
            let lookup = recorded.map(|text| lookup(text, false));
            let access = |age| node(known).access(TASK, Read, lookup.as_ref(), age);
            let found = (
                access(UnixMillis::ZERO),
                access(UnixMillis::ZERO + RECORD_LAG),
            );
            assert_eq!(found, (young, Some(old)), "{known} and {recorded:?}");
        }
    }

    #[test]
    fn t6_code_from_a_token_reads_no_keys_until_an_operator_allows_it() {
        let spec = |image: &str, access: Option<&str>| {
            let mut spec = Spec(json!({ "Name": "shop_web", "Labels": { IMAGE_LABEL: image } }));
            if let Some(access) = access {
                spec.set_label(API_LABEL, access);
            }
            spec
        };
        let hidden = Some(CATALOG);
        for (before, wanted, is_from_token, expected, loses) in [
            (None, spec("a", None), true, hidden, false),
            (Some(spec("a", None)), spec("a", None), true, hidden, true),
            (
                Some(spec("a", hidden)),
                spec("b", None),
                true,
                hidden,
                false,
            ),
            (
                Some(spec("a", hidden)),
                spec("a", None),
                false,
                hidden,
                false,
            ),
            (Some(spec("a", hidden)), spec("b", None), false, None, false),
            (
                Some(spec("a", hidden)),
                spec("a", Some("read")),
                false,
                Some("read"),
                false,
            ),
            (None, spec("a", None), false, None, false),
        ] {
            let present = Vec::from_iter(before.map(|spec| Service(json!({ "Spec": spec }))));
            let mut stack = Stack::default();
            stack.services.insert("shop_web".to_owned(), wanted);
            let losing = hide_keys(&mut stack, &present, is_from_token, &BTreeSet::new());
            let label = stack.services["shop_web"].find_label(API_LABEL);
            assert_eq!(
                (label, !losing.is_empty()),
                (expected, loses),
                "{present:?}"
            );
        }
        assert_eq!(access_of(CATALOG, Off), Off);
    }
}
