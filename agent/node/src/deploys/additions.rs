//! What the server adds to a stack's services: the limit on reading keys, and the site's CA certificates.

use swarmer_plan::access::containers::hide_keys;
use swarmer_plan::access::previews::PREVIEWS;
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::labels::{API_LABEL, SITE_CA_LABEL};
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::observation::Observation;
use swarmer_plan::stacks::stack_changes::StackProblem;
use swarmer_runtime::site::of_this_host;

use super::Deploys;
use crate::docker::StackOptions;

impl Deploys {
    pub(super) fn add_access(
        &self,
        stack: &mut Stack,
        options: &StackOptions,
        present: &Observation,
    ) -> Vec<StackProblem> {
        let is_preview = PREVIEWS.named(&stack.name).index(&self.store.state()) != 0;
        let is_from_token = options.by_deployer || is_preview;
        let losing = hide_keys(
            stack,
            &present.services,
            is_from_token,
            &options.context.protected,
        );
        let has_keys = !self.store.state().kv().is_empty();
        let notice = (has_keys && !losing.is_empty()).then(|| {
            let what = format!(
                "After this deploy, the containers of {} can no longer read keys on port 8500. To allow that, an operator must deploy the service with the label `{API_LABEL}: read`.",
                losing.join(", ")
            );
            StackProblem::warning(ProblemCode::KeysHidden, what)
        });
        notice.into_iter().chain(add_site_ca(stack)).collect()
    }
}

fn add_site_ca(stack: &mut Stack) -> Option<StackProblem> {
    let mut is_used = false;
    for (name, spec) in &mut stack.services {
        match spec.add_site_ca() {
            Ok(has_label) => is_used |= has_label,
            Err(why) => {
                let what = format!("{name}: {why}");
                return Some(StackProblem::failure(ProblemCode::SiteCaUnavailable, what));
            }
        }
    }
    let is_empty = is_used && of_this_host().is_ok_and(|site| site.ca_certificates.is_empty());
    is_empty.then(|| {
        let what = format!("{SITE_CA_LABEL} adds no certificate, because the site settings have no `ca_certificates`.");
        StackProblem::warning(ProblemCode::SiteCaEmpty, what)
    })
}
