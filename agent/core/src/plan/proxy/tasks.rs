//! Where the tasks of a site are on this node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::sites::Site;
use crate::plan::services::registrator::{Container, HealthStatus, Protocol};

/// A Swarm task that runs on this node and was not told to stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// Its container.
    pub id: String,
    /// The Swarm's id of its service.
    pub service: String,
    /// Whether its health check, if it has one, says that it works.
    pub ready: bool,
    /// The TCP ports that its image exposes.
    pub ports: Vec<u16>,
    /// On Docker's default bridge, which it has only if its service has no network.
    pub address: Option<IpAddr>,
}

impl Task {
    /// `None`: it is no task of the Swarm.
    #[must_use]
    pub fn of(container: &Container) -> Option<Self> {
        let (service, _) = container.task_of()?;
        let health = container.health.as_ref();
        let exposed = container.exposed.iter();
        let tcp = exposed.filter(|port| port.protocol == Protocol::Tcp);
        Some(Self {
            id: container.id.clone(),
            service: service.to_owned(),
            ready: health.is_none_or(|health| health.status == HealthStatus::Healthy),
            ports: tcp.map(|port| port.number).collect(),
            address: container.networks.get("bridge").copied(),
        })
    }
}

/// The addresses of each site's tasks, by the service's id; and for which services it is unknown which
/// port they listen on. `bridge`: containers on `docker_gwbridge`, by which a host reaches each task that
/// has a network.
#[must_use]
pub fn instances(
    sites: &[Site],
    tasks: &[Task],
    bridge: &BTreeMap<String, IpAddr>,
) -> (BTreeMap<String, Vec<SocketAddr>>, Vec<String>) {
    let (mut found, mut unclear) = (BTreeMap::new(), Vec::new());
    for site in sites.iter().filter(|site| !site.closed) {
        let tasks = tasks.iter().filter(|task| task.service == site.id);
        let mut addresses = Vec::new();
        for task in tasks {
            let port = site.port.or(match task.ports[..] {
                [only] => Some(only),
                _ => None,
            });
            let address = bridge.get(&task.id).copied().or(task.address);
            match (port, address) {
                (None, _) if !unclear.contains(&site.name) => unclear.push(site.name.clone()),
                (Some(port), Some(address)) if task.ready => {
                    addresses.push(SocketAddr::new(address, port));
                }
                _ => {}
            }
        }
        addresses.sort_unstable();
        if !addresses.is_empty() {
            found.insert(site.id.clone(), addresses);
        }
    }
    (found, unclear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_are_reached_at_the_bridge_and_at_the_port_that_they_expose() {
        let task = |id: &str, ports: &[u16], ready| Task {
            id: id.to_owned(),
            service: "web".to_owned(),
            ready,
            ports: ports.to_vec(),
            address: None,
        };
        let mut site = Site {
            id: "web".into(),
            name: "web".into(),
            ..Site::default()
        };
        let bridge = |id: &str, last| (id.to_owned(), IpAddr::from([172, 18, 0, last]));
        let bridge = [bridge("a", 3), bridge("b", 4), bridge("c", 5)].into();
        let tasks = [
            task("a", &[80], true),
            task("b", &[80], false),
            task("c", &[80, 443], true),
            task("d", &[80], true),
        ];
        let (found, unclear) = instances(std::slice::from_ref(&site), &tasks, &bridge);
        assert_eq!(found["web"], ["172.18.0.3:80".parse().unwrap()]);
        assert_eq!(unclear, ["web"]);
        site.port = Some(8080);
        let (found, unclear) = instances(std::slice::from_ref(&site), &tasks, &bridge);
        assert_eq!((found["web"].len(), unclear.len()), (2, 0));
        site.closed = true;
        assert!(instances(&[site], &tasks, &bridge).0.is_empty());
    }
}
