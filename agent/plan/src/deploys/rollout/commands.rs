//! The one-off commands of a deploy: see [`finished`].

use super::{Goal, Observation, Readiness, Stage, finished};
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

    /// A warning for each command that has completed during the deploy, because its exit may be a server's mistake.
    pub(super) fn completions(&self, observation: &Observation) -> Vec<String> {
        let names = self.services().filter(|name| !self.off.contains(*name));
        let services = names.filter_map(|name| observation.service(name));
        let completed = services.filter(|service| {
            let spec = service.spec();
            finished::is_finished(spec) && finished::failure_code(spec).is_none()
        });
        let warning = |service: &Service| {
            format!(
                "{} has exited with code 0, so it counts as finished and is not restarted. If it must keep running, give it `restart: always`",
                service.name()
            )
        };
        completed.map(warning).collect()
    }
}
