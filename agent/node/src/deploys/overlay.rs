//! Reads the defaults for the overlay networks that a deploy creates.

use std::fs;
use std::net::IpAddr;

use swarmer_core::model::NodeId;
use swarmer_core::state::{RecordError, State};
use swarmer_plan::network::encryption::{ENCRYPTION, OverlayDefaults};

/// `node` is this node.
pub(super) fn defaults(state: &State, node: NodeId) -> Result<OverlayDefaults, RecordError> {
    Ok(OverlayDefaults {
        encrypted: ENCRYPTION.read_or_default(state)?.0.enabled,
        host_mtu: state.member(node).and_then(|member| mtu_at(member.address)),
    })
}

/// Returns the MTU of the interface that has this address.
fn mtu_at(address: IpAddr) -> Option<u32> {
    let interfaces = if_addrs::get_if_addrs().ok()?;
    let interface = interfaces.iter().find(|one| one.ip() == address)?;
    let mtu = fs::read_to_string(format!("/sys/class/net/{}/mtu", interface.name));
    mtu.ok()?.trim().parse().ok()
}
