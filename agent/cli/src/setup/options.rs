//! The options that `init`, `members add` and `join` share.

use std::fmt::Display;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use ipnet::IpNet;
use swarmer_core::model::Name;

use crate::failure::Failure;
use crate::hosts::candidate::Candidate;

#[derive(Args)]
pub(super) struct SetupOptions {
    /// Use each host's address in this network for the cluster (default: a private network that all hosts share, or else their public addresses)
    #[arg(long, value_name = "CIDR")]
    pub(super) network: Option<IpNet>,
    /// Use this address of a host for the cluster
    #[arg(long, value_name = "[HOST=]IP")]
    address: Vec<ForHost<IpAddr>>,
    /// Give a host this node name (default: its host name)
    #[arg(long, value_name = "[HOST=]NAME")]
    name: Vec<ForHost<Name>>,
    /// Install this package, instead of one made from the running program
    #[arg(long, value_name = "FILE")]
    pub(super) deb: Option<PathBuf>,
    /// Check the hosts and show the changes, but do not make them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation. Required when there is no terminal
    #[arg(short, long)]
    pub(super) yes: bool,
}

impl SetupOptions {
    /// Copies `--address` and `--name` to the hosts that they are meant for.
    pub(super) fn assign(&self, hosts: &mut [Candidate]) -> Result<(), Failure> {
        for address in &self.address {
            address.host(hosts, "--address")?.address = Some(address.value);
        }
        for name in &self.name {
            name.host(hosts, "--name")?.name = Some(name.value.clone());
        }
        Ok(())
    }
}

/// A value for one host. The host may be left out if there is only one.
#[derive(Clone)]
struct ForHost<T> {
    host: Option<String>,
    value: T,
}

impl<T: FromStr<Err: Display>> FromStr for ForHost<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (host, value) = match text.rsplit_once('=') {
            Some((host, value)) => (Some(host.to_owned()), value),
            None => (None, text),
        };
        let value = value.parse().map_err(|error: T::Err| error.to_string())?;
        Ok(Self { host, value })
    }
}

impl<T> ForHost<T> {
    fn host<'h>(
        &self,
        hosts: &'h mut [Candidate],
        option: &str,
    ) -> Result<&'h mut Candidate, Failure> {
        let is_only = hosts.len() == 1;
        let found = hosts.iter_mut().find(|host| match &self.host {
            Some(wanted) => host.label == *wanted || host.label.ends_with(&format!("@{wanted}")),
            None => is_only,
        });
        found.ok_or_else(|| {
            Failure::usage(
                format!("{option} does not name one of the hosts"),
                format!("Write {option} HOST=VALUE, with HOST as it is on the command line."),
            )
        })
    }
}
