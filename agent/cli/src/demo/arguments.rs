//! The arguments of `swarmer demo`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    /// Number of servers, from 1 to 9; an odd number is recommended
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub servers: u8,
    /// Number of workers
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub workers: u8,
    /// Run the cluster in the background, and return as soon as it is ready
    #[arg(long)]
    pub detach: bool,
    /// Directory for the demo's files, which are kept until `swarmer demo stop` (default: a temporary directory)
    #[arg(long)]
    pub dir: Option<PathBuf>,
    #[command(subcommand)]
    act: Option<Act>,
}

#[derive(Subcommand, Debug)]
enum Act {
    /// Stop a demo cluster and remove its files.
    Stop {
        /// Directory of the demo, if it was started with --dir
        #[arg(long)]
        dir: Option<PathBuf>,
    },
}

impl Arguments {
    /// For `demo stop`: the folder of the demo.
    pub(super) fn to_stop(&self) -> Option<PathBuf> {
        let Act::Stop { dir } = self.act.as_ref()?;
        Some(dir.clone().unwrap_or_else(default_folder))
    }

    pub(super) fn folder(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(default_folder)
    }
}

/// One for each user, so that `demo stop` finds it.
fn default_folder() -> PathBuf {
    let user = rustix::process::geteuid().as_raw();
    std::env::temp_dir().join(format!("swarmer-demo-{user}"))
}
