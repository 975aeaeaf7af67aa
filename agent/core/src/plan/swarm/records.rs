//! What the cluster records about its Swarm, in the internal entries of the state.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::failover::Changing;
use super::pausing::Paused;
use super::revival::Revival;
use super::stopping::Stopping;
use super::types::{
    Intent, JoinOffer, Managers, Nodes, SwarmCopy, SwarmId, SwarmService, SwarmServices, Tokens,
    host,
};
use crate::model::{JsonVersion, NodeId, SwarmSummary};

/// Key of [`Intent`].
pub const INTENT: &str = "swarm/intent";
/// Key of [`SwarmId`].
pub const CLUSTER: &str = "swarm/cluster";
/// Key of [`Tokens`].
pub const TOKENS: &str = "swarm/tokens";
/// Key of [`Nodes`].
pub const NODES: &str = "swarm/nodes";
/// Key of [`SwarmServices`].
pub const SERVICES: &str = "swarm/services";
/// Key of [`Managers`].
pub const MANAGERS: &str = "swarm/managers";
/// Key of [`Revival`].
pub const REVIVAL: &str = "swarm/revival";
/// Key of [`Stopping`].
pub const STOPPING: &str = "swarm/stopping";
/// Key of [`Paused`].
pub const PAUSED: &str = "swarm/paused";

/// Key of [`Changing`].
pub const CHANGING: &str = "swarm/changing";
/// Key of [`SwarmCopy`].
pub const COPY: &str = "swarm/copy";

/// Of all entries. One that gets a newer version gets a constant of its own, too.
const VERSION: JsonVersion = JsonVersion::FIRST;

/// A value with its index, which a change must name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Indexed<T> {
    pub value: T,
    pub index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    pub intent: Option<Indexed<Intent>>,
    pub cluster: Option<Indexed<SwarmId>>,
    pub tokens: Option<Indexed<Tokens>>,
    pub nodes: Option<Indexed<Nodes>>,
    pub services: Option<Indexed<SwarmServices>>,
    pub managers: Option<Indexed<Managers>>,
    pub revival: Option<Indexed<Revival>>,
    pub stopping: Option<Indexed<Stopping>>,
    pub paused: Option<Indexed<Paused>>,
    pub changing: Option<Indexed<Changing>>,
}

#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("can't read the internal entry {key}")]
    Malformed {
        key: &'static str,
        #[source]
        cause: serde_json::Error,
    },
    #[error(
        "the internal entry {key} has format version {found}, but this agent only supports version {known}: upgrade the agent"
    )]
    Newer {
        key: &'static str,
        found: u32,
        known: u32,
    },
}

#[derive(Serialize)]
struct Versioned<T> {
    v: u32,
    #[serde(flatten)]
    body: T,
}

#[derive(Deserialize)]
struct OnlyVersion {
    v: u32,
}

pub fn encode<T: Serialize>(key: &'static str, body: &T) -> Result<Bytes, RecordError> {
    let v = VERSION.number();
    serde_json::to_vec(&Versioned { v, body })
        .map(Bytes::from)
        .map_err(|cause| RecordError::Malformed { key, cause })
}

pub fn decode<T: DeserializeOwned>(key: &'static str, bytes: &[u8]) -> Result<T, RecordError> {
    decode_as(VERSION, key, bytes)
}

fn decode_as<T: DeserializeOwned>(
    version: JsonVersion,
    key: &'static str,
    bytes: &[u8],
) -> Result<T, RecordError> {
    let malformed = |cause| RecordError::Malformed { key, cause };
    let found = serde_json::from_slice::<OnlyVersion>(bytes)
        .map_err(malformed)?
        .v;
    let entry: Value = serde_json::from_slice(bytes).map_err(malformed)?;
    let entry = version.read(found, entry).ok_or(RecordError::Newer {
        key,
        found,
        known: version.number(),
    })?;
    serde_json::from_value(entry).map_err(malformed)
}

impl Records {
    /// Reads all records. `internal` returns an internal entry and its index.
    pub fn read(internal: impl Fn(&str) -> Option<(Bytes, u64)>) -> Result<Self, RecordError> {
        Ok(Self {
            intent: entry(&internal, INTENT)?,
            cluster: entry(&internal, CLUSTER)?,
            tokens: entry(&internal, TOKENS)?,
            nodes: entry(&internal, NODES)?,
            services: entry(&internal, SERVICES)?,
            managers: entry(&internal, MANAGERS)?,
            revival: entry(&internal, REVIVAL)?,
            stopping: entry(&internal, STOPPING)?,
            paused: entry(&internal, PAUSED)?,
            changing: entry(&internal, CHANGING)?,
        })
    }

    /// What `caller` needs to join; `None`: there is no Swarm yet. `address_of` returns a member's
    /// address.
    #[must_use]
    pub fn offer(
        &self,
        caller: NodeId,
        address_of: impl Fn(NodeId) -> Option<IpAddr>,
    ) -> Option<JoinOffer> {
        let cluster = &self.cluster.as_ref()?.value.cluster;
        let tokens = &self.tokens.as_ref()?.value;
        let nodes = self.nodes.as_ref().map(|at| &at.value.nodes);
        let moved = self.moved(address_of);
        let now_at = |remote: &String| match moved.get(host(remote)) {
            Some(address) => remote.replace(host(remote), address),
            None => remote.clone(),
        };
        Some(JoinOffer {
            cluster: cluster.clone(),
            remotes: tokens.managers.iter().map(now_at).collect(),
            token: tokens.worker.clone(),
            node: nodes
                .and_then(|nodes| nodes.get(&caller))
                .map(|entry| entry.swarm.clone()),
            generation: self.generation(),
            gone: self
                .revival
                .as_ref()
                .map_or_else(Vec::new, |at| at.value.gone.clone()),
            moved,
        })
    }

    /// Where managers are that the Swarm lists at the address that they had when they joined. Docker
    /// never corrects it.
    fn moved(&self, address_of: impl Fn(NodeId) -> Option<IpAddr>) -> BTreeMap<String, String> {
        let managers = self.managers.as_ref().map(|at| &at.value.managers);
        let nodes = self.nodes.iter().flat_map(|at| &at.value.nodes);
        let moved = nodes.filter_map(|(member, entry)| {
            let listed = host(managers?.get(&entry.swarm)?);
            let address = address_of(*member)?.to_string();
            (listed == entry.address && listed != address).then(|| (listed.to_owned(), address))
        });
        moved.collect()
    }
}

/// The newest copy of the Swarm's state, and the index of its record (0: there is none).
pub fn copy(
    internal: impl Fn(&str) -> Option<(Bytes, u64)>,
) -> Result<(Option<SwarmCopy>, u64), RecordError> {
    let copy = entry::<SwarmCopy>(&internal, COPY)?;
    Ok(copy.map_or((None, 0), |at| (Some(at.value), at.index)))
}

/// What everybody may know of the Swarm.
pub fn summary(
    internal: impl Fn(&str) -> Option<(Bytes, u64)>,
) -> Result<SwarmSummary, RecordError> {
    let managers = entry::<Managers>(&internal, MANAGERS)?.map(|at| at.value);
    let managers = managers.unwrap_or_default();
    Ok(SwarmSummary {
        copy: copy(&internal)?.0.map(|copy| (copy.digest, copy.time)),
        managers: managers.managers,
        locked: managers.locked,
    })
}

/// The recorded services of the Swarm. `internal` returns an internal entry and its index.
pub fn services(
    internal: impl Fn(&str) -> Option<(Bytes, u64)>,
) -> Result<Vec<SwarmService>, RecordError> {
    let services = entry::<SwarmServices>(&internal, SERVICES)?;
    Ok(services.map(|at| at.value.services).unwrap_or_default())
}

fn entry<T: DeserializeOwned>(
    internal: &impl Fn(&str) -> Option<(Bytes, u64)>,
    key: &'static str,
) -> Result<Option<Indexed<T>>, RecordError> {
    internal(key)
        .map(|(bytes, index)| {
            let value = decode(key, &bytes)?;
            Ok(Indexed { value, index })
        })
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_version_1_are_read_and_newer_ones_refused() {
        let intent = Intent {
            node: NodeId::from_u128(7),
            engine: "ENGINE".into(),
        };
        let bytes = encode(INTENT, &intent).unwrap();
        let written = r#"{"v":1,"node":"00000000-0000-0000-0000-000000000007","engine":"ENGINE"}"#;
        assert_eq!(
            bytes,
            written.as_bytes(),
            "records of version 1 must always be readable"
        );
        assert_eq!(decode::<Intent>(INTENT, &bytes).unwrap(), intent);
        let newer = decode::<Intent>(INTENT, br#"{"v":2,"who":1}"#).unwrap_err();
        assert!(newer.to_string().contains("version 2"), "{newer}");
    }

    #[test]
    fn an_older_entry_is_upgraded() {
        let second = JsonVersion::after(&[|mut entry| {
            entry["cluster"] = entry["swarm"].take();
            entry
        }]);
        let read = decode_as::<SwarmId>(second, CLUSTER, br#"{"v":1,"swarm":"s"}"#).unwrap();
        assert_eq!(read.cluster, "s");
    }

    #[test]
    fn services_of_version_1_are_read() {
        let written = br#"{"v":1,"services":[{"id":"i","name":"web","labels":{"SERVICE_TAGS":"a"},"ports":[{"target":{"number":80,"protocol":"tcp"},"published":8080}],"stop_timeout":60}],"names":["api","web"]}"#;
        let services: SwarmServices = decode(SERVICES, written).unwrap();
        assert_eq!(services.services[0].ports[0].published, 8080);
        assert_eq!(encode(SERVICES, &services).unwrap(), &written[..]);
    }

    #[test]
    fn nodes_of_version_1_are_read() {
        let written = br#"{"v":1,"nodes":{"00000000-0000-0000-0000-000000000007":{"swarm":"s7","name":"n7","address":"10.0.0.7"}}}"#;
        let nodes: Nodes = decode(NODES, written).unwrap();
        assert_eq!(nodes.nodes[&NodeId::from_u128(7)].swarm, "s7");
    }

    #[test]
    fn paused_nodes_of_version_1_are_read() {
        let written = br#"{"v":1,"nodes":["s7","s9"]}"#;
        let paused: Paused = decode(PAUSED, written).unwrap();
        assert!(paused.nodes.contains("s9"));
        assert_eq!(encode(PAUSED, &paused).unwrap(), &written[..]);
    }

    #[test]
    fn changing_services_of_version_1_are_read() {
        let written = br#"{"v":1,"services":["i1"]}"#;
        let changing: Changing = decode(CHANGING, written).unwrap();
        assert!(changing.services.contains("i1"));
        assert_eq!(encode(CHANGING, &changing).unwrap(), &written[..]);
    }

    #[test]
    fn managers_and_revivals_of_version_1_are_read() {
        let written = br#"{"v":1,"managers":{"s7":"10.0.0.7:2377"},"locked":false}"#;
        let managers: Managers = decode(MANAGERS, written).unwrap();
        assert_eq!(managers.managers["s7"], "10.0.0.7:2377");
        assert_eq!(encode(MANAGERS, &managers).unwrap(), &written[..]);
        let written = br#"{"v":1,"generation":2,"before":1,"node":"00000000-0000-0000-0000-000000000007","name":"n7","source":"engine","begun":5,"progress":"begun","gone":["10.0.0.8"]}"#;
        let revival: Revival = decode(REVIVAL, written).unwrap();
        assert_eq!(
            (revival.current(), revival.holder()),
            (1, Some(revival.node))
        );
        assert_eq!(encode(REVIVAL, &revival).unwrap(), &written[..]);
    }
}
