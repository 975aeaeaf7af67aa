//! cloud-init data for a machine of `servers.yml`, and the ISO image for the NoCloud datasource.
//!
//! The user-data is the same for every datasource and contains the whole `swarmer.yaml`. A machine
//! gets only the token of its own role. Equal input makes equal bytes.

mod iso;
mod network_config;
mod user_data;

use std::fmt;

use crate::config::{Machine, Secret, Servers};

#[derive(Clone, PartialEq, Eq)]
pub struct Seed {
    /// A `#cloud-config`. Contains the token.
    pub user_data: String,
    /// The instance ID and host name. Only NoCloud needs this file, because clouds provide their own metadata.
    pub meta_data: String,
    /// The network configuration (version 2) with the machine's address in the admin network. Only NoCloud uses it.
    pub network_config: String,
}

impl Seed {
    /// Renders the data for `machine`, which is one of `servers`. `token` is the join token for the machine's role, and
    /// `multiplier` is `timing.multiplier`, unless `servers` sets that key.
    pub fn new(servers: &Servers, machine: &Machine, token: &Secret, multiplier: u32) -> Self {
        let stack = &servers.stack;
        let dc = &servers.dc;
        let name = &machine.name;
        Self {
            user_data: user_data::render(servers, machine, token, multiplier),
            meta_data: format!("instance-id: {stack}-{dc}-{name}\nlocal-hostname: {name}\n"),
            network_config: network_config::render(servers, machine),
        }
    }

    /// An ISO image that the NoCloud datasource finds by its label, `CIDATA`.
    pub fn iso(&self) -> Vec<u8> {
        iso::image(
            "CIDATA",
            &[
                ("META_DAT.;1", "meta-data", self.meta_data.as_bytes()),
                (
                    "NETWORK_.;1",
                    "network-config",
                    self.network_config.as_bytes(),
                ),
                ("USER_DAT.;1", "user-data", self.user_data.as_bytes()),
            ],
        )
    }
}

impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seed([secret])")
    }
}
