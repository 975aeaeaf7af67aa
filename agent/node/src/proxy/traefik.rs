//! Writes the certificate file for a Traefik on this node. The file outlives the agent, so that Traefik
//! has its certificates even if it starts while the agent is stopped.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use swarmer_core::proxy::protocol::Keys;
use swarmer_plan::proxy::traefik_file;
use swarmer_runtime::disk::{DiskError, make_directory, remove, replace};

/// The file is on a tmpfs, so that private keys are never written to disk unencrypted.
const FILE: &str = "/run/swarmer/traefik/swarmer.yml";
/// The default address of Docker's bridge `docker0`.
const BRIDGE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(172, 17, 0, 1));

/// Writes the certificates to the file, unless it is up to date. Removes the file if `keys` is `None`.
pub(super) fn keep<'k>(
    keys: Option<impl IntoIterator<Item = &'k Keys>>,
    port: u16,
) -> Result<(), DiskError> {
    let path = Path::new(FILE);
    let Some(keys) = keys else {
        return if path.exists() { remove(path) } else { Ok(()) };
    };
    let text = traefik_file(keys, SocketAddr::new(bridge(), port));
    if std::fs::read(path).is_ok_and(|known| known == text.as_bytes()) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        make_directory(directory)?;
    }
    replace(path, text.as_bytes(), 0o600)?;
    tracing::info!("wrote the TLS certificates for Traefik to {FILE}");
    Ok(())
}

/// The address at which containers and programs on the host reach this agent.
fn bridge() -> IpAddr {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let docker = interfaces
        .into_iter()
        .find(|interface| interface.name == "docker0");
    docker.map_or(BRIDGE, |interface| interface.ip())
}
