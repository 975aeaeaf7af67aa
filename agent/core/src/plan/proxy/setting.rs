//! What an operator has set with `swarmer entry on`.

use std::collections::BTreeMap;

use ipnet::IpNet;
use semver::Version;
use serde::{Deserialize, Serialize};

use crate::model::{Member, NodeId, Role};
use crate::plan::upgrade::version_of;
use crate::state::Record;

/// Without this record the proxy is disabled.
pub const SETTING: Record<Setting> = Record::new("entry/setting");
/// The cluster's own CA, for laptops, tests and closed networks.
pub const CLUSTER: &str = "cluster";

/// Older servers leave services' labels out of what they tell the others, so that no name leads anywhere.
const LABELS: Version = Version::new(0, 2, 0);

const LETS_ENCRYPT: [(&str, &str); 2] = [
    (
        "letsencrypt",
        "https://acme-v02.api.letsencrypt.org/directory",
    ),
    (
        "letsencrypt-staging",
        "https://acme-staging-v02.api.letsencrypt.org/directory",
    ),
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setting {
    /// `cluster`, `letsencrypt`, `letsencrypt-staging`, or the URL of an ACME directory.
    pub ca: String,
    /// The workers that serve the web, beside all servers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Who they are: another machine that takes the name of one must not get private keys.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ids: BTreeMap<String, NodeId>,
    /// Load balancers that are believed when they name the client.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted: Vec<IpNet>,
    /// Another program serves the web, and reads the certificates from a file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub certificates_only: bool,
}

impl Setting {
    /// Reads what an operator sends. A key that nobody knows may be a misspelt one.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        let sent: serde_json::Map<String, serde_json::Value> =
            serde_json::from_slice(json).map_err(|error| error.to_string())?;
        let known = ["ca", "nodes", "trusted", "certificates_only"];
        if let Some(key) = sent.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(format!(
                "unknown proxy setting {key:?}: use one of {}",
                known.join(", ")
            ));
        }
        let setting: Self =
            serde_json::from_value(sent.into()).map_err(|error| error.to_string())?;
        setting.check().map(|()| setting)
    }

    pub fn check(&self) -> Result<(), String> {
        if self.ca == CLUSTER || self.directory().is_some() {
            return Ok(());
        }
        Err(format!(
            "unknown certificate authority {:?}: use letsencrypt, letsencrypt-staging, cluster, or the https:// address of an ACME directory",
            self.ca
        ))
    }

    /// Finds the workers that are named. Refuses what can't work with these members.
    pub fn admit(mut self, members: &[&Member]) -> Result<Self, String> {
        let with_role = |role| members.iter().filter(move |member| member.role == role);
        let older = with_role(Role::Server).filter(|server| version_of(server) < LABELS);
        let older = older.map(|server| format!("{} ({})", server.name, server.version));
        let older: Vec<String> = older.collect();
        if !older.is_empty() {
            return Err(format!(
                "the proxy needs swarmer version {LABELS} on all servers: upgrade {} first",
                older.join(", ")
            ));
        }
        self.ids.clear();
        for name in &self.nodes {
            let mut workers = with_role(Role::Worker);
            let worker = workers.find(|worker| worker.name.as_str().eq_ignore_ascii_case(name));
            let Some(worker) = worker else {
                return Err(format!(
                    "there is no worker named {name:?}: `swarmer members` lists the nodes. Specify only workers, because servers always run the proxy"
                ));
            };
            self.ids.insert(name.clone(), worker.id);
        }
        Ok(self)
    }

    /// The named workers that have left the cluster.
    #[must_use]
    pub fn gone(&self, members: &[&Member]) -> Vec<&str> {
        let is_there = |id: &NodeId| members.iter().any(|member| member.id == *id);
        let names = self.nodes.iter().map(String::as_str);
        let gone = names.filter(|name| !self.ids.get(*name).is_some_and(is_there));
        gone.collect()
    }

    /// The ACME directory; `None`: the cluster's own CA signs.
    #[must_use]
    pub fn directory(&self) -> Option<&str> {
        let known = LETS_ENCRYPT.iter().find(|(name, _)| *name == self.ca);
        let url = known.map_or(self.ca.as_str(), |(_, url)| url);
        url.starts_with("https://").then_some(url)
    }

    /// Whether this member serves the web, itself or by another program, and so gets private keys.
    #[must_use]
    pub fn serves(&self, member: &Member) -> bool {
        match member.role {
            Role::Server => true,
            Role::Worker => self.ids.values().any(|id| *id == member.id),
            Role::Operator => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ClusterTime, KeyFingerprint, MemberStatus, Name, Ports};

    #[test]
    fn a_setting_is_stored_and_read_again_and_misspelt_keys_are_refused() {
        let setting = Setting::parse(br#"{"ca": "cluster", "nodes": ["w1"]}"#).unwrap();
        let record = SETTING.encode(&setting).unwrap();
        assert_eq!(SETTING.decode(&record).unwrap(), setting);
        let why = Setting::parse(br#"{"ca": "cluster", "node": ["w1"]}"#).unwrap_err();
        assert!(why.contains("\"node\""), "{why}");
    }

    fn member(id: u128, name: &str, role: Role, version: &str) -> Member {
        Member {
            id: NodeId::from_u128(id),
            name: Name::new(name).unwrap(),
            role,
            address: [10, 0, 0, 1].into(),
            ports: Ports::default(),
            key: KeyFingerprint([1; 32]),
            boot: None,
            status: MemberStatus::Alive,
            since: ClusterTime(0),
            version: version.to_owned(),
        }
    }

    #[test]
    fn a_worker_gets_keys_only_if_it_is_the_one_that_was_named() {
        let server = member(1, "s1", Role::Server, "0.2.0");
        let worker = member(2, "w1", Role::Worker, "0.2.0");
        let all = [&server, &worker];
        let named = |name: &str| Setting {
            nodes: vec![name.to_owned()],
            ..Setting::default()
        };
        let setting = named("W1").admit(&all).unwrap();
        assert!(setting.serves(&server) && setting.serves(&worker));
        assert!(setting.gone(&all).is_empty());
        let other = member(3, "w1", Role::Worker, "0.2.0");
        assert!(!setting.serves(&other));
        assert_eq!(setting.gone(&[&server, &other]), ["W1"]);
        for name in ["w2", "s1"] {
            let why = named(name).admit(&all).unwrap_err();
            assert!(why.contains(name), "{why}");
        }
    }

    #[test]
    fn servers_that_do_not_tell_labels_must_be_upgraded_first() {
        let new = member(1, "s1", Role::Server, "0.2.0");
        let old = member(2, "s2", Role::Server, "0.1.0");
        let worker = member(3, "w1", Role::Worker, "0.1.0");
        let why = Setting::default().admit(&[&new, &old]).unwrap_err();
        assert!(why.contains("s2 (0.1.0)") && !why.contains("s1"), "{why}");
        assert!(Setting::default().admit(&[&new, &worker]).is_ok());
    }

    #[test]
    fn a_ca_is_a_name_or_an_address() {
        for (ca, directory) in [
            ("cluster", None),
            ("https://ca:14000/dir", Some("https://ca:14000/dir")),
        ] {
            let ca = ca.to_owned();
            let setting = Setting {
                ca,
                ..Setting::default()
            };
            assert_eq!(setting.check(), Ok(()));
            assert_eq!(setting.directory(), directory);
        }
        for (ca, host) in [
            ("letsencrypt", "acme-v02"),
            ("letsencrypt-staging", "acme-staging"),
        ] {
            let ca = ca.to_owned();
            let setting = Setting {
                ca,
                ..Setting::default()
            };
            assert!(setting.directory().unwrap().contains(host));
        }
        for ca in ["", "lets-encrypt", "http://ca/dir", "Cluster"] {
            let ca = ca.to_owned();
            let why = Setting {
                ca,
                ..Setting::default()
            }
            .check()
            .unwrap_err();
            assert!(why.contains("letsencrypt-staging"), "{why}");
        }
    }
}
