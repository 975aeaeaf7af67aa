//! `swarmer exec`: runs a command in a running replica of a service.

use clap::Args;
use serde_json::json;
use swarmer_plan::operations::selection::name;

use super::attach::{self, ProcessOptions};
use super::services::Services;
use crate::client::connect::Connect;
use crate::client::project::ProjectOptions;
use crate::failure::Failure;
use crate::terminal::signals::{Signals, ended_by};

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    project: ProjectOptions,
    #[command(flatten)]
    process: ProcessOptions,
    /// Use the replica with this number, instead of the first healthy one
    #[arg(long, value_name = "N")]
    index: Option<u64>,
    /// Give the command extended privileges
    #[arg(long)]
    privileged: bool,
    /// The service, followed by the command and its arguments
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 2.., trailing_var_arg = true)]
    words: Vec<String>,
}

/// Splits the words into the service and the command. Options after the service belong to the command.
pub(super) fn split(words: &[String]) -> Result<(&str, &[String]), Failure> {
    match words {
        [service, dashes, command @ ..] if dashes == "--" => Ok((service, command)),
        [service, command @ ..] => Ok((service, command)),
        [] => Err(Failure::usage("no service was named", "")),
    }
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let (service, command) = split(&arguments.words)?;
    let options = &arguments.process;
    if command
        .first()
        .is_none_or(|program| program.starts_with('-'))
    {
        return Err(Failure::usage(
            format!("no command follows the service {service}"),
            format!("Put options before the service, as in `swarmer exec -u root {service} sh`."),
        ));
    }
    let services = Services::load(&arguments.project, connect).await?;
    let container = services
        .replica(name(services.one(service)?), arguments.index)
        .await?;
    let config = json!({
        "Cmd": command,
        "Env": options.environment(&arguments.project),
        "User": options.user,
        "WorkingDir": options.workdir,
        "Privileged": arguments.privileged,
    });
    if options.detach {
        return attach::start_detached(&container, &config).await;
    }
    let mut signals = Signals::catch()?;
    tokio::select! {
        code = attach::execute(&container, config, options) => Failure::of_child(code?),
        signal = signals.next() => Err(ended_by(signal)),
    }
}
