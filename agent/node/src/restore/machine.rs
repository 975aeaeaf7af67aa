//! Checks that this machine is fresh, and gives the restore a place to work in.

use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use swarmer_api::credentials::{CREDENTIALS, RESTORING};
use swarmer_core::config::{AdminNetwork, Config};
use swarmer_core::model::{Role, any_address_for, size};
use swarmer_core::state::ClusterInfo;
use swarmer_plan::swarm::EngineState;
use swarmer_runtime::disk;
use swarmer_runtime::pki::random;

use super::error::{Result, cannot, refused};
use super::swarm::has_containers;
use crate::boot::{SOCKET, host_addresses};
use crate::docker::{Engine as _, LocalEngine};
use crate::volumes::disk_space;

const WORK: &str = "restore";
/// The space for Raft's log, and for the state to grow.
const STATE_BYTES: u64 = 200_000_000;

/// A locked directory inside the data directory, which is deleted when this is dropped.
pub struct WorkDirectory {
    pub(super) data_dir: PathBuf,
    path: PathBuf,
    run: PathBuf,
    /// The data directory, if it did not exist before.
    created: Option<PathBuf>,
    _lock: File,
}

impl WorkDirectory {
    /// Refuses a machine that is a member of a cluster, or on which an agent or another restore is running.
    pub fn open(data_dir: &Path) -> Result<Self> {
        if data_dir.join(CREDENTIALS).exists() {
            return Err(refused(format!(
                "this machine is already a member of a cluster, according to {}. Restore on a fresh machine. If this server has survived the others, run `swarmer recover` instead",
                data_dir.join(CREDENTIALS).display()
            )));
        }
        if UnixStream::connect(data_dir.join(SOCKET)).is_ok() {
            return Err(refused(
                "an agent is running on this machine, and may join or create a cluster: run `systemctl stop swarmer` first",
            ));
        }
        let created = (!data_dir.exists()).then(|| data_dir.to_owned());
        let path = data_dir.join(WORK);
        disk::make_directory(data_dir)?;
        disk::make_directory(&path)?;
        let lock = File::open(&path).map_err(cannot("open", &path))?;
        lock.try_lock().map_err(|_| {
            refused("another `swarmer restore` is running on this machine: wait until it has ended")
        })?;
        // The restic process of a killed run may still be writing, so each run has its own subdirectory.
        for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
            let _ = fs::remove_dir_all(entry.path());
        }
        let run = path.join(random::u64().to_string());
        disk::make_directory(&run)?;
        Ok(Self {
            data_dir: data_dir.to_owned(),
            path,
            run,
            created,
            _lock: lock,
        })
    }

    pub(super) fn join(&self, name: &str) -> PathBuf {
        self.run.join(name)
    }
}

impl Drop for WorkDirectory {
    fn drop(&mut self) {
        // The next run deletes what is left.
        let _ = fs::remove_dir_all(&self.path);
        let _ = self.created.as_ref().map(fs::remove_dir);
    }
}

/// This machine, as the restored cluster's first server.
pub struct Machine {
    pub config: Config,
    pub address: IpAddr,
}

impl Machine {
    /// Refuses a configuration or a Docker Engine that cannot take the cluster.
    pub async fn check(config: Config, cluster: &ClusterInfo, has_swarm: bool) -> Result<Self> {
        let stack = &cluster.stack;
        let dc = &cluster.dc;
        if (config.role, &config.stack, &config.dc) != (Role::Server, stack, dc) {
            return Err(refused(format!(
                "this machine is configured as a {} of {}:{}, but the backup needs a server of {stack}:{dc}: correct the configuration file, or delete it",
                config.role, config.stack, config.dc
            )));
        }
        if has_swarm && !config.manages_swarm() {
            return Err(refused(
                "the backup contains a Swarm, but this machine's configuration disables Docker or the Swarm: correct its `docker` section",
            ));
        }
        if config.manages_swarm() {
            check_engine(&config).await?;
        }
        let address = match &config.admin_network {
            AdminNetwork::Address(address) if address.is_loopback() => Some(*address),
            network => network.pick(&host_addresses()),
        };
        let address = address.ok_or_else(|| {
            refused(format!(
                "this machine has no address that matches {}: correct admin_network or --admin-network",
                config.admin_network
            ))
        })?;
        Ok(Self { config, address })
    }

    /// Refuses a disk on which `bytes` of state and images do not fit. They are downloaded into the data directory.
    pub(super) fn check_space(&self, bytes: u64) -> Result {
        for place in [self.config.data_dir.clone(), self.config.images()] {
            let existing = place
                .ancestors()
                .find(|path| path.exists())
                .unwrap_or(&place);
            let free = disk_space::usable(existing).map_err(cannot("inspect", existing))?;
            let needed = bytes.saturating_add(STATE_BYTES);
            if free < needed {
                return Err(refused(format!(
                    "the disk of {} is too small: the cluster's state and images need {}, but only {} can be used there. Free some space, or use a larger disk",
                    place.display(),
                    size(needed),
                    size(free)
                )));
            }
        }
        Ok(())
    }
}

/// After an interrupted restore, the engine's Swarm is that restore's, and is replaced.
async fn check_engine(config: &Config) -> Result {
    let engine = LocalEngine::new(&config.docker.socket).info().await?;
    if config.data_dir.join(RESTORING).exists() {
        return Ok(());
    }
    if engine.local != EngineState::Inactive {
        return Err(refused(
            "this machine's Docker Engine is already in a Swarm. Restore on a fresh machine, or give that Swarm up with `docker swarm leave --force`",
        ));
    }
    if has_containers(Path::new(&engine.root)) {
        return Err(refused(
            "this machine's Docker Engine has containers. Restore on a fresh machine, or remove all containers that `docker ps -a` lists",
        ));
    }
    Ok(())
}

/// The address of this machine from which its routes lead to `other`. No packet is sent.
pub fn local_address_towards(other: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(any_address_for(other)).ok()?;
    socket.connect(other).ok()?;
    Some(socket.local_addr().ok()?.ip())
}
