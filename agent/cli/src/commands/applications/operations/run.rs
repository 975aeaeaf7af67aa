//! `swarmer run`: runs one command in a temporary copy of a service.

use std::time::Duration;

use clap::Args;
use parking_lot::Mutex;
use serde_json::{Value, json};
use swarmer_plan::operations::run::{MainProcess, Overrides, Run, SHELL, Start, start};
use swarmer_plan::operations::selection::name;
use swarmer_plan::spec::json::string;
use swarmer_plan::spec::one_off::{DETACHED, run_name};
use swarmer_plan::volumes::Summary;
use swarmer_runtime::http_client::Request;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::clock;
use tokio::signal::unix::SignalKind;

use super::attach::{self, ProcessOptions};
use super::exec::split;
use super::services::{Container, Services, post};
use super::session::Session;
use super::signals::{Signals, ended_by};
use crate::client::connect::{self, Connect};
use crate::client::poll::{self, Poll};
use crate::client::project::ProjectOptions;
use crate::client::volumes::VOLUMES;
use crate::failure::Failure;
use crate::terminal::{consent, output, progress};

/// The time that the command has to exit after a signal. A second signal ends it at once.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Args)]
pub struct Arguments {
    #[command(flatten)]
    project: ProjectOptions,
    #[command(flatten)]
    process: ProcessOptions,
    /// Replace the entrypoint. An empty value removes it
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Accepted for compatibility with Compose: the container is always removed
    #[arg(long = "rm")]
    _rm: bool,
    /// Accepted for compatibility with Compose: other services are never started
    #[arg(long = "no-deps")]
    _no_deps: bool,
    /// The service, followed by the command and its arguments [default: the service's command]
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
}

impl Arguments {
    fn overrides(&self, command: &[String]) -> Result<Overrides, Failure> {
        let entrypoint = self.entrypoint.as_deref().map(|text| {
            shlex::split(text)
                .ok_or_else(|| Failure::usage("--entrypoint has an unclosed quote", ""))
        });
        Ok(Overrides {
            entrypoint: entrypoint.transpose()?,
            command: command.to_vec(),
            environment: self.process.environment(),
            user: self.process.user.clone(),
            directory: self.process.workdir.clone(),
        })
    }
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let (service, command) = split(&arguments.words)?;
    let overrides = arguments.overrides(command)?;
    let services = Services::load(&arguments.project, connect).await?;
    let service = services.one(service)?;
    let tasks = services.tasks(&[name(service)]).await?;
    let nodes = services.list("/nodes").await?;
    let active = nodes
        .iter()
        .filter(|node| node["Spec"]["Availability"] == "active");
    let active = active.map(|node| string(&node["ID"]));
    let usable_nodes: Vec<&str> = active.filter(|id| services.is_reachable(id)).collect();
    let pinned_volumes: Vec<Summary> = connect::read(&services.engines.agent, VOLUMES).await?;
    let runner = Runner {
        services: &services,
        plan: Run {
            service,
            tasks: &tasks,
            usable_nodes: &usable_nodes,
            is_single_node: nodes.len() == 1,
            pinned_volumes: &pinned_volumes,
            overrides: &overrides,
        },
        created: Mutex::default(),
        started: Mutex::default(),
    };
    if let Some(risk) = runner.plan.risk().filter(|_| !arguments.yes) {
        consent::confirm("Run it anyway", &[risk], false, connect.json())?;
    }
    let mut signals = Signals::catch()?;
    if arguments.process.detach {
        return Box::pin(runner.detach(&mut signals, connect.json())).await;
    }
    let session = Session::create(&services.engines.agent, name(service)).await?;
    let result = tokio::select! {
        result = Box::pin(runner.until_signal(&session.id, &arguments.process, &mut signals)) => result,
        expired = session.keep_alive() => Err(expired),
    };
    // The servers finish the cleanup if a signal cuts it short.
    tokio::select! {
        _ = Box::pin(async { tokio::join!(runner.remove(), session.destroy()) }) => {}
        _ = signals.next() => {}
    }
    Failure::of_child(result?)
}

struct Runner<'a> {
    services: &'a Services,
    plan: Run<'a>,
    /// The name of the temporary service, from just before it is created.
    created: Mutex<Option<String>>,
    started: Mutex<Option<(Container, MainProcess)>>,
}

impl Runner<'_> {
    async fn detach(&self, signals: &mut Signals, as_json: bool) -> Result<(), Failure> {
        let started = tokio::select! {
            started = self.start(DETACHED, MainProcess::Command) => started,
            signal = signals.next() => Err(ended_by(signal)),
        };
        if let Err(failure) = started {
            self.remove().await;
            return Err(failure);
        }
        let name = self.created.lock().clone().unwrap_or_default();
        match as_json {
            true => output::json(&json!({ "service": name })),
            false => output::line(&name),
        }
    }

    /// Runs the command, and passes a signal on to it.
    async fn until_signal(
        &self,
        session: &str,
        options: &ProcessOptions,
        signals: &mut Signals,
    ) -> Result<u8, Failure> {
        let mut command = Box::pin(self.execute(session, options));
        let signal = tokio::select! {
            result = &mut command => return result,
            signal = signals.next() => signal,
        };
        let started = self.started.lock().clone();
        let Some((container, main)) = started else {
            return Err(ended_by(signal));
        };
        let stopping = async {
            forward(signal, &container, main).await?;
            command.await
        };
        tokio::select! {
            Ok(code) = stopping => Ok(code),
            _ = tokio::time::timeout(GRACE, signals.next()) => Err(ended_by(signal)),
        }
    }

    async fn execute(&self, session: &str, options: &ProcessOptions) -> Result<u8, Failure> {
        if let Some(container) = self.start(session, MainProcess::Shell).await? {
            let command = self.plan.command(&image_config(&container).await?);
            return Box::pin(attach::execute(
                &container,
                json!({ "Cmd": command }),
                options,
            ))
            .await;
        }
        self.remove().await;
        if options.has_piped_input() {
            return Err(Failure::not(
                format!(
                    "cannot pass standard input to the command, because the image has no {SHELL}"
                ),
                "Use `swarmer exec`, or add --interactive=false to run the command without input.",
            ));
        }
        output::note(&format!(
            "The image has no {SHELL}, so the command gets no input."
        ));
        match self.start(session, MainProcess::Command).await? {
            Some(container) => Box::pin(attach::follow_main_process(&container)).await,
            None => Err(self.not_started("the image has no shell")),
        }
    }

    /// Creates the temporary service, and waits for its container. `None`: the image has no shell.
    async fn start(&self, owner: &str, main: MainProcess) -> Result<Option<Container>, Failure> {
        let name = run_name(name(self.plan.service), random::u64());
        let spec = self.plan.spec(&name, owner, main)?;
        *self.created.lock() = Some(name.clone());
        let create = Request::json("POST", "/services/create", &spec);
        Box::pin(self.services.engines.manager(create)).await?;
        let begun = clock::now();
        let poll = async || {
            let task = self
                .services
                .tasks(&[&name])
                .await?
                .pop()
                .unwrap_or_default();
            if task.id.is_empty() {
                return Ok(Poll::Waiting(format!("Creating {name}")));
            }
            match start(&task, main, begun.elapsed()) {
                Start::Waiting(why) => Ok(Poll::Waiting(format!("Starting {name}: {why}"))),
                Start::Started => Ok(Poll::Done(Some(self.services.container(&task)?))),
                Start::NoShell => Ok(Poll::Done(None)),
                Start::Failed(why) => Err(self.not_started(&why)),
            }
        };
        let waiting = Box::pin(poll::until(None, poll, |why| self.not_started(&why)));
        let container = progress::during("Starting a container", waiting).await?;
        *self.started.lock() = container.clone().map(|container| (container, main));
        Ok(container)
    }

    fn not_started(&self, why: &str) -> Failure {
        let name = name(self.plan.service);
        Failure::not(
            format!("cannot start a container of {name}: {why}"),
            format!("Run `swarmer ps {name}` to see whether the service itself can start."),
        )
    }

    async fn remove(&self) {
        let (created, started) = (self.created.lock().take(), self.started.lock().take());
        let Some(name) = created else { return };
        let path = format!("/services/{name}");
        match Box::pin(self.services.engines.manager(Request::delete(&path))).await {
            Ok(_) | Err(Failure::Refused { status: 404, .. }) => {}
            Err(failure) => {
                output::note(&format!("The service {name} is not removed yet: {failure}"))
            }
        }
        // Swarm removes the container too, but only after this command has returned, when it could block a move.
        if let Some((container, _)) = started {
            let path = container.path("?force=1&v=1");
            let _ = container.engine.call(Request::delete(&path)).await;
        }
    }
}

async fn image_config(container: &Container) -> Result<Value, Failure> {
    let inspected = container
        .engine
        .call(Request::get(&container.path("/json")))
        .await?;
    let path = format!("/images/{}/json", string(&inspected["Image"]));
    Ok(container.engine.call(Request::get(&path)).await?["Config"].clone())
}

async fn forward(
    signal: SignalKind,
    container: &Container,
    main: MainProcess,
) -> Result<(), Failure> {
    let name = if signal == SignalKind::interrupt() {
        "INT"
    } else {
        "TERM"
    };
    match main {
        // Docker cannot signal an executed command. The ID -1 means all processes except the waiting shell.
        MainProcess::Shell => {
            let config = json!({ "Cmd": [SHELL, "-c", format!("kill -{name} -1")] });
            attach::start_detached(container, &config).await
        }
        MainProcess::Command => {
            let path = container.path(&format!("/kill?signal={name}"));
            container.engine.call(post(&path)).await.map(drop)
        }
    }
}
