//! Decides whether a service can be scaled, restarted, updated or rolled back without endangering its data.
//!
//! A server runs this check before each such change. The CLI and the web UI show the result before they ask for it.

use serde::{Deserialize, Serialize};

use super::Obstacle;
use super::selection::name;
use super::start_check::{self, StartRisk};
use super::task::{Task, written_data};
use crate::deploys::finished::{failure_code, is_finished};
use crate::problem_code::ProblemCode;
use crate::risks::Risk;
use crate::spec::one_off::{is_run, is_run_of};
use crate::spec::pins::ServiceVolumes;
use crate::spec::replicas::Replicas;
use crate::spec::{Node, Service, Spec};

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
    /// The specification with which this change starts a service that has no tasks, apart from its replica count.
    pub fn started_spec<'s>(&self, service: &'s Service) -> Option<&'s Spec> {
        let spec = service.spec();
        let previous = service.previous_spec();
        match self {
            Self::Start => Some(spec),
            Self::Replicas(1..) => start_check::is_idle(spec).then_some(spec),
            Self::RollBack => start_check::starts(spec, previous).then_some(previous),
            _ => None,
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
    pub fn add(&mut self, risks: impl IntoIterator<Item = Risk>) {
        for risk in risks {
            self.risks.push(risk.what);
            self.risk_codes.push(risk.code);
        }
    }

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

/// A service and its surroundings.
pub struct ServiceState<'a> {
    /// As Docker lists it.
    pub service: &'a Service,
    pub tasks: &'a [Task],
    /// The tasks of the service's `swarmer run` commands.
    pub run_tasks: &'a [Task],
    pub nodes: &'a [Node],
    /// Takes a node's ID in the Swarm.
    pub is_reachable: &'a dyn Fn(&str) -> bool,
}

impl ServiceState<'_> {
    /// `writers` has the running services that write to the data of [`ServiceChange::started_spec`].
    pub fn check(&self, change: &ServiceChange, mut writers: Vec<Spec>) -> ChangeCheck {
        let spec = self.service.spec();
        let checked = match change {
            ServiceChange::Replicas(count) => self.scale(*count),
            ServiceChange::Restart => self.restart(),
            ServiceChange::Image(_) => Ok(self.replace_tasks(spec, "UpdateConfig")),
            ServiceChange::RollBack => Ok(self.roll_back()),
            ServiceChange::Stop => self.stop(),
            ServiceChange::Start => Ok(ChangeCheck::default()),
        };
        let mut check = checked.unwrap_or_else(|obstacle| ChangeCheck {
            refusal: Some(obstacle),
            ..ChangeCheck::default()
        });
        if let Some(wanted) = change.started_spec(self.service) {
            if *change != ServiceChange::Start {
                // `second_writer` has reported the runs.
                writers.retain(|other| !is_run_of(other.name(), name(self.service)));
            }
            let risks = start_check::risks(spec, wanted, &writers).into_iter();
            check.add(risks.map(StartRisk::into_risk));
        }
        check
    }

    fn scale(&self, replicas: u64) -> Result<ChangeCheck, Obstacle> {
        let name = name(self.service);
        let spec = self.service.spec();
        // Scaling to 0 repairs a job to which plain Docker has given replicas. It never pauses the schedule.
        let is_repair = replicas == 0 && spec.replicas() > Some(0);
        if spec.is_job_template() && !is_repair {
            return Err(scheduled_job(name, "scaled"));
        }
        if Replicas::of_spec(spec).is_none() {
            return Err(match spec.mode().get("Global") {
                Some(_) => Obstacle::new(
                    format!(
                        "{name} cannot be scaled: a global service runs one task on every node"
                    ),
                    "Change its `deploy.mode` or its placement constraints in the Compose file.",
                ),
                None => Obstacle::new(
                    format!("{name} cannot be scaled: it is a job"),
                    format!("To run it again, use `swarmer restart {name}`."),
                ),
            });
        }
        if is_finished(spec) && replicas > 0 {
            return Err(Obstacle::new(
                format!(
                    "{name} cannot be scaled: its command has finished, and would be repeated forever"
                ),
                format!("To run it once more, use `swarmer run {name}`."),
            ));
        }
        let fits = |node: &Node| self.is_usable(node) && node.qualifies(spec);
        let mut check = ChangeCheck {
            has_no_node: replicas > 0 && !self.nodes.iter().any(fits),
            ..ChangeCheck::default()
        };
        check.add(self.second_writer(spec, replicas));
        Ok(check)
    }

    fn restart(&self) -> Result<ChangeCheck, Obstacle> {
        let name = name(self.service);
        let spec = self.service.spec();
        if spec.is_job_template() {
            return Err(scheduled_job(name, "restarted"));
        }
        if let Some(obstacle) = nothing_to_restart(self.service, name) {
            return Err(obstacle);
        }
        if let Some(problem) = self.stranded_data() {
            return Err(Obstacle::new(
                format!("{name} was not restarted: it {problem}"),
                format!("Run `swarmer ps {name}` and `swarmer status` to see that node."),
            ));
        }
        Ok(self.replace_tasks(spec, "UpdateConfig"))
    }

    /// A stop has the risks of a restart, because the next start creates new tasks.
    fn stop(&self) -> Result<ChangeCheck, Obstacle> {
        let spec = self.service.spec();
        match unstoppable(spec) {
            Some(obstacle) => Err(obstacle),
            None => Ok(ChangeCheck {
                start_first_risk: None,
                ..self.replace_tasks(spec, "UpdateConfig")
            }),
        }
    }

    /// Swarm restores the whole previous specification, with its replica count and its rollback policy.
    fn roll_back(&self) -> ChangeCheck {
        let spec = self.service.spec();
        let previous = self.service.previous_spec();
        let mut check = if spec.template() == previous.template() {
            ChangeCheck::default()
        } else {
            self.replace_tasks(previous, "RollbackConfig")
        };
        let replicas = Replicas::of_spec(previous).map_or(0, |replicas| replicas.asked);
        check.add(self.second_writer(previous, replicas));
        check
    }

    /// The risk of running `spec` with this many replicas.
    fn second_writer(&self, spec: &Spec, replicas: u64) -> Option<Risk> {
        let name = name(self.service);
        let present = Replicas::of_service(self.service)?.asked;
        let mut data = written_data(spec);
        let has_run = self.run_tasks.iter().any(Task::is_running);
        if has_run && present == 0 && replicas > 0 && !data.is_empty() {
            let data = data.join(", ");
            let what = format!("A `swarmer run` of {name} is still using {data}.");
            return Some(Risk::new(ProblemCode::WriterAdded, what));
        }
        // A template such as `{{.Task.Slot}}` gives each replica its own volume.
        data.retain(|source| !(source.contains("{{") && source.contains(".Task.")));
        if data.is_empty() || replicas < 2 || present >= 2 {
            return None;
        }
        let mut risk = format!(
            "{replicas} replicas of {name} would write to {} at the same time. That corrupts most databases.",
            data.join(", ")
        );
        let volumes = ServiceVolumes::of(name, spec);
        if volumes.pins.is_empty() && !volumes.writes.is_empty() {
            risk.push_str(" A replica on another node would get separate, empty data.");
        }
        Some(Risk::new(ProblemCode::WriterAdded, risk))
    }

    /// The risks of replacing the service's tasks with tasks of `spec`. `policy` is the field with the update order.
    fn replace_tasks(&self, spec: &Spec, policy: &str) -> ChangeCheck {
        let name = name(self.service);
        let data = written_data(spec);
        let volumes = ServiceVolumes::of(name, spec);
        if data.is_empty() || volumes.replicas == Some(0) {
            return ChangeCheck::default();
        }
        let may_move = volumes.replicas == Some(1)
            && self.usable_nodes().count() > 1
            && volumes.pins.is_empty()
            && !names_node(&volumes);
        let unpinned = volumes.writes.first().filter(|_| may_move).map(|volume| {
            format!("The volume {volume} is not pinned, so {name} may start on another node without its data. `swarmer volume pin {volume}` prevents that.")
        });
        let stranded = self
            .stranded_data()
            .map(|problem| Risk::new(ProblemCode::DataStranded, format!("{name} {problem}.")));
        let mut check = ChangeCheck::default();
        check.add(stranded);
        check.add(unpinned.map(|what| Risk::new(ProblemCode::DataNotPinned, what)));
        check.start_first_risk = (spec[policy]["Order"] == "start-first").then(|| {
            format!(
                "{name} has the update order start-first, so its old and its new container would write to {} at the same time. That corrupts most databases.",
                data.join(", ")
            )
        });
        check
    }

    fn is_usable(&self, node: &Node) -> bool {
        node.is_active() && (self.is_reachable)(node.id())
    }

    /// The IDs of the nodes that accept new tasks.
    fn usable_nodes(&self) -> impl Iterator<Item = &str> {
        self.nodes
            .iter()
            .filter(|node| self.is_usable(node))
            .map(Node::id)
    }

    /// Describes data that a new task could not reach. The text lacks its subject, the service.
    fn stranded_data(&self) -> Option<String> {
        let data = written_data(self.service.spec());
        let mut running = self
            .tasks
            .iter()
            .filter(|task| task.is_running() && task.is_wanted);
        let is_stranded = running.any(|task| self.usable_nodes().all(|id| id != task.node));
        (is_stranded && !data.is_empty()).then(|| {
            format!(
                "writes to {} on a node that is unreachable or accepts no new tasks",
                data.join(", ")
            )
        })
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

/// Whether a constraint keeps the service on one node.
pub(super) fn names_node(service: &ServiceVolumes) -> bool {
    let mut equal = service
        .constraints
        .iter()
        .filter_map(|constraint| constraint.split_once("=="));
    equal.any(|(key, _)| matches!(key.trim(), "node.hostname" | "node.id"))
}

#[cfg(test)]
mod tests;
