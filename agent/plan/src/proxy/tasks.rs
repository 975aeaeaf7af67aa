//! The addresses at which the proxy reaches the tasks on its own node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use swarmer_core::proxy::site::{BackendProtocol, Site};

use crate::spec::container::{Container, HealthStatus, Protocol};

/// A Swarm task that runs on this node and has not received its stop signal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Task {
    /// The ID of its container.
    pub id: String,
    /// The Swarm's ID of its service.
    pub service: String,
    /// The task has no health check, or passes it.
    pub ready: bool,
    pub service_name: String,
    /// The TCP ports that its image exposes.
    pub ports: Vec<u16>,
    /// Its address on Docker's default bridge, which it has only if its service has no network.
    pub address: Option<IpAddr>,
    /// Its addresses on all of its networks, except the gateway bridge.
    pub networks: Vec<IpAddr>,
    pub uses_host_network: bool,
    /// The ID of its main process, in the engine's PID namespace.
    pub pid: Option<u64>,
}

impl Task {
    /// Returns `None` if the container does not belong to a Swarm service.
    pub fn of(container: &Container) -> Option<Self> {
        let (service, name) = container.task_of()?;
        let health = container.health.as_ref();
        let exposed = container.exposed.iter();
        let tcp = exposed.filter(|port| port.protocol == Protocol::Tcp);
        Some(Self {
            id: container.id.clone(),
            service: service.to_owned(),
            service_name: name.to_owned(),
            ready: health.is_none_or(|health| health.status == HealthStatus::Healthy),
            ports: tcp.map(|port| port.number).collect(),
            address: container.networks.get("bridge").copied(),
            networks: container.networks.values().copied().collect(),
            uses_host_network: container.network_mode == "host",
            pid: container.inspect["State"]["Pid"].as_u64(),
        })
    }

    /// The port to which the site's requests go. `None` if neither a label nor the image determines it.
    pub fn port(&self, site: &Site) -> Option<u16> {
        site.port.or(match self.ports[..] {
            [only] => Some(only),
            _ => None,
        })
    }
}

/// What the agent has found out about a task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The address at which the host reaches the task. `None` if the task is on no bridge.
    pub address: Option<IpAddr>,
    /// The task's listening TCP sockets. `None` if they cannot be read.
    pub listeners: Option<Vec<SocketAddr>>,
    /// The result of the last connection attempt, by port.
    pub probes: BTreeMap<u16, Probe>,
    /// For how long the task had been ready at the last inspection.
    pub age: Duration,
}

/// By container ID.
pub type Inspections = BTreeMap<String, Inspection>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The connection failed with this error.
    Failed(String),
    /// The task accepted the connection. Its protocol is `None` if the response did not reveal it.
    Connected(Option<BackendProtocol>),
}

impl Inspection {
    /// The task's overlay address, if the task listens on this port there but not on its bridge address.
    pub fn overlay_address(&self, task: &Task, port: u16) -> Option<IpAddr> {
        let listeners = self.listeners.iter().flatten();
        let on_port = listeners.filter(|listener| listener.port() == port);
        let bound: Vec<IpAddr> = on_port.map(SocketAddr::ip).collect();
        let bridge = self.address?;
        if bound.iter().any(|ip| ip.is_unspecified() || *ip == bridge) {
            return None;
        }
        let mut networks = task.networks.iter().copied();
        networks.find(|ip| ip.is_ipv4() && bound.contains(ip))
    }
}

/// Each open site with each of its tasks on this node.
pub fn site_tasks<'a>(
    sites: &'a [Site],
    tasks: &'a [Task],
) -> impl Iterator<Item = (&'a Site, &'a Task)> {
    let open = sites.iter().filter(|site| !site.closed);
    open.flat_map(move |site| {
        let own = tasks
            .iter()
            .filter(|task| task.service == site.service_id());
        own.map(move |task| (site, task))
    })
}

/// The tasks on this node that receive requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instances {
    /// The bridge addresses by site ID. The list is empty while all of the site's tasks start or drain.
    pub addresses: BTreeMap<String, Vec<SocketAddr>>,
    /// The overlay addresses of the tasks that do not listen on their bridge address.
    pub overlay: BTreeMap<SocketAddr, IpAddr>,
}

impl Instances {
    /// `draining` has the IDs of the containers that Swarm is about to stop.
    pub fn of(
        sites: &[Site],
        tasks: &[Task],
        inspections: &Inspections,
        draining: &BTreeSet<String>,
    ) -> Self {
        let mut found = Self::default();
        for (site, task) in site_tasks(sites, tasks) {
            let addresses = found.addresses.entry(site.id.clone()).or_default();
            if task.ready
                && !draining.contains(&task.id)
                && let Some(port) = task.port(site)
                && let Some(inspection) = inspections.get(&task.id)
                && let Some(ip) = inspection.address
            {
                let address = SocketAddr::new(ip, port);
                addresses.push(address);
                addresses.sort_unstable();
                let overlay = inspection.overlay_address(task, port);
                found.overlay.extend(overlay.map(|ip| (address, ip)));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, ports: &[u16], ready: bool) -> Task {
        Task {
            id: id.to_owned(),
            service: "web".to_owned(),
            ready,
            ports: ports.to_vec(),
            networks: vec![[10, 0, 1, 5].into()],
            ..Task::default()
        }
    }

    fn on_bridge(last: u8) -> Inspection {
        Inspection {
            address: Some([172, 18, 0, last].into()),
            ..Inspection::default()
        }
    }

    #[test]
    fn only_ready_tasks_that_are_not_draining_receive_requests() {
        let tasks = [
            task("a", &[80], true),
            task("b", &[80], false),
            task("c", &[80, 443], true),
            task("d", &[80], true),
        ];
        let inspections = [("a", 3), ("b", 4), ("c", 5)];
        let inspections = inspections.map(|(id, last)| (id.to_owned(), on_bridge(last)));
        let inspections = Inspections::from(inspections);
        let addresses = |id: &str, port, closed, draining: &[&str]| {
            let site = Site {
                id: id.into(),
                port,
                closed,
                ..Site::default()
            };
            let draining = draining.iter().map(ToString::to_string).collect();
            let found = Instances::of(&[site], &tasks, &inspections, &draining);
            found.addresses.get(id).map(|all| format!("{all:?}"))
        };
        assert_eq!(
            addresses("web", None, false, &[]).unwrap(),
            "[172.18.0.3:80]"
        );
        assert_eq!(addresses("web", None, false, &["a"]).unwrap(), "[]");
        assert_eq!(
            addresses("web:81", Some(81), false, &[]).unwrap(),
            "[172.18.0.3:81, 172.18.0.5:81]"
        );
        assert_eq!(addresses("web", None, true, &[]), None);
        assert_eq!(addresses("db", None, false, &[]), None);
    }

    #[test]
    fn the_overlay_address_is_used_only_if_the_task_listens_nowhere_else() {
        for (listeners, is_used) in [
            (&["10.0.1.5:80"][..], true),
            (&["10.0.1.5:80", "127.0.0.1:80", "0.0.0.0:81"], true),
            (&["10.0.1.5:80", "172.18.0.3:80"], false),
            (&["10.0.1.5:81"], false),
            (&["[::]:80"], false),
            // A task can give itself any address, but must not attract the proxy's connections to it.
            (&["192.168.1.1:80"], false),
        ] {
            let inspection = Inspection {
                listeners: Some(
                    listeners
                        .iter()
                        .map(|listener| listener.parse().unwrap())
                        .collect(),
                ),
                ..on_bridge(3)
            };
            let found = inspection.overlay_address(&task("a", &[80], true), 80);
            assert_eq!(found.is_some(), is_used, "{listeners:?}");
        }
    }
}
