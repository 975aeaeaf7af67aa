//! Whether a client of the plain HTTP port is a program on this host or a container, and what a container may do.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use if_addrs::IfAddr;
use ipnet::IpNet;
use parking_lot::Mutex;
use swarmer_core::config::ContainerAccess;
use swarmer_plan::access::containers::{Client, ContainerAddresses, LabelLookup};
use swarmer_runtime::task::clock;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::base::{Caller, Via};

/// A container can send its first request before the agent has inspected it. The request waits this long for that.
const INSPECTION: Duration = Duration::from_secs(3);
const LOOKUP: Duration = Duration::from_secs(2);
/// While no label is known, a Docker Engine that does not answer delays a request only this long.
const SHORT_LOOKUP: Duration = Duration::from_millis(500);
/// How long a decision lasts that the registrator does not confirm, such as one for a build container.
const UNCONFIRMED: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Host,
    Container(IpAddr),
    Elsewhere,
}

impl Origin {
    pub(crate) fn of(stream: &TcpStream) -> Self {
        match (stream.peer_addr(), stream.local_addr()) {
            (Ok(client), Ok(own)) => Self::between(client.ip(), own.ip(), container_networks),
            _ => Self::Elsewhere,
        }
    }

    fn between(client: IpAddr, own: IpAddr, networks: impl FnOnce() -> Vec<IpNet>) -> Self {
        // Programs on this host connect from the address that they connect to.
        if client.is_loopback() || client == own {
            Self::Host
        } else if networks().iter().any(|network| network.contains(&client)) {
            Self::Container(client)
        } else {
            // Any machine on the same network can send packets to the address of Docker's bridge.
            Self::Elsewhere
        }
    }
}

/// Looks up the labels of all services. The argument is the timeout of each request that it sends.
pub type LookUpLabels =
    Box<dyn Fn(Duration) -> BoxFuture<'static, Option<LabelLookup>> + Send + Sync>;

/// The access of this node's containers: the label of their service, or else the node's setting.
///
/// The registrator learns of a container only after its start, and on a worker of its label even later. So the labels
/// are looked up at a container's first request, and again when the registrator reports a change.
pub struct ContainerPolicy {
    default: ContainerAccess,
    /// `None`: nothing calls [`Self::set`], so labels have no effect.
    look_up: Option<LookUpLabels>,
    known: watch::Sender<ContainerAddresses>,
    decisions: Mutex<BTreeMap<IpAddr, Decision>>,
}

struct Decision {
    /// The decision holds only while the registrator reports this for the address.
    client: Option<Client>,
    access: ContainerAccess,
    /// Set if the registrator's report does not confirm the decision.
    expires: Option<Instant>,
}

impl Decision {
    fn holds_for(&self, client: Option<&Client>) -> bool {
        self.client.as_ref() == client && self.expires.is_none_or(|time| clock::now() < time)
    }
}

impl ContainerPolicy {
    pub fn new(default: ContainerAccess, look_up: Option<LookUpLabels>) -> Arc<Self> {
        Arc::new(Self {
            default,
            look_up,
            known: watch::Sender::default(),
            decisions: Mutex::default(),
        })
    }

    pub fn set(&self, addresses: ContainerAddresses) {
        self.decisions
            .lock()
            .retain(|address, decision| decision.holds_for(addresses.client(*address)));
        if *self.known.borrow() != addresses {
            self.known.send_replace(addresses);
        }
    }

    /// Decides for each request, so that a changed label also applies to open connections.
    pub(crate) async fn caller(&self, origin: Origin) -> Caller {
        Caller::plain(match origin {
            Origin::Host => Via::Host,
            Origin::Container(address) => Via::Container(self.access(address).await),
            Origin::Elsewhere => Via::Elsewhere,
        })
    }

    async fn access(&self, address: IpAddr) -> ContainerAccess {
        let client = self.known.borrow().client(address).cloned();
        let may_be_task = client.as_ref().is_none_or(Client::is_task);
        let Some(look_up) = self.look_up.as_ref().filter(|_| may_be_task) else {
            return self.default;
        };
        if let Some(decision) = self.decisions.lock().get(&address)
            && decision.holds_for(client.as_ref())
        {
            return decision.access;
        }
        let decision = self.decide(address, look_up).await;
        let access = decision.access;
        self.decisions.lock().insert(address, decision);
        access
    }

    async fn decide(&self, address: IpAddr, look_up: &LookUpLabels) -> Decision {
        let now = clock::unix_millis();
        let has_labels = self.known.borrow().has_labels();
        let lookup = look_up(if has_labels { LOOKUP } else { SHORT_LOOKUP }).await;
        let access =
            |known: &ContainerAddresses| known.access(address, self.default, lookup.as_ref(), now);
        let mut changes = self.known.subscribe();
        let is_known = changes.wait_for(|known| access(known).is_some());
        if tokio::time::timeout(INSPECTION, is_known).await.is_err() {
            tracing::debug!(%address, "refusing a container whose service or label is unknown");
        }
        let known = self.known.borrow();
        let access = access(&known);
        let client = known.client(address);
        let is_confirmed = client
            .zip(access)
            .is_some_and(|(client, access)| client.has_access(access, self.default));
        Decision {
            client: client.cloned(),
            access: access.unwrap_or(ContainerAccess::Off),
            expires: (!is_confirmed).then(|| clock::now() + UNCONFIRMED),
        }
    }
}

/// Lists the networks of Docker's bridges. Most bridges are created after the agent has started.
fn container_networks() -> Vec<IpNet> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    let bridges = interfaces.filter(|interface| {
        interface.name.starts_with("docker") || interface.name.starts_with("br-")
    });
    let networks = bridges.map(|interface| match interface.addr {
        IfAddr::V4(address) => IpNet::new(address.ip.into(), address.prefixlen),
        IfAddr::V6(address) => IpNet::new(address.ip.into(), address.prefixlen),
    });
    networks.flatten().collect()
}

#[cfg(test)]
mod tests {
    use swarmer_plan::spec::container::Container;

    use super::*;

    #[test]
    fn t6_containers_are_told_from_the_host_and_from_other_machines() {
        let networks = || ["172.17.0.1/16", "192.168.0.1/20"].map(|net| net.parse().unwrap());
        let container = |address: [u8; 4]| Origin::Container(address.into());
        for (client, own, seen) in [
            ([127, 0, 0, 1], [127, 0, 0, 1], Origin::Host),
            ([127, 0, 0, 1], [127, 77, 0, 2], Origin::Host),
            ([172, 17, 0, 1], [172, 17, 0, 1], Origin::Host),
            ([172, 17, 0, 5], [172, 17, 0, 1], container([172, 17, 0, 5])),
            // A container on a user-defined network connects to the address of the default bridge.
            (
                [192, 168, 0, 5],
                [172, 17, 0, 1],
                container([192, 168, 0, 5]),
            ),
            ([10, 0, 0, 9], [172, 17, 0, 1], Origin::Elsewhere),
            ([10, 0, 0, 9], [127, 0, 0, 1], Origin::Elsewhere),
        ] {
            let found = Origin::between(client.into(), own.into(), || networks().to_vec());
            assert_eq!(found, seen, "{client:?} to {own:?}");
        }
    }

    /// The registrator knows no label yet, but a manager lists the label of the service `s`, if it has one.
    fn policy(label: Option<&'static str>) -> Arc<ContainerPolicy> {
        let look_up: LookUpLabels = Box::new(move |_| {
            let labels = label
                .iter()
                .map(|label| ("s".to_owned(), (*label).to_owned()));
            Box::pin(std::future::ready(Some(LabelLookup {
                labels: labels.collect(),
                is_current: true,
            })))
        });
        ContainerPolicy::new(ContainerAccess::Read, Some(look_up))
    }

    #[tokio::test(start_paused = true)]
    async fn t6_a_first_request_waits_for_its_container_only_if_a_service_has_a_label() {
        let address = IpAddr::from([172, 18, 0, 3]);
        let begun = clock::now();
        assert_eq!(policy(None).access(address).await, ContainerAccess::Read);
        assert_eq!(clock::now(), begun);
        assert_eq!(
            policy(Some("full")).access(address).await,
            ContainerAccess::Off
        );

        let labels =
            ["id", "name"].map(|key| (format!("com.docker.swarm.service.{key}"), "s".to_owned()));
        let container = Container {
            labels: labels.into(),
            networks: [("bridge".to_owned(), address)].into(),
            ..Container::default()
        };
        let inspected =
            ContainerAddresses::of(&[(String::new(), container)].into(), &BTreeMap::new(), &[]);
        let policy = policy(Some("full"));
        let inspect = async {
            tokio::time::sleep(INSPECTION / 2).await;
            policy.set(inspected);
        };
        let (access, ()) = tokio::join!(policy.access(address), inspect);
        assert_eq!(access, ContainerAccess::Full);
    }
}
