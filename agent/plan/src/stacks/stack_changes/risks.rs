//! The risks among a plan's problems, and the ID that ties a confirmation to the plan (safety.md, K1 and K2).

use std::collections::BTreeSet;

use serde_json::json;

use super::{Act, StackPlan, StackProblem};
use crate::problem_code::Acceptance;
use crate::risks::Risk;
use crate::spec::checksum::checksum;
use crate::stacks::admission::Reviewed;

impl StackProblem {
    /// How a stack remembers that this problem was accepted, if it is of such a kind.
    pub fn remembered_as(&self) -> Option<u64> {
        let identity = json!([self.code, self.service, self.subject]);
        (self.code.acceptance() == Some(Acceptance::Remembered))
            .then(|| checksum(identity.to_string()))
    }
}

impl Reviewed for StackPlan {
    fn problems(&self) -> &[StackProblem] {
        &self.problems
    }
}

impl StackPlan {
    /// Marks the problems that are risks, and drops those whose acceptance is `remembered`. A deploy that brings no
    /// new files (`is_release`) repeats a project that has run before, so what describes the project is no risk.
    pub fn mark_risks(&mut self, is_release: bool, remembered: &BTreeSet<u64>) {
        let is_remembered = |problem: &StackProblem| {
            let key = problem.remembered_as();
            !problem.fails && key.is_some_and(|key| remembered.contains(&key))
        };
        self.problems.retain(|problem| !is_remembered(problem));
        for problem in self.problems.iter_mut().filter(|problem| !problem.fails) {
            problem.is_risk |= match problem.code.acceptance() {
                None => false,
                Some(Acceptance::Remembered) => is_release,
                Some(_) => true,
            };
        }
    }

    pub fn risks(&self) -> Vec<Risk> {
        Reviewed::risks(self)
    }

    pub fn warnings(&self) -> impl Iterator<Item = &StackProblem> {
        self.problems
            .iter()
            .filter(|problem| !problem.fails && !problem.is_risk)
    }

    /// Sets the plan's ID. It has no values, because a deployer could guess a secret from their checksum. It ignores
    /// placement, because pinning a volume and a failover change the constraints by themselves.
    pub fn identify(&mut self, newest_deploy: Option<u64>) {
        let services = self.services.iter().filter_map(|service| {
            let mut keys = service.keys();
            // A dry run pulls no image, so it may not know the volumes of a new one.
            let has_new_image = keys.iter().any(|key| key == "image");
            keys.retain(|key| {
                !(key.starts_with("deploy.placement") || has_new_image && key == "volumes")
            });
            let has_effect = match service.act {
                Act::Create | Act::Remove => true,
                Act::Update => !keys.is_empty(),
                Act::Keep | Act::Leave => false,
            };
            has_effect.then(|| json!([service.name, service.act, keys]))
        });
        let risks = self
            .problems
            .iter()
            .filter(|problem| problem.is_risk)
            .map(|risk| json!([risk.code, risk.service, risk.subject]));
        let effects = json!([newest_deploy, Vec::from_iter(services.chain(risks))]);
        self.id = Some(format!("{:016x}", checksum(effects.to_string())));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Change, ServiceChanges};
    use super::*;
    use crate::problem_code::ProblemCode;
    use crate::risks::Accepted;

    fn problem(code: ProblemCode, service: &str) -> StackProblem {
        StackProblem::warning(code, String::new()).of_service(service)
    }

    #[test]
    fn k1_which_problems_are_risks_depends_on_the_deploy_and_on_what_was_accepted() {
        let accepted =
            |service| BTreeSet::from_iter(problem(ProblemCode::PortOfSsh, service).remembered_as());
        let all = "data_missing,host_dropped,port_of_ssh";
        for (is_release, remembered, expected) in [
            (true, BTreeSet::new(), all),
            (true, accepted("git"), "data_missing,host_dropped"),
            (true, accepted("other"), all),
            (false, BTreeSet::new(), "data_missing,host_dropped"),
        ] {
            let codes = [
                ProblemCode::DataMissing,
                ProblemCode::HostDropped,
                ProblemCode::PortOfSsh,
                ProblemCode::JobRunning,
            ];
            let mut plan = StackPlan {
                problems: codes.map(|code| problem(code, "git")).into(),
                ..StackPlan::default()
            };
            plan.mark_risks(is_release, &remembered);
            assert_eq!(Accepted::of(&plan.risks()).to_string(), expected);
        }
        assert_eq!(
            problem(ProblemCode::HostDropped, "git").remembered_as(),
            None
        );
    }

    #[test]
    fn k2_a_plan_has_another_id_if_it_does_something_else() {
        let id = |newest: u64, keys: &[&str]| {
            let change = |key: &&str| Change {
                key: key.split('.').map(str::to_owned).collect(),
                from: None,
                to: None,
            };
            let service = ServiceChanges {
                name: "db".to_owned(),
                act: if keys.is_empty() {
                    Act::Keep
                } else {
                    Act::Update
                },
                changes: keys.iter().map(change).collect(),
                how: String::new(),
            };
            let mut plan = StackPlan {
                services: vec![service],
                ..StackPlan::default()
            };
            plan.identify(Some(newest));
            plan.id
        };
        let constraints = "deploy.placement.constraints";
        assert_ne!(id(1, &[]), id(2, &[]));
        assert_ne!(id(1, &[]), id(1, &["image"]));
        assert_ne!(id(1, &[]), id(1, &["deploy.replicas"]));
        assert_ne!(id(1, &["image"]), id(1, &["image", "environment.A"]));
        assert_eq!(id(1, &[]), id(1, &[constraints]));
        assert_eq!(id(1, &["image"]), id(1, &["image", constraints]));
    }
}
