//! A node's `swarmer.yaml`.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use crate::address::Ports;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Worker,
}

impl Role {
    /// As in the file and in tokens.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Worker => "worker",
        }
    }
}

/// What a node's `swarmer.yaml` says. All else is left to its default.
#[derive(Clone, Debug)]
pub struct Settings {
    pub stack: String,
    pub dc: String,
    pub name: String,
    pub role: Role,
    /// How many servers meet before the first election.
    pub expect: usize,
    pub address: IpAddr,
    pub join: Vec<String>,
    pub token: String,
    pub data_dir: PathBuf,
    pub ports: Ports,
    /// Where DNS forwards other names, as a YAML value.
    pub recursors: String,
    /// The `docker` section, as a YAML map.
    pub docker: String,
    /// The registry's storage, as a YAML map; `None`: no registry.
    pub registry: Option<String>,
    /// Further sections, as lines of the file.
    pub more: String,
    /// Variables that are added to the agent's environment; not in the file.
    pub environment: BTreeMap<String, String>,
}

impl Settings {
    /// The value of `registry` that stores images in `directory`.
    pub fn filesystem(directory: &Path) -> String {
        format!("{{ filesystem: {} }}", quoted(directory))
    }
}

impl Display for Settings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Ports {
            rpc,
            http,
            https,
            dns,
            registry,
        } = self.ports;
        writeln!(
            f,
            "stack: {}\ndc: {}\nname: {}",
            self.stack, self.dc, self.name
        )?;
        writeln!(f, "role: {}", self.role.as_str())?;
        if self.role == Role::Server {
            writeln!(f, "expect: {}", self.expect)?;
        }
        writeln!(f, "admin_network: {}", self.address)?;
        if !self.join.is_empty() {
            writeln!(f, "join:")?;
            self.join
                .iter()
                .try_for_each(|server| writeln!(f, "  - \"{server}\""))?;
        }
        writeln!(f, "token: {}", quoted(&self.token))?;
        writeln!(f, "data_dir: {}", quoted(&self.data_dir))?;
        writeln!(
            f,
            "listen: {{ rpc: {rpc}, http: {http}, https: {https}, registry: {registry} }}"
        )?;
        writeln!(f, "dns: {{ port: {dns}, recursors: {} }}", self.recursors)?;
        writeln!(f, "docker: {}", self.docker)?;
        match &self.registry {
            Some(storage) => {
                writeln!(f, "registry: {{ enabled: true, storage: {storage} }}")?;
            }
            None => writeln!(f, "registry: {{ enabled: false }}")?,
        }
        writeln!(f, "{}", self.more)
    }
}

/// A JSON string is one of YAML too.
fn quoted(text: impl AsRef<OsStr>) -> String {
    serde_json::Value::from(text.as_ref().to_string_lossy()).to_string()
}
