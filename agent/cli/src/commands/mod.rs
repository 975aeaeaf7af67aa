//! The operator's commands.

pub mod applications;
mod cluster;
mod discovery;
mod node;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

use self::applications::operations::{self, cp, exec, logs, port_forward, restart, stop};
use self::applications::{
    certificate, deploy, docker, down, env, job, proxy, ps, registry, stack, stats, up, volume,
};
use self::cluster::{
    alert, audit, backup, ca, cloud_init, leave, limits, login, members, recover, snapshot, status,
    support, swarm, token, use_cluster, why,
};
use self::discovery::{catalog, dns, event, kv, lock, services, watch};
use self::node::{config, log_level, trust, version};
use crate::client::connect::Connect;
use crate::failure::Failure;
use crate::{setup, upgrade, web_ui};

/// A running command.
pub type Work<'a> = LocalBoxFuture<'a, Result<(), Failure>>;

#[derive(Subcommand)]
pub enum Command {
    /// Show the health of the cluster and its nodes
    Status(status::Arguments),
    /// Show the events of the cluster, a node or a service
    Why(why::Arguments),
    /// Show who has changed what in the cluster
    Audit(audit::Arguments),
    /// Collect an archive for a bug report, without secrets
    Support(support::Arguments),
    /// Create a cluster on this machine, or on hosts over SSH
    Init(Box<setup::init::Arguments>),
    /// Add this machine to an existing cluster
    Join(Box<setup::add::JoinArguments>),
    /// Take hosts out of their cluster, and remove Swarmer from them
    Uninstall(Box<setup::uninstall::Arguments>),
    /// List, add or remove nodes
    Members(members::Arguments),
    /// Show or change the limits on stored keys and services
    Limits(limits::Arguments),
    /// Read and write the key-value store
    #[command(subcommand)]
    Kv(kv::KvCommand),
    /// Run a command while holding a cluster-wide lock
    Lock(lock::Arguments),
    /// Run a command whenever keys, services, nodes or checks change
    Watch(watch::Arguments),
    /// List and register Consul services (for applications: `ps`)
    Services(services::Arguments),
    /// List services and nodes for scripts, like `consul catalog`
    #[command(subcommand)]
    Catalog(catalog::CatalogCommand),
    /// Send a custom event to the nodes, like `consul event`
    Event(event::Arguments),
    /// Build and deploy a Compose project, like `docker compose up`
    Up(Box<up::Arguments>),
    /// Remove a project's stack, and keep its data
    Down(down::Arguments),
    /// Store a stack's variables in the cluster, in place of .env
    Env(Box<env::Arguments>),
    /// Deploy a Swarm stack file, like `docker stack deploy`
    Deploy(deploy::Arguments),
    /// List the services that run, with their health and URLs
    Ps(ps::Arguments),
    /// Show the current CPU and memory usage, and the requests
    Stats(stats::Arguments),
    /// Show the output of services, from all nodes
    Logs(Box<logs::Arguments>),
    /// Run a command in a running container of a service
    Exec(Box<exec::Arguments>),
    /// Run a one-off command in a new container of a service
    Run(Box<operations::run::Arguments>),
    /// Restart services, and wait until they are healthy
    Restart(restart::RestartArguments),
    /// Stop services until `swarmer start` or the next deploy
    Stop(stop::StopArguments),
    /// Start stopped services, and wait until they are healthy
    Start(stop::StartArguments),
    /// Copy files between this machine and a service's containers
    Cp(cp::Arguments),
    /// Change the number of replicas of services
    Scale(restart::ScaleArguments),
    /// Forward a port on this machine to a service
    PortForward(port_forward::Arguments),
    /// List, run, stop and pause scheduled jobs, and show their output
    #[command(subcommand)]
    Job(Box<job::JobCommand>),
    /// List, roll back and remove stacks
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// List, back up, restore and move pinned volumes
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// List and delete images in the cluster's registry
    #[command(subcommand)]
    Registry(registry::RegistryCommand),
    /// Show, enable or disable the HTTPS reverse proxy
    Proxy(proxy::Arguments),
    /// List, upload, renew and remove the proxy's TLS certificates
    #[command(subcommand)]
    Certificate(certificate::CertificateCommand),
    /// Open the web UI with operator access
    Ui(web_ui::Arguments),
    /// Run a docker command against the cluster
    Docker(docker::Arguments),
    /// Resolve the cluster's DNS names on this machine, or debug them
    #[command(subcommand)]
    Dns(dns::DnsCommand),
    /// Manage the tokens of nodes, people and pipelines
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Adopt a Docker Swarm that was created by hand
    #[command(subcommand)]
    Swarm(swarm::SwarmCommand),
    /// Log in to a cluster with a token, or over SSH
    Login(login::Arguments),
    /// Choose the default cluster, or list your clusters
    Use(use_cluster::Arguments),
    /// Run a rolling upgrade of all nodes
    Upgrade(Box<upgrade::Arguments>),
    /// Remove a running node from the cluster permanently
    Leave(leave::Arguments),
    /// Recover a cluster whose other servers are lost for good
    Recover(recover::Arguments),
    /// Generate cloud-init user data or a seed ISO for a new node
    CloudInit(cloud_init::Arguments),
    /// Check the agent's configuration (for a project: `up --dry-run`)
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Save, restore and inspect snapshots of the key-value store
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    /// Send alerts to chat, ntfy, mail or a webhook
    #[command(subcommand)]
    Alert(alert::AlertCommand),
    /// Back up the whole cluster to a repository outside it
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Show the cluster's CA certificate
    #[command(subcommand)]
    Ca(ca::CaCommand),
    /// Make this machine and its Docker Engine trust the cluster's CA
    Trust(trust::Arguments),
    /// Show or change the agent's log level without a restart
    LogLevel(log_level::Arguments),
    /// Print the versions of this program and of the agent
    Version,
}

impl Command {
    /// Starts the command. The box makes this crate compile the commands' code, in parallel with the agent's.
    pub fn run<'a>(self, connect: &'a Connect<'a>) -> Work<'a> {
        Box::pin(run(self, connect))
    }
}

async fn run(command: Command, connect: &Connect<'_>) -> Result<(), Failure> {
    match command {
        Command::Status(arguments) => status::run(&arguments, connect).await,
        Command::Audit(arguments) => audit::run(&arguments, connect).await,
        Command::Why(arguments) => why::run(&arguments, connect).await,
        Command::Support(arguments) => support::run(&arguments, connect).await,
        Command::Init(arguments) => setup::init::run(&arguments).await,
        Command::Join(arguments) => setup::add::join(&arguments, connect).await,
        Command::Uninstall(arguments) => setup::uninstall::run(&arguments).await,
        Command::Members(arguments) => members::run(&arguments, connect).await,
        Command::Limits(arguments) => limits::run(&arguments, connect).await,
        Command::Kv(command) => kv::run(command, connect).await,
        Command::Lock(arguments) => lock::run(&arguments, connect).await,
        Command::Watch(arguments) => watch::run(&arguments, connect).await,
        Command::Catalog(command) => catalog::run(&command, connect).await,
        Command::Event(arguments) => event::run(&arguments, connect).await,
        Command::Services(arguments) => services::run(&arguments, connect).await,
        Command::Up(arguments) => up::run(&arguments, connect).await,
        Command::Down(arguments) => down::run(&arguments, connect).await,
        Command::Deploy(arguments) => deploy::run(&arguments, connect).await,
        Command::Ps(arguments) => ps::run(&arguments, connect).await,
        Command::Stats(arguments) => stats::run(&arguments, connect).await,
        Command::Logs(arguments) => logs::run(&arguments, connect).await,
        Command::Exec(arguments) => exec::run(&arguments, connect).await,
        Command::Run(arguments) => operations::run::run(&arguments, connect).await,
        Command::Restart(arguments) => restart::restart(&arguments, connect).await,
        Command::Stop(arguments) => stop::stop(&arguments, connect).await,
        Command::Start(arguments) => stop::start(&arguments, connect).await,
        Command::Cp(arguments) => cp::run(&arguments, connect).await,
        Command::Scale(arguments) => restart::scale(&arguments, connect).await,
        Command::PortForward(arguments) => port_forward::run(&arguments, connect).await,
        Command::Job(command) => job::run(&command, connect).await,
        Command::Env(arguments) => env::run(&arguments, connect).await,
        Command::Stack(command) => stack::run(&command, connect).await,
        Command::Volume(command) => volume::run(command, connect).await,
        Command::Registry(command) => registry::run(&command, connect).await,
        Command::Proxy(arguments) => proxy::run(&arguments, connect).await,
        Command::Certificate(command) => certificate::run(&command, connect).await,
        Command::Ui(arguments) => web_ui::run(&arguments, connect).await,
        Command::Dns(command) => dns::run(&command, connect).await,
        Command::Docker(arguments) => docker::run(&arguments, connect).await,
        Command::Token(command) => token::run(&command, connect).await,
        Command::Login(arguments) => login::run(&arguments, connect).await,
        Command::Use(arguments) => use_cluster::run(&arguments, connect),
        Command::Swarm(command) => swarm::run(&command, connect).await,
        Command::Upgrade(arguments) => upgrade::run(&arguments, connect).await,
        Command::Leave(arguments) => leave::run(&arguments, connect).await,
        Command::Recover(arguments) => recover::run(&arguments, connect).await,
        Command::CloudInit(arguments) => cloud_init::run(&arguments, connect),
        Command::Config(command) => config::run(&command, connect),
        Command::Snapshot(command) => snapshot::run(&command, connect).await,
        Command::Alert(command) => alert::run(&command, connect).await,
        Command::Backup(command) => backup::run(&command, connect).await,
        Command::Ca(command) => ca::run(&command, connect).await,
        Command::Trust(arguments) => trust::run(&arguments, connect),
        Command::LogLevel(arguments) => log_level::run(&arguments, connect).await,
        Command::Version => version::run(connect).await,
    }
}
