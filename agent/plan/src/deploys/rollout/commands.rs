//! The one-off commands of a deploy: see [`finished`].

use super::{Goal, Observation, Readiness, Rollout, Stage, finished};
use crate::spec::Service;

pub(super) const COMMAND_FAILED: &str = "has failed, and is not restarted";

impl Goal {
    /// A command that has failed has no replicas left, which must not count as success.
    pub(super) fn judge_command(&self, name: &str, service: &Service, readiness: &mut Readiness) {
        if let Some(code) = finished::failure_code(service.spec())
            && !self.off.contains(name)
        {
            let cause = format!(
                "it exited with code {code}. If it must be restarted, give it `restart: always` or `restart: on-failure`"
            );
            readiness.stage = Stage::Pending;
            readiness.failure = Some(COMMAND_FAILED);
            readiness.cause = Some((String::new(), cause));
        }
    }
}

impl Rollout {
    /// A service that must be scaled to 0. Swarm does not remove a task that changes at the same moment, and would
    /// keep restarting it, so the update is repeated until no task is wanted.
    pub(super) fn newly_finished<'o>(&self, observation: &'o Observation) -> Option<&'o Service> {
        let candidates = self.goal.may_finish.iter();
        let written = candidates.filter(|name| self.applied.contains_key(*name));
        let mut services = written.filter_map(|name| observation.service(name));
        services.find(|service| {
            let mut tasks = observation.tasks_of(service);
            if finished::is_finished(service.spec()) {
                return finished::has_stray_task(observation, service);
            }
            service.spec().replicas() == Some(1)
                && tasks.any(|task| {
                    let is_own = !self.goal.earlier_tasks.contains(task.id());
                    finished::ends_command(&task) && is_own && task.is_current(service)
                })
        })
    }
}
