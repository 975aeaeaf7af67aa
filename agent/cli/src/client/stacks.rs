//! How a stack gets into the cluster: its plan is shown, the cluster takes it over, and this command watches.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::connect::{self, Connect};
use super::docker_logins;
use super::poll::{self, Poll};
use crate::failure::Failure;
use crate::terminal::colour::{BAD, GOOD, WARNING, paint};
use crate::terminal::{output, progress};
use swarmer_core::plan::deploys::DeploySummary;
use swarmer_core::plan::docker::stack_changes::{Act, StackPlan};
use swarmer_node::http::responses::{SwarmServiceStatus, TaskError};
use swarmer_runtime::http_client::{AgentClient, Request, escape_path};
use swarmer_runtime::task::clock;

/// So long all instances must run: one that ends at once has failed.
const STABLE: Duration = Duration::from_secs(5);

pub(crate) struct StackClient<'c> {
    client: AgentClient,
    name: &'c str,
    path: String,
    timeout: Duration,
    json: bool,
}

impl<'c> StackClient<'c> {
    pub(crate) fn new(
        connect: &Connect<'_>,
        name: &'c str,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        Ok(Self {
            client: connect.operator()?,
            name,
            path: format!("/v1/swarmer/stacks/{}", escape_path(name)),
            timeout,
            json: connect.json(),
        })
    }

    async fn put(&self, query: &str, body: &Value) -> Result<StackPlan, Failure> {
        let path = format!("{}?{query}", self.path);
        let answer = connect::ask(&self.client, Request::put(&path, body.to_string())).await?;
        connect::parse(&answer)
    }

    /// What it would change. The body gets this user's logins for the registries that want one.
    pub(crate) async fn plan(&self, query: &str, body: &mut Value) -> Result<StackPlan, Failure> {
        progress::set("Planning the changes");
        let query = format!("dry_run&{query}");
        let plan = self.put(&query, body).await?;
        let logins = docker_logins::of(&plan.want_login)?;
        if logins.is_empty() {
            return Ok(plan);
        }
        body["logins"] = json!(logins);
        self.put(&query, body).await
    }

    /// Prints the plan; an error, if it can't work. `file`: which the lines are of.
    pub(crate) fn show(&self, plan: &StackPlan, file: Option<&Path>) -> Result<(), Failure> {
        if !self.json {
            output::raw(describe(plan, self.name).as_bytes())?;
        }
        let fails = plan.problems.iter().filter(|one| one.fails);
        let fails = fails.map(|problem| match (file, problem.line) {
            (Some(file), Some(line)) => format!("{}:{line}: {}", file.display(), problem.what),
            _ => problem.what.clone(),
        });
        let fails: Vec<String> = fails.collect();
        match fails.is_empty() {
            true => Ok(()),
            false => Err(Failure::not(fails.join("\n"), "Nothing was changed.")),
        }
    }

    /// Returns when the cluster has taken it over, and goes on without this command.
    pub(crate) async fn begin(&self, query: &str, body: &Value) -> Result<StackPlan, Failure> {
        progress::set("Starting the deploy");
        self.put(&format!("detach&{query}"), body).await
    }

    /// Waits until it is in the Swarm, and unless `detach` until all instances run.
    pub(crate) async fn finish(&self, plan: &StackPlan, detach: bool) -> Result<(), Failure> {
        if let Some(number) = plan.number {
            self.carried_out(number).await?;
        }
        let changed = plan.services.iter().filter(|one| one.is_written());
        let changed = changed.map(|one| one.name.as_str()).collect();
        match detach {
            true => Ok(()),
            false => wait(&self.client, &changed, self.timeout).await,
        }
    }

    async fn carried_out(&self, number: u64) -> Result<(), Failure> {
        let name = self.name;
        let history = format!("Run `swarmer stack history {name}` to see the result.");
        let poll = async || {
            let deploys: Vec<DeploySummary> = connect::read(&self.client, &self.path).await?;
            let deploy = deploys.into_iter().find(|one| one.number == number);
            match deploy.map(|one| (one.state, one.error)) {
                Some((state, _)) if state == "wanted" => Ok(Poll::Waiting(
                    "the Swarm services are being created or updated".into(),
                )),
                Some((_, Some(error))) => Err(Failure::not(error, &history)),
                Some((state, None)) if state != "replaced" => Ok(Poll::Done(())),
                _ => Err(Failure::not(
                    format!("a newer deploy of {name} has replaced this one"),
                    &history,
                )),
            }
        };
        let timed_out = |why| Failure::TimedOut {
            found: format!("timed out waiting for deploy {number} of {name}: {why}"),
            next: format!("The cluster continues the deploy. {history}"),
        };
        poll::until(Some(self.timeout), poll, timed_out).await
    }

    /// Undoes a deploy that has failed, once. The result is what to tell.
    pub(crate) async fn roll_back(
        &self,
        failed: &StackPlan,
        failure: &Failure,
    ) -> Result<Failure, Failure> {
        let by_hand = format!(
            "To roll back anyway, run `swarmer stack rollback {}`.",
            self.name
        );
        if !failed.lasting.is_empty() {
            let lasting = failed.lasting.join(", ");
            let found = format!(
                "{failure}\nThe stack was not rolled back automatically, because a rollback cannot revert {lasting}"
            );
            return Ok(Failure::not(found, by_hand));
        }
        output::note(&failure.to_string());
        let back = self.begin("back", &json!({})).await?;
        self.finish(&back, false).await?;
        let to = back.back_to.unwrap_or_default();
        Ok(Failure::not(
            format!(
                "the deploy of {} failed, and the stack was rolled back to deploy {to}",
                self.name
            ),
            format!(
                "Run `swarmer stack history {}` to list its deploys.",
                self.name
            ),
        ))
    }
}

fn describe(plan: &StackPlan, stack: &str) -> String {
    let mut text = String::new();
    let mut kept = 0;
    for service in &plan.services {
        let name = service.name.strip_prefix(stack).unwrap_or(&service.name);
        let name = name.trim_start_matches('_');
        let heading = match service.act {
            Act::Keep => {
                kept += 1;
                continue;
            }
            Act::Create => paint(GOOD, format!("{name} (new)")),
            Act::Remove => paint(BAD, format!("{name} (removed)")),
            Act::Update | Act::Leave => paint(WARNING, name),
        };
        text.push_str(&format!("{heading}\n"));
        for change in &service.changes {
            text.push_str(&format!("  {change}\n"));
        }
        text.push_str(&format!("  {}\n", service.how));
    }
    if let Some(number) = plan.back_to {
        text.insert_str(0, &format!("Rollback of {stack} to deploy {number}\n"));
    }
    for made in &plan.made {
        text.push_str(&(paint(GOOD, format!("{made} (new)")) + "\n"));
    }
    for host in &plan.logins {
        text.push_str(&format!(
            "your registry login for {host} is sent to the cluster\n"
        ));
    }
    for address in &plan.addresses {
        text.push_str(&format!("URL: {address}\n"));
    }
    match kept {
        0 => {}
        1 => text.push_str("1 service is unchanged\n"),
        kept => text.push_str(&format!("{kept} services are unchanged\n")),
    }
    for problem in plan.problems.iter().filter(|problem| !problem.fails) {
        text.push_str(&format!(
            "{}: {}\n",
            paint(WARNING, "warning"),
            problem.what
        ));
    }
    text
}

/// Whether Docker has stopped or undone an update, by its own word for how that goes.
pub(crate) fn update_has_failed(update: &str) -> bool {
    ["paused", "rollback"]
        .iter()
        .any(|end| update.starts_with(end))
}

/// Until all instances of these services run, and go on running.
async fn wait(
    client: &AgentClient,
    services: &BTreeSet<&str>,
    timeout: Duration,
) -> Result<(), Failure> {
    if services.is_empty() {
        return Ok(());
    }
    let mut reported = BTreeSet::new();
    let mut all_run_since: Option<Instant> = None;
    let mut given_up_since: BTreeMap<String, Instant> = BTreeMap::new();
    let poll = async || {
        // A failed request starts the stable period again.
        let stable_since = all_run_since.take();
        let all: Vec<SwarmServiceStatus> =
            connect::read(client, "/v1/swarmer/swarm/services/").await?;
        let own = all.iter();
        let own = own.filter(|one| services.contains(one.name.as_str()));
        let waiting: Vec<String> = own
            .clone()
            .filter_map(|one| waits_for(one, &mut reported).transpose())
            .collect::<Result<_, _>>()?;
        let now = clock::now();
        for one in own {
            // Until the update has reached them, tasks of the version before are there, too.
            if one.given_up == 0 || one.update.is_some() {
                given_up_since.remove(&one.name);
                continue;
            }
            let since = *given_up_since.entry(one.name.clone()).or_insert(now);
            if now.duration_since(since) >= STABLE {
                return Err(has_failed(one));
            }
        }
        if !waiting.is_empty() {
            return Ok(Poll::Waiting(waiting.join("; ")));
        }
        Ok(
            match now - *all_run_since.insert(stable_since.unwrap_or(now)) >= STABLE {
                true => Poll::Done(()),
                false => Poll::Waiting("checking that all replicas keep running".into()),
            },
        )
    };
    let timed_out = |waiting| Failure::TimedOut {
        found: format!("timed out waiting for the replicas: {waiting}"),
        next: "Docker keeps trying. Run `swarmer ui` to see the errors and logs.".to_owned(),
    };
    poll::until(Some(timeout), poll, timed_out).await
}

fn has_failed(service: &SwarmServiceStatus) -> Failure {
    let mut errors = service.errors.iter().map(describe_error);
    let why = errors.next().unwrap_or_default();
    Failure::not(
        format!(
            "{} has failed, and Docker will not restart it: {why}",
            service.name
        ),
        "Run `swarmer ui` to see the service's log.",
    )
}

/// `None`: all instances run. Says on standard error what was not said before.
fn waits_for(
    service: &SwarmServiceStatus,
    said: &mut BTreeSet<String>,
) -> Result<Option<String>, Failure> {
    let update = service.update.as_deref().unwrap_or_default();
    if update_has_failed(update) {
        let mut errors = service.errors.iter().map(describe_error);
        let why = errors.next().unwrap_or_else(|| update.to_owned());
        return Err(Failure::not(
            format!(
                "{}: the update failed, and Docker paused it or rolled it back: {why}",
                service.name
            ),
            "Run `swarmer ui` to see the service's log.",
        ));
    }
    let (running, desired) = (service.running, service.desired);
    let text = match (desired, service.ended) {
        (0, 1..) => format!("{} has completed", service.name),
        _ => format!("{}: {running} of {desired} replicas running", service.name),
    };
    for text in [text.clone()].into_iter().chain(
        service
            .errors
            .iter()
            .map(|error| format!("{}: {}", service.name, describe_error(error))),
    ) {
        if said.insert(text.clone()) {
            output::note(&text);
        }
    }
    Ok((running < desired || !update.is_empty()).then_some(text))
}

fn describe_error(error: &TaskError) -> String {
    match error.node.as_str() {
        "" => error.error.clone(),
        node => format!("{} on {node}", error.error),
    }
}
