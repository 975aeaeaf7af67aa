//! The proxy's settings, which `swarmer proxy on` stores.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use swarmer_core::model::{Member, NodeId, Role};
use swarmer_core::state::Record;

use super::ca_options::CaOptionsChange;
use super::ui::UiAddress;

/// Without this record the proxy is disabled.
pub const SETTING: Record<Setting> = Record::new("entry/setting");
/// The setting from before `swarmer proxy off`, with which the proxy is enabled again.
pub const FORMER_SETTING: Record<Setting> = Record::new("entry/former-setting");
/// The cluster's own CA, for laptops, tests and closed networks.
pub const CLUSTER: &str = "cluster";

const STAGING: &str = "letsencrypt-staging";
const LETS_ENCRYPT: [(&str, &str); 2] = [
    (
        "letsencrypt",
        "https://acme-v02.api.letsencrypt.org/directory",
    ),
    (
        STAGING,
        "https://acme-staging-v02.api.letsencrypt.org/directory",
    ),
];

/// The URL of the ACME directory of `ca`, or `None` if `ca` is not an ACME CA.
pub(super) fn directory_of(ca: &str) -> Option<&str> {
    let known = LETS_ENCRYPT.iter().find(|(name, _)| *name == ca);
    let url = known.map_or(ca, |(_, url)| url);
    url.starts_with("https://").then_some(url)
}

/// Whether two issuers are the same. Let's Encrypt can be given by its name or by its URL.
pub fn is_same_ca(one: &str, other: &str) -> bool {
    directory_of(one).unwrap_or(one) == directory_of(other).unwrap_or(other)
}

/// Whether browsers may trust the certificates of `issuer`. Uploads and unknown ACME CAs count as public.
pub fn is_public(issuer: &str) -> bool {
    issuer != CLUSTER && !is_same_ca(issuer, STAGING)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Setting {
    /// `cluster`, `letsencrypt`, `letsencrypt-staging`, or the URL of an ACME directory.
    pub ca: String,
    /// The names of the workers that run the proxy, in addition to all servers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The IDs of these workers. Another machine that takes over such a name must not get the private keys.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ids: BTreeMap<String, NodeId>,
    /// The load balancers whose forwarding headers and PROXY protocol headers are trusted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted: Vec<IpNet>,
    /// Traefik serves HTTPS instead of the proxy, and reads the certificates from a file.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub certificates_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ui: Option<UiAddress>,
    /// The address from before `swarmer proxy ui --off`, whose list of clients applies again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_ui: Option<UiAddress>,
    /// The former host names of the web UI, which no service may use.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub reserved_hosts: BTreeSet<String>,
}

/// A request to enable the proxy. A setting that is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingChange {
    pub ca: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trusted: Option<Vec<IpNet>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificates_only: Option<bool>,
}

impl SettingChange {
    /// Parses the body of a request. Unknown keys are refused, because they may be misspelt.
    pub fn parse(json: &[u8]) -> Result<(Self, CaOptionsChange), String> {
        let sent: serde_json::Map<String, serde_json::Value> =
            serde_json::from_slice(json).map_err(|error| error.to_string())?;
        let own = ["ca", "nodes", "trusted", "certificates_only"];
        let known = [&own[..], &CaOptionsChange::KEYS].concat();
        if let Some(key) = sent.keys().find(|key| !known.contains(&key.as_str())) {
            return Err(format!(
                "unknown proxy setting {key:?}: use one of {}",
                known.join(", ")
            ));
        }
        let sent = serde_json::Value::from(sent);
        let change = Self::deserialize(&sent).map_err(|error| error.to_string())?;
        let options = CaOptionsChange::deserialize(&sent).map_err(|error| error.to_string())?;
        change.check()?;
        if directory_of(&change.ca).is_none() && !options.is_empty() {
            return Err("a contact, a CA's root and external account binding apply only to an ACME CA: omit them for the cluster's own CA".to_owned());
        }
        Ok((change, options))
    }

    pub fn check(&self) -> Result<(), String> {
        check_ca(&self.ca)
    }

    /// Workers that the request does not name keep their IDs, so a new machine with such a name gets no keys.
    pub fn apply(self, before: Setting, members: &[&Member]) -> Result<Setting, String> {
        let setting = Setting {
            ca: self.ca,
            trusted: self.trusted.unwrap_or(before.trusted),
            certificates_only: self.certificates_only.unwrap_or(before.certificates_only),
            ..before
        };
        match self.nodes {
            Some(nodes) => Setting { nodes, ..setting }.admit(members),
            None => Ok(setting),
        }
    }
}

fn check_ca(ca: &str) -> Result<(), String> {
    if ca == CLUSTER || directory_of(ca).is_some() {
        return Ok(());
    }
    Err(format!(
        "unknown certificate authority {ca:?}: use letsencrypt, letsencrypt-staging, cluster, or the https:// address of an ACME directory"
    ))
}

impl Setting {
    pub fn check(&self) -> Result<(), String> {
        check_ca(&self.ca)
    }

    /// Resolves the workers' names to IDs. Refuses unknown workers.
    fn admit(mut self, members: &[&Member]) -> Result<Self, String> {
        self.ids.clear();
        for name in &self.nodes {
            let mut workers = members.iter().filter(|member| member.role == Role::Worker);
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
    pub fn gone(&self, members: &[&Member]) -> Vec<&str> {
        let is_there = |id: &NodeId| members.iter().any(|member| member.id == *id);
        let names = self.nodes.iter().map(String::as_str);
        let gone = names.filter(|name| !self.ids.get(*name).is_some_and(is_there));
        gone.collect()
    }

    /// The URL of the ACME directory, or `None` for the cluster's own CA.
    pub fn directory(&self) -> Option<&str> {
        directory_of(&self.ca)
    }

    /// Whether this member runs the proxy or Traefik, and therefore gets the private keys.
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
    use swarmer_core::model::{ClusterTime, KeyFingerprint, MemberStatus, Name, Ports};

    use super::*;

    fn member(id: u128, name: &str, role: Role) -> Member {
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
            version: String::new(),
        }
    }

    #[test]
    fn misspelt_keys_are_refused() {
        let why = SettingChange::parse(br#"{"ca": "cluster", "node": ["w1"]}"#).unwrap_err();
        assert!(why.contains("\"node\""), "{why}");
    }

    #[test]
    fn a_change_keeps_what_it_does_not_mention() {
        let apply = |json: &str, before: &Setting, worker: u128| {
            let (change, _) = SettingChange::parse(json.as_bytes()).unwrap();
            let worker = member(worker, "w1", Role::Worker);
            change.apply(before.clone(), &[&worker]).unwrap()
        };
        let all = r#"{"ca": "cluster", "nodes": ["w1"], "trusted": ["10.0.0.0/8"], "certificates_only": true}"#;
        let before = apply(all, &Setting::default(), 2);
        let record = SETTING.encode(&before).unwrap();
        assert_eq!(SETTING.decode(&record).unwrap(), before);

        // Another machine has taken the worker's name.
        assert_eq!(apply(r#"{"ca": "cluster"}"#, &before, 3), before);
        let named = apply(r#"{"ca": "cluster", "nodes": ["w1"]}"#, &before, 3);
        assert_eq!(named.ids["w1"], NodeId::from_u128(3));
        assert_eq!(named.trusted, before.trusted);

        let none = r#"{"ca": "cluster", "nodes": [], "trusted": [], "certificates_only": false}"#;
        let cleared = Setting {
            ca: CLUSTER.to_owned(),
            ..Setting::default()
        };
        assert_eq!(apply(none, &before, 2), cleared);
    }

    #[test]
    fn a_worker_gets_keys_only_if_it_is_the_one_that_was_named() {
        let server = member(1, "s1", Role::Server);
        let worker = member(2, "w1", Role::Worker);
        let all = [&server, &worker];
        let named = |name: &str| Setting {
            nodes: vec![name.to_owned()],
            ..Setting::default()
        };
        let setting = named("W1").admit(&all).unwrap();
        assert!(setting.serves(&server) && setting.serves(&worker));
        assert!(setting.gone(&all).is_empty());
        let other = member(3, "w1", Role::Worker);
        assert!(!setting.serves(&other));
        assert_eq!(setting.gone(&[&server, &other]), ["W1"]);
        for name in ["w2", "s1"] {
            let why = named(name).admit(&all).unwrap_err();
            assert!(why.contains(name), "{why}");
        }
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
