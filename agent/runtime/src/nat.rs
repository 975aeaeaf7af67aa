//! The outside addresses of nodes behind NAT, for commands on an operator's machine.
//!
//! A cluster knows its nodes by their own addresses, and their certificates name those. Only the TCP
//! connection goes to the outside address. A command talks to one cluster, so the process has one
//! table. In an agent, the table is always empty.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use parking_lot::RwLock;

static OUTSIDE: RwLock<BTreeMap<IpAddr, IpAddr>> = RwLock::new(BTreeMap::new());

/// Replaces the table, which maps each node's own address to its outside address.
pub fn set(table: BTreeMap<IpAddr, IpAddr>) {
    *OUTSIDE.write() = table;
}

/// The address to connect to in order to reach `address`.
pub fn outside(mut address: SocketAddr) -> SocketAddr {
    if let Some(ip) = OUTSIDE.read().get(&address.ip()) {
        address.set_ip(*ip);
    }
    address
}
