//! The options that `init`, `members add`, `join` and `restore` share.

use std::fmt::Display;
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{ArgAction::SetTrue, Args};
use ipnet::IpNet;
use swarmer_core::config::SiteSettings;
use swarmer_core::model::Name;

use crate::failure::Failure;
use crate::hosts::candidate::Candidate;
use crate::packages::Source;
use crate::site_file;
use crate::terminal::consent::Consent;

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
    /// Install this package, instead of one made from the running program. Repeat it for hosts with different CPUs
    #[arg(long, value_name = "FILE")]
    deb: Vec<PathBuf>,
    /// Get each host's package from this release, and check it against the release's SHA256SUMS
    #[arg(long, value_name = "DIR|URL")]
    release: Option<String>,
    /// Check the hosts and show the changes, but do not make them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation. Required when there is no terminal
    #[arg(short, long, action = SetTrue)]
    pub(super) yes: Consent,
}

impl SetupOptions {
    pub(super) fn packages(&self) -> Result<Source, Failure> {
        Source::new(&self.deb, self.release.as_deref())
    }

    /// Whether an option is given that only applies to hosts that are being set up.
    pub(super) fn needs_hosts(&self) -> bool {
        let has_package = !self.deb.is_empty() || self.release.is_some();
        let names_host = self.name.iter().any(|name| name.host.is_some());
        has_package || names_host || self.network.is_some() || !self.address.is_empty()
    }

    /// The value of `--name` for this machine.
    pub(super) fn own_name(&self) -> Option<&str> {
        self.name.last().map(|name| name.value.as_str())
    }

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

/// The option of `init` and `restore`. Other nodes take the settings from the cluster.
#[derive(Args)]
pub(super) struct SiteOption {
    /// Apply the site settings in this file: an HTTP proxy, CA certificates, time servers, registry mirrors and a floating IP address
    #[arg(long, value_name = "FILE")]
    pub(super) site: Option<PathBuf>,
}

impl SiteOption {
    pub(super) fn read(&self) -> Result<SiteSettings, Failure> {
        self.site
            .as_deref()
            .map_or_else(|| Ok(SiteSettings::default()), site_file::read)
    }
}

/// Parses `--servers`.
pub(super) fn odd_number(text: &str) -> Result<usize, &'static str> {
    match text.parse() {
        Ok(number @ (1 | 3 | 5 | 7 | 9)) => Ok(number),
        _ => {
            Err("use 1, 3, 5, 7 or 9, because an even number of servers tolerates no more failures")
        }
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
