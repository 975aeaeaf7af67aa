//! The arguments of `swarmer demo`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use swarmer_cli::client::demo::record_file;

use super::docker;

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    /// Give each node a Docker Engine and a proxy, and deploy an example shop. Needs root
    #[arg(long)]
    pub docker: bool,
    /// Number of servers, from 1 to 9; an odd number is recommended
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub servers: u8,
    /// Number of workers; with --docker, the default is 0
    #[arg(
        long,
        default_value_t = 1,
        default_value_if("docker", "true", "0"),
        value_parser = clap::value_parser!(u8).range(0..=100)
    )]
    pub workers: u8,
    /// Run the cluster in the background, and return as soon as it is ready
    #[arg(long)]
    pub detach: bool,
    /// Directory for the demo's files, which are kept until `swarmer demo stop` (default: a temporary directory). With --docker, Ctrl-C removes them too
    #[arg(long)]
    pub dir: Option<PathBuf>,
    #[command(subcommand)]
    pub(super) action: Option<Action>,
}

#[derive(Subcommand, Debug)]
pub(super) enum Action {
    /// Kill a node of a demo cluster, as a crash would.
    Kill(NodeArguments),
    /// Start a killed node again, with its data.
    Start(NodeArguments),
    /// Stop a demo cluster and remove its files.
    Stop(Location),
}

#[derive(Args, Debug)]
pub(super) struct NodeArguments {
    /// The node's name, such as server-2
    pub(super) node: String,
    #[command(flatten)]
    pub(super) location: Location,
}

#[derive(Args, Debug)]
pub(super) struct Location {
    /// Directory of the demo, if it was started with --dir
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl Location {
    /// The directory of the demo that a subcommand is meant for. Without `--dir`, the user's own demo without engines
    /// comes before the machine's demo with engines.
    pub(super) fn directory(&self) -> PathBuf {
        let own = default_directory();
        let shared = PathBuf::from(docker::DEFAULT_DIRECTORY);
        match &self.dir {
            Some(named) => named.clone(),
            None if !record_file(&own).exists() && docker::exists(&shared) => shared,
            None => own,
        }
    }
}

impl Arguments {
    /// The directory of a new demo.
    pub(super) fn directory(&self) -> PathBuf {
        match &self.dir {
            Some(named) => named.clone(),
            None if self.docker => docker::DEFAULT_DIRECTORY.into(),
            None => default_directory(),
        }
    }
}

/// Each user has a fixed directory, so that `demo stop` finds it.
fn default_directory() -> PathBuf {
    let user = rustix::process::geteuid().as_raw();
    std::env::temp_dir().join(format!("swarmer-demo-{user}"))
}
