//! `swarmer restore`: brings a cluster back from its off-site backup, on a fresh machine.

mod agent;
mod report;
mod secrets;

use std::path::{Path, PathBuf};

use clap::Args;
use swarmer_cli::client::connect::{Connect, DATA_FOLDER, NODE_CONFIG};
use swarmer_cli::failure::Failure;
use swarmer_cli::terminal::{consent, output, progress};
use swarmer_cli::text_file;
use swarmer_core::config::{AdminNetwork, Config};
use swarmer_core::model::{Role, is_public};
use swarmer_node::restore::{
    Download, Installed, Machine, RestoreError, Source, WorkDirectory, install,
    local_address_towards,
};
use swarmer_plan::offsite::normal_address;
use swarmer_plan::restore::NewConfiguration;
use swarmer_runtime::http_client::{AgentClient, Target};
use swarmer_runtime::task::Chain;

const CONTINUE: &str = "Run the same command again to continue the restore.";

#[derive(Args)]
pub(crate) struct Arguments {
    /// The repository that was given to `swarmer backup to`
    url: String,
    /// Read the recovery key from this file (default: SWARMER_RECOVERY_KEY, or a prompt)
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// The variables of your shell that restic needs for the repository (default: those of the storage provider, such as AWS_*)
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    env: Vec<String>,
    /// Restore this backup instead of the newest one
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// The name of this node, if the machine has no configuration file (default: the host name)
    #[arg(long)]
    name: Option<String>,
    /// The network, address or interface of this node, if the machine has no configuration file (default: the address that routes to the former servers)
    #[arg(long, value_name = "NETWORK")]
    admin_network: Option<String>,
    /// The node's configuration file. It is used if it exists, and is written otherwise
    #[arg(long, value_name = "FILE", default_value = NODE_CONFIG)]
    config: PathBuf,
    /// Do not read the volumes' backups in advance. A damaged one then only keeps its own services from starting
    #[arg(long)]
    skip_volume_check: bool,
    /// Confirm that the original cluster is gone, without a question. Required when there is no terminal
    #[arg(long)]
    yes: bool,
}

fn unchanged(error: RestoreError) -> Failure {
    Failure::not(Chain(&error).to_string(), "Nothing was changed.")
}

fn interrupted(error: RestoreError) -> Failure {
    Failure::not(Chain(&error).to_string(), CONTINUE)
}

fn show_step(step: &str) {
    output::note(step);
    progress::set(step);
}

fn parse_config(path: &Path, text: &str) -> Result<Config, Failure> {
    Config::parse(&path.display().to_string(), text).map_err(Failure::Config)
}

fn read_config(path: &Path) -> Result<Config, Failure> {
    parse_config(path, &text_file::read(path)?)
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::not(
            "`swarmer restore` must run as root, on the machine that becomes the cluster's first server",
            "Run it with `sudo -E`, which keeps the repository's credentials in the environment.",
        ));
    }
    let path = &arguments.config;
    let existing = path.exists().then(|| read_config(path)).transpose()?;
    let data_dir = existing.as_ref().map(|config| config.data_dir.clone());
    let data_dir = data_dir.unwrap_or_else(|| DATA_FOLDER.into());
    let installed = match Installed::load(&data_dir).map_err(unchanged)? {
        Some(installed) => {
            show_step("Continuing the interrupted restore");
            installed
        }
        None => {
            Box::pin(restore_offline(
                arguments,
                existing,
                &data_dir,
                connect.json(),
            ))
            .await?
        }
    };
    installed.write_configuration(path).map_err(interrupted)?;
    let config = read_config(path)?;
    let client = AgentClient::new(Target::Socket(connect.socket_of(&config)));
    agent::start(&client, path).await?;
    installed.activate(&config).await.map_err(interrupted)?;
    let volumes = agent::wait_for_volumes(&client, &installed).await?;
    report::print(&installed, &volumes, connect.json())?;
    if volumes.iter().any(agent::VolumeResult::has_failed) {
        return Err(Failure::not(
            "the cluster is running, but not all volumes were restored",
            "The agent repeats their restore every minute. Fix the cause, and run the same command again to see the result.",
        ));
    }
    Installed::finish(&data_dir).map_err(interrupted)
}

/// Does everything that comes before the agent's start.
async fn restore_offline(
    arguments: &Arguments,
    existing: Option<Config>,
    data_dir: &Path,
    json: bool,
) -> Result<Installed, Failure> {
    let work = WorkDirectory::open(data_dir).map_err(unchanged)?;
    if existing.is_some() && (arguments.name.is_some() || arguments.admin_network.is_some()) {
        return Err(Failure::usage(
            format!(
                "--name and --admin-network cannot be used, because {} exists",
                arguments.config.display()
            ),
            "Set `name` and `admin_network` in that file, or delete the file.",
        ));
    }
    let url = normal_address(&arguments.url);
    let source = Source {
        address: url.to_owned(),
        environment: secrets::environment(url, &arguments.env)?,
        key: secrets::recovery_key(arguments.key_file.as_deref())?,
        backup: arguments.backup.clone(),
        skips_volume_check: arguments.skip_volume_check,
    };
    let download = Box::pin(Download::begin(source, work, &show_step)).await;
    let mut download = download.map_err(unchanged)?;
    let (config, text) = match existing {
        Some(config) => (config, None),
        None => {
            let text = new_configuration(arguments, &download)?;
            (parse_config(&arguments.config, &text)?, Some(text))
        }
    };
    let has_swarm = download.manifest().swarm.is_some();
    let machine = Machine::check(config, &download.cluster, has_swarm).await;
    let machine = machine.map_err(unchanged)?;
    let question = "Is the original cluster gone for good";
    consent::confirm(
        question,
        &report::plan(&download, &machine),
        arguments.yes,
        json,
    )?;
    let finished = Box::pin(download.finish(&machine, &show_step)).await;
    finished.map_err(unchanged)?;
    let installed = Box::pin(install(&download, &machine, text, &show_step)).await;
    installed.map_err(interrupted)
}

fn selects_public_address(admin_network: &str) -> bool {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    let own = interfaces.iter().map(|one| (one.name.clone(), one.ip()));
    let own: Vec<_> = own.collect();
    let address = AdminNetwork::read(admin_network).and_then(|network| network.pick(&own));
    address.is_some_and(is_public)
}

fn new_configuration(arguments: &Arguments, download: &Download) -> Result<String, Failure> {
    let mut members = download.state().members();
    let former = members.find(|member| member.role == Role::Server);
    let routed = || Some(local_address_towards(former?.rpc())?.to_string());
    let admin_network = arguments.admin_network.clone().or_else(routed).ok_or_else(|| {
        Failure::usage(
            "cannot choose this node's address, because the machine has no route to the former servers' network",
            "Add --admin-network with a network, an address or an interface of this machine.",
        )
    })?;
    let [server_token, ..] = &download.tokens;
    let configuration = NewConfiguration {
        cluster: &download.cluster,
        name: arguments.name.as_deref(),
        admin_network: &admin_network,
        firewall: selects_public_address(&admin_network),
        token: &server_token.expose(),
        ports: former.map(|server| server.ports),
    };
    Ok(configuration.text())
}
