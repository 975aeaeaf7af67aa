//! The views of the Swarm, its networks, and its configs and secrets.

use std::collections::BTreeMap;

use serde_json::Value;

use super::field::{Field, List, fields, labeled, views};

views! {
    /// The Swarm as a manager describes it.
    ClusterView {
        version: u64 = Version.Index;
        data_port: Option<u64> = DataPathPort;
        /// In nanoseconds.
        heartbeat_period, set_heartbeat_period: Option<u64> = Spec.Dispatcher.HeartbeatPeriod;
        rotation_counter, set_rotation_counter: u64 = Spec.CAConfig.ForceRotate;
        is_rotating_root: bool = RootRotationInProgress;
        trust_root: &'j str = TLSInfo.TrustRoot;
    }

    /// A network as Docker describes it, or the request that creates one.
    NetworkView {
        id: &'j str = Id;
        name: &'j str = Name;
        driver: &'j str = Driver;
        scope: &'j str = Scope;
        is_ingress: bool = Ingress;
        labels: &'j Value = Labels;
        options, set_options: &'j Value = Options;
        pools: &'j Value = IPAM.Config;
        containers: &'j Value = Containers;
        peers: List<'j, &'j Value> = Peers;
    }

    /// What an operator may change about a node.
    NodeSpecView {
        labels, set_labels: &'j Value = Labels;
        availability, set_availability: &'j str = Availability;
    }

    /// A config or a secret.
    FileView {
        id: &'j str = ID;
        name: &'j str = Spec.Name;
        labels: &'j Value = Spec.Labels;
        /// The content in Base64. Docker does not return that of a secret.
        data: Option<&'j str> = Spec.Data;
    }
}

labeled!(Self: NetworkView<'j>, FileView<'j>);

/// The name of each network, by its ID.
pub fn network_names(networks: &[Value]) -> BTreeMap<String, String> {
    let networks = networks.iter().map(NetworkView);
    let names = networks.map(|network| (network.id().to_owned(), network.name().to_owned()));
    names.collect()
}
