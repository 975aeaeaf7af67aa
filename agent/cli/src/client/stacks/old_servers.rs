//! Waits for a deploy on servers of version 0.2.0, which neither decide its result nor roll it back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::json;
use swarmer_api::swarm::{SwarmServiceStatus, TaskError};
use swarmer_plan::deploys::DeploySummary;
use swarmer_plan::spec::job_labels;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::{Act, StackPlan, StackProblem};
use swarmer_runtime::http_client::AgentClient;
use swarmer_runtime::task::clock;

use super::StackClient;
use crate::client::connect;
use crate::client::poll::{self, Poll};
use crate::failure::Failure;
use crate::terminal::output;

/// All replicas must run for this long.
const STABLE: Duration = Duration::from_secs(5);

/// Version 0.2.0 would deploy a scheduled job as an ordinary service, which runs at once and is restarted forever.
pub(super) fn refuse_jobs(stack: &Stack) -> impl Iterator<Item = StackProblem> {
    stack.services.iter().filter_map(|(name, spec)| {
        let mut spec = spec.clone();
        job_labels::move_labels(&mut spec);
        job_labels::is_template(&spec).then(|| StackProblem {
            service: Some(name.clone()),
            ..StackProblem::failure("needs_upgrade", format!(
                "{name}: the label swarmer.cron needs Swarmer 0.3.0 on every node: upgrade the cluster first"
            ))
        })
    })
}

impl StackClient {
    /// For a deploy that has been written to the Swarm.
    pub(super) async fn wait_without_verdict(&self, plan: &StackPlan) -> Result<(), Failure> {
        match self.wait_for_replicas(plan).await {
            Err(failure) if self.options.rollback_on_failure && !plan.verifies => {
                Err(self.roll_back(plan, &failure).await?)
            }
            result => result,
        }
    }

    async fn wait_for_replicas(&self, plan: &StackPlan) -> Result<(), Failure> {
        // A rollback leaves a failed job as it is.
        let is_verified = |act| act == Act::Keep && plan.back_to.is_none();
        let services = plan.services.iter();
        let services = services.filter(|service| service.is_written() || is_verified(service.act));
        let services = services.map(|service| (service.name.as_str(), service.is_written()));
        wait(&self.client, &services.collect(), self.options.timeout()).await
    }

    /// Undoes a deploy that has failed, once. Returns the error to print.
    pub(super) async fn roll_back(
        &self,
        failed: &StackPlan,
        failure: &Failure,
    ) -> Result<Failure, Failure> {
        let name = &self.stack.name;
        let deploys: Vec<DeploySummary> = connect::read(&self.client, &self.path).await?;
        let declined = match failed.irreversible.join(", ") {
            _ if failed.number.is_none() => Some("this deploy changed nothing".to_owned()),
            _ if deploys.first().map(|newest| newest.number) != failed.number => {
                Some("a newer deploy has replaced this one".to_owned())
            }
            irreversible if irreversible.is_empty() => None,
            irreversible => Some(format!("a rollback cannot revert {irreversible}")),
        };
        if let Some(why) = declined {
            return Ok(Failure::new(
                format!("{failure}\nThe stack was not rolled back automatically, because {why}."),
                format!("To roll back anyway, run `swarmer stack rollback {name}`."),
            ));
        }
        output::note(&failure.to_string());
        let back = self.put("detach&back", &json!({}), true).await?;
        if let Some(number) = back.number {
            self.follow(number, &back, true).await?;
        }
        self.wait_for_replicas(&back).await?;
        Ok(self.rolled_back(back.back_to.unwrap_or_default()))
    }
}

/// Whether Docker has stopped or undone an update, by its own word for how that goes.
pub(crate) fn update_has_failed(update: &str) -> bool {
    ["paused", "rollback"]
        .iter()
        .any(|end| update.starts_with(end))
}

/// Waits until all replicas of these services keep running. The map says whether the deploy wrote a service.
async fn wait(
    client: &AgentClient,
    services: &BTreeMap<&str, bool>,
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
        let mut all: Vec<SwarmServiceStatus> =
            connect::read(client, "/v1/swarmer/swarm/services/").await?;
        for one in &mut all {
            // The update status of an unchanged service is that of an earlier deploy.
            if services.get(one.name.as_str()) == Some(&false) {
                one.update = None;
            }
        }
        let own = all.iter();
        let own = own.filter(|service| services.contains_key(service.name.as_str()));
        let waiting: Vec<String> = own
            .clone()
            .filter_map(|service| waits_for(service, &mut reported).transpose())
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
            if now - *all_run_since.insert(stable_since.unwrap_or(now)) >= STABLE {
                Poll::Done(())
            } else {
                Poll::Waiting("checking that all replicas keep running".into())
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
    Failure::new(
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
        return Err(Failure::new(
            format!(
                "{}: the update failed, and Docker paused it or rolled it back: {why}",
                service.name
            ),
            "Run `swarmer ui` to see the service's log.",
        ));
    }
    let running = service.running;
    let desired = service.desired;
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
