//! Plans a change of one service outside a deploy: scaling, restarting, stopping, starting, another image or a rollback.
//!
//! A server plans each such change before it makes it. The CLI and the web UI show the risks before they ask for it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Obstacle;
use super::selection::name;
use crate::deploys::finished::{failure_code, is_finished};
use crate::deploys::start_check::is_idle;
use crate::problem_code::ProblemCode;
use crate::risks::Risk;
use crate::spec::one_off::is_run;
use crate::spec::replicas::Replicas;
use crate::spec::stopped::MISSING_DATA_LABEL;
use crate::spec::{Service, Spec};
use crate::stacks::admission::Reviewed;
use crate::stacks::retired_jobs;
use crate::stacks::stack_changes::StackProblem;
use crate::storage::{self, Change, Purpose, START_FIRST, StorageFacts, StoragePlan};

const MOUNTS: &str = "/TaskTemplate/ContainerSpec/Mounts";

/// A change of one service, outside a deploy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceChange {
    Replicas(u64),
    Image(String),
    /// Replaces the service's tasks according to its update policy.
    Restart,
    /// Restores the specification that the service had before its last update.
    RollBack,
    /// Stops all tasks, or a job's schedule, until [`Self::Start`] or the next deploy.
    Stop,
    Start,
}

impl ServiceChange {
    /// The specification that `service` is to get.
    pub fn applied_to(&self, service: &Service) -> Spec {
        let mut spec = service.spec().clone();
        if matches!(self, Self::Restart | Self::Image(_)) {
            retired_jobs::reactivate(&mut spec);
        }
        match self {
            Self::Stop => spec.stop(Replicas::of_service(service).map_or(1, |count| count.asked)),
            Self::Start => spec.start(),
            Self::Replicas(count) => {
                let missing_data = spec.labels().get(MISSING_DATA_LABEL).cloned();
                spec.start();
                if let Some(reasons) =
                    missing_data.filter(|_| *count == 0 && is_idle(service.spec()))
                {
                    spec.set_label(MISSING_DATA_LABEL, reasons);
                }
                spec.set_mode(json!({ "Replicated": { "Replicas": count } }));
            }
            Self::Image(image) => spec.set_image(image.as_str()),
            Self::Restart => spec.set_force_update(spec.force_update() + 1),
            Self::RollBack if service.previous_spec().is_object() => {
                spec = service.previous_spec().clone()
            }
            Self::RollBack => {}
        }
        spec
    }

    /// Why this change makes no sense for the service.
    pub fn obstacle(&self, service: &Service) -> Option<Obstacle> {
        let name = name(service);
        let spec = service.spec();
        match self {
            Self::Replicas(count) => unscalable(spec, *count),
            Self::Restart if spec.is_job_template() => Some(scheduled_job(name, "restarted")),
            Self::Restart => nothing_to_restart(service, name),
            Self::Stop | Self::Start => unstoppable(spec),
            Self::Image(_) | Self::RollBack => None,
        }
    }
}

/// What an operator must know before a [`ServiceChange`].
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangeCheck {
    /// Why the change must not be made.
    pub refusal: Option<Obstacle>,
    /// What the operator has to confirm.
    pub risks: Vec<String>,
    /// The code of each of these risks, in the same order.
    pub risk_codes: Vec<ProblemCode>,
    /// One more risk, with the code `writer_added`, unless the client sets the update order to `stop-first` while the change lasts.
    pub start_first_risk: Option<String>,
    /// For a scale: no node that accepts tasks meets the service's constraints, so a further replica could not start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_no_node: bool,
    /// Always empty. The released API has this list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
}

impl ChangeCheck {
    /// The risks apart from the update order.
    pub fn coded_risks(&self) -> Vec<Risk> {
        self.risk_codes
            .iter()
            .zip(&self.risks)
            .map(|(code, what)| Risk::new(code.clone(), what))
            .collect()
    }

    /// The risks that a request for the change must accept.
    pub fn all_risks(&self) -> Vec<Risk> {
        let order = self
            .start_first_risk
            .iter()
            .map(|what| Risk::new(ProblemCode::WriterAdded, what));
        self.coded_risks().into_iter().chain(order).collect()
    }
}

#[derive(Clone, Debug)]
pub struct ServicePlan {
    pub name: String,
    pub change: ServiceChange,
    pub storage: StoragePlan,
    refusal: Option<Obstacle>,
    has_no_node: bool,
    /// The specification as the change alone would make it.
    asked: Spec,
}

impl Reviewed for ServicePlan {
    fn problems(&self) -> &[StackProblem] {
        &self.storage.problems
    }
}

impl ServicePlan {
    pub fn new(service: &Service, change: &ServiceChange, facts: &StorageFacts) -> Self {
        let name = service.name().to_owned();
        let asked = change.applied_to(service);
        let mut wanted = BTreeMap::from([(name.clone(), asked.clone())]);
        let purpose = if *change == ServiceChange::RollBack {
            // Swarm restores the whole previous specification, in the order of its rollback policy.
            for spec in wanted.values_mut() {
                spec.set_update_order(asked.rollback_order());
            }
            storage::keep_additions(&mut wanted, Purpose::Rollback, facts);
            Purpose::Rollback
        } else {
            Purpose::Operation
        };
        let is_replaced = asked.differs_in_tasks(service.spec());
        let mut storage = storage::plan(
            &Change {
                stack: asked.stack().unwrap_or_default().to_owned(),
                purpose,
                services: wanted,
                written: [name.clone()].into(),
                replaced: BTreeSet::from_iter(is_replaced.then(|| name.clone())),
                ..Change::default()
            },
            facts,
        );
        let refusal = change.obstacle(service).or_else(|| {
            // A restart that can start no task has no use, so its risk cannot be accepted.
            let is_futile = |problem: &&StackProblem| {
                problem.fails
                    || problem.code == ProblemCode::DataStranded
                        && *change == ServiceChange::Restart
            };
            let what = &storage.problems.iter().find(is_futile)?.what;
            Some(Obstacle::new(format!("{name} was not changed"), what))
        });
        if let Some(Obstacle { problem, next }) = &refusal {
            let what = format!("{problem}. {next}");
            storage.problems = vec![StackProblem::failure(ProblemCode::ServiceRejected, what)];
        }
        let mut nodes = facts.swarm.nodes.iter();
        Self {
            has_no_node: matches!(change, ServiceChange::Replicas(1..))
                && !nodes.any(|node| facts.is_usable(node) && node.qualifies(&asked)),
            name,
            change: change.clone(),
            storage,
            refusal,
            asked,
        }
    }

    /// What the API shows of the plan.
    pub fn check(&self) -> ChangeCheck {
        let risks = self.problems().iter().filter(|problem| problem.is_risk);
        let (order, others): (Vec<_>, Vec<_>) =
            risks.partition(|risk| risk.subject.as_deref() == Some(START_FIRST));
        ChangeCheck {
            refusal: self.refusal.clone(),
            risks: others.iter().map(|risk| risk.what.clone()).collect(),
            risk_codes: others.iter().map(|risk| risk.code.clone()).collect(),
            start_first_risk: order.first().map(|risk| risk.what.clone()),
            has_no_node: self.has_no_node,
            warnings: Some(Vec::new()),
        }
    }

    /// The specification to write, with the plan's volumes and constraints. Others may have changed `service` since
    /// it was planned.
    pub fn applied_to(&self, service: &Service) -> Spec {
        let mut spec = self.change.applied_to(service);
        let planned = self.storage.services.get(&self.name).unwrap_or(&self.asked);
        if let Some(mounts) = planned
            .pointer(MOUNTS)
            .filter(|mounts| Some(*mounts) != self.asked.pointer(MOUNTS))
        {
            spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.clone();
        }
        let kept = spec
            .constraints()
            .filter(|text| planned.has_constraint(text) || !self.asked.has_constraint(text));
        let added = planned
            .constraints()
            .filter(|text| !self.asked.has_constraint(text) && !spec.has_constraint(text));
        let constraints: Vec<String> = kept.chain(added).map(str::to_owned).collect();
        if !spec
            .constraints()
            .eq(constraints.iter().map(String::as_str))
        {
            spec.set_constraints(constraints);
        }
        spec
    }
}

fn unscalable(spec: &Spec, replicas: u64) -> Option<Obstacle> {
    let name = spec.name();
    // Scaling to 0 repairs a job to which plain Docker has given replicas. It never pauses the schedule.
    let is_repair = replicas == 0 && spec.replicas() > Some(0);
    if spec.is_job_template() && !is_repair {
        Some(scheduled_job(name, "scaled"))
    } else if spec.is_global() {
        Some(Obstacle::new(
            format!("{name} cannot be scaled: a global service runs one task on every node"),
            "Change its `deploy.mode` or its placement constraints in the Compose file.",
        ))
    } else if Replicas::of_spec(spec).is_none() {
        Some(Obstacle::new(
            format!("{name} cannot be scaled: it is a job"),
            format!("To run it again, use `swarmer restart {name}`."),
        ))
    } else if is_finished(spec) && replicas > 0 {
        Some(Obstacle::new(
            format!(
                "{name} cannot be scaled: its command has finished, and would be repeated forever"
            ),
            format!("To run it once more, use `swarmer run {name}`."),
        ))
    } else {
        None
    }
}

/// Why a restart would start no task. `short` is the name by which the operator addresses the service.
pub fn nothing_to_restart(service: &Service, short: &str) -> Option<Obstacle> {
    let name = name(service);
    let spec = service.spec();
    if failure_code(spec).is_some() {
        let next =
            "Run it again with `swarmer up`. If it must keep running, give it `restart: always`.";
        return Some(Obstacle::new(format!("{name} has failed"), next));
    }
    if is_finished(spec) {
        let next = format!("Run it again with `swarmer run {short}`.");
        return Some(Obstacle::new(format!("{name} has finished"), next));
    }
    if spec.is_stopped() && !spec.is_job_template() {
        let next = format!("Start it with `swarmer start {short}`.");
        return Some(Obstacle::new(format!("{name} is stopped"), next));
    }
    (spec.replicas() == Some(0) && !spec.is_job_template()).then(|| {
        let next = format!("Start it with `swarmer scale {short}=1`.");
        Obstacle::new(format!("{name} has no replicas"), next)
    })
}

/// Any update of a Swarm job would run it again, and so would one of a run.
pub fn unstoppable(spec: &Spec) -> Option<Obstacle> {
    let name = spec.name();
    let is_job = Replicas::of_spec(spec).is_none() && !spec.is_global();
    (is_job || is_run(name)).then(|| {
        Obstacle::new(
            format!("{name} cannot be stopped: it runs once, and ends by itself"),
            format!("To abort it, run `swarmer job stop {name}`."),
        )
    })
}

fn scheduled_job(name: &str, act: &str) -> Obstacle {
    Obstacle::new(
        format!("{name} cannot be {act}: it is a scheduled job"),
        format!(
            "To run it now, use `swarmer job run {name}`. To pause its schedule, use `swarmer job pause {name}`."
        ),
    )
}

#[cfg(test)]
mod tests;
