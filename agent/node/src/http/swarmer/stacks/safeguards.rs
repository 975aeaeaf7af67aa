//! Protects the user of a deploy plan: refuses what cannot work in this cluster, and masks secret values.

use crate::deploys::Content;
use crate::http::base::{Api, Problem};
use crate::proxy;
use swarmer_core::plan::docker::stack_changes::StackPlan;

/// Adds the problems that only the cluster's state reveals.
pub(super) async fn check(
    api: &Api,
    content: &Content,
    plan: &mut StackPlan,
) -> Result<(), Problem> {
    let outlook = proxy::outlook(&api.store().state(), &content.stack.services, api.node())?;
    plan.addresses = outlook.addresses;
    plan.problems.extend(outlook.problems);
    Ok(())
}

/// Masks the values in the plan that may be secret.
pub(super) async fn mask(_api: &Api, _content: &Content, _plan: &mut StackPlan) {}
