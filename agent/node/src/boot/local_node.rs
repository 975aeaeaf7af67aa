//! This node, as its config, its data directory and its host describe it.

use std::net::IpAddr;

use swarmer_api::credentials;
use swarmer_cluster::local_node::LocalNode;
use swarmer_core::config::Config;
use swarmer_core::model::{BootId, Name, Ports};
use swarmer_plan::leases::table::Timing;
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::pki::{NodeKey, random};

use super::error::AgentError;

const PRIVATE: u32 = 0o600;

pub(crate) fn load(
    config: &Config,
    disk: &DataDir,
    address: IpAddr,
) -> Result<LocalNode, AgentError> {
    let key = match disk.read(credentials::NODE_KEY)? {
        Some(der) => NodeKey::from_der(&der)?,
        None => {
            let key = NodeKey::generate()?;
            disk.write_atomic(credentials::NODE_KEY, key.der(), PRIVATE)?;
            key
        }
    };
    let listen = &config.listen;
    let timing = config.timing;
    Ok(LocalNode {
        id: disk.node_id(),
        boot: BootId(random::u64()),
        key,
        name: name(config)?,
        role: config.role,
        stack: config.stack.clone(),
        dc: config.dc.clone(),
        expect: config.expect,
        address,
        ports: Ports {
            rpc: listen.rpc,
            http: listen.http,
            https: listen.https,
            dns: config.dns.port,
            registry: listen.registry,
            docker: if config.docker.enabled {
                listen.docker
            } else {
                0
            },
        },
        meta: config.meta.clone(),
        timing: Timing {
            lease: timing.lease,
            session_grace: timing.session_grace,
            grace: timing.grace,
            reap: timing.reap,
        },
        certificate: timing.certificate,
    })
}

/// The configured name, or else the host's name up to its first dot.
pub(super) fn name(config: &Config) -> Result<Name, AgentError> {
    if let Some(name) = &config.name {
        return Ok(name.clone());
    }
    let uname = rustix::system::uname();
    let whole = uname.nodename().to_string_lossy().into_owned();
    let label = whole.split('.').next().unwrap_or_default();
    Ok(Name::new(label)?)
}
