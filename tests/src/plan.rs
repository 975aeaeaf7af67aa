//! The description of a cluster, from which it is made.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU8;

use anyhow::Result;
use swarmer_launcher::{Ports, Role, Settings};

use crate::cluster::{Cluster, new_token};
use crate::lab::Lab;
use crate::place;
use crate::scratch::Scratch;

const DISK_SPACE_VARIABLE: &str = "SWARMER_TEST_DISK_SPACE";
/// The total and free bytes that a debug build of the agent assumes for its disks: 100 GB and 80 GB.
const DISK_SPACE: &str = "100000000000:80000000000";

#[derive(Debug)]
pub struct Plan {
    servers: usize,
    workers: usize,
    pub(crate) lab: Option<Arc<Lab>>,
    docker: bool,
    registry: Option<Storage>,
    pub(crate) lossy: bool,
    more: String,
    again: Option<String>,
}

/// Where the registries store images.
#[derive(Debug)]
enum Storage {
    /// Each in its own folder.
    Own,
    /// All in one, as a substitute for S3.
    Shared,
    /// All in a bucket: the section `s3` as a YAML map.
    Bucket(String),
}

impl Plan {
    pub(crate) fn of(servers: usize) -> Self {
        Self {
            servers,
            workers: 0,
            lab: None,
            docker: false,
            registry: None,
            lossy: false,
            more: String::new(),
            again: None,
        }
    }

    #[must_use]
    pub fn workers(self, workers: usize) -> Self {
        Self { workers, ..self }
    }

    /// On the machines of a lab, with real ports, instead of loopback.
    #[must_use]
    pub fn in_lab(self, lab: &Arc<Lab>) -> Self {
        Self {
            lab: Some(lab.clone()),
            ..self
        }
    }

    /// With a real Docker Engine on each machine (of a lab).
    #[must_use]
    pub fn docker(self) -> Self {
        Self {
            docker: true,
            ..self
        }
    }

    /// With registries, each with storage of its own.
    #[must_use]
    pub fn registry(self) -> Self {
        Self {
            registry: Some(Storage::Own),
            ..self
        }
    }

    /// With registries on one shared folder, as a substitute for S3.
    #[must_use]
    pub fn shared_registry(self) -> Self {
        Self {
            registry: Some(Storage::Shared),
            ..self
        }
    }

    /// With registries on a bucket; `s3` is that section of the file, as a YAML map.
    #[must_use]
    pub fn registry_on(self, s3: &str) -> Self {
        Self {
            registry: Some(Storage::Bucket(s3.to_owned())),
            ..self
        }
    }

    /// Each node's data on a disk that loses unsynced writes in a crash. Needs root.
    #[must_use]
    pub fn on_lossy_disks(self) -> Self {
        Self {
            lossy: true,
            ..self
        }
    }

    /// With these lines at the end of each node's `swarmer.yaml`.
    #[must_use]
    pub fn with(self, more: &str) -> Self {
        Self {
            more: more.to_owned(),
            ..self
        }
    }

    /// With this server token, and at the fixed addresses: for stored data, which names both.
    #[must_use]
    pub fn again(self, token: &str) -> Self {
        Self {
            again: Some(token.to_owned()),
            ..self
        }
    }

    /// Starts all nodes at once and waits until the cluster serves.
    pub fn start(self) -> Result<Cluster> {
        let cluster = self.prepare()?;
        cluster.start_all()?;
        cluster.wait_serving()?;
        Ok(cluster)
    }

    /// Makes the nodes' folders and machines, and starts no agent.
    pub fn prepare(self) -> Result<Cluster> {
        let on_loopback = match self.lab {
            Some(_) => 0,
            None => u8::try_from(self.servers + self.workers)?,
        };
        let (block, token) = match &self.again {
            // Every lab has the same addresses, in its own namespaces.
            Some(token) if self.lab.is_some() => (place::loopback(0)?, token.clone()),
            Some(token) => (place::fixed(on_loopback)?, token.clone()),
            None => (place::loopback(on_loopback)?, new_token()?),
        };
        let mut cluster = Cluster {
            nodes: Vec::new(),
            engines: BTreeMap::new(),
            disks: BTreeMap::new(),
            lab: self.lab.clone(),
            folder: Scratch::new("cluster")?,
            block,
            places: AtomicU8::new(0),
            token,
        };
        let servers = (1..=self.servers).map(|number| (format!("s{number}"), Role::Server));
        let workers = (1..=self.workers).map(|number| (format!("w{number}"), Role::Worker));
        for (name, role) in servers.chain(workers) {
            cluster.add(&self, &name, role)?;
        }
        let join: Vec<String> = cluster
            .servers()
            .map(|node| node.rpc_address().to_string())
            .collect();
        for node in &cluster.nodes {
            node.reconfigure(|settings| settings.join.clone_from(&join));
        }
        if self.docker {
            cluster.start_engines()?;
        }
        Ok(cluster)
    }

    pub(crate) fn settings(
        &self,
        name: &str,
        role: Role,
        address: IpAddr,
        ports: Ports,
        folder: &Path,
    ) -> Settings {
        let own = folder.join(name);
        let (ports, data_dir) = match self.lab {
            Some(_) => (Ports::DEFAULT, PathBuf::from("/var/lib/swarmer")),
            None => (ports, own.join("data")),
        };
        Settings {
            stack: "test".to_owned(),
            dc: "dev".to_owned(),
            name: name.to_owned(),
            role,
            expect: self.servers,
            address,
            join: Vec::new(),
            token: String::new(),
            registry: self.registry.as_ref().map(|storage| match storage {
                Storage::Own => Settings::filesystem(&own.join("registry")),
                Storage::Shared => Settings::filesystem(&folder.join("registry")),
                Storage::Bucket(s3) => format!("{{ s3: {s3} }}"),
            }),
            data_dir,
            ports,
            // No query of a test may leave the machine.
            recursors: "[]".to_owned(),
            docker: format!("{{ enabled: {} }}", self.docker),
            more: self.more.clone(),
            environment: self.environment(),
        }
    }

    /// Hides the host's free disk space from nodes on loopback. Lossy disks and the disks of a lab have a fixed size
    /// already, and some tests fill them.
    fn environment(&self) -> BTreeMap<String, String> {
        if self.lab.is_some() || self.lossy {
            return BTreeMap::new();
        }
        BTreeMap::from([(DISK_SPACE_VARIABLE.to_owned(), DISK_SPACE.to_owned())])
    }
}
