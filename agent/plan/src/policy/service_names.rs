//! Keeps a deployer's images from choosing their names in the catalog.

use serde_json::{Value, json};

use super::resources;
use crate::services::registrator::given_names;
use crate::spec::json::container_spec;
use crate::spec::labels::ALLOWED_NAMES;
use crate::spec::stack::Stack;
use crate::stacks::stack_changes::StackPlan;

/// An image can set `SERVICE_NAME` too, which the policy does not see. The containers that a deployer starts
/// therefore get a label with the names in their specification, and the registrator accepts no others.
///
/// Plans do not compare that label, so it only changes when the tasks are replaced anyway.
pub fn limit_service_names(
    stack: &mut Stack,
    plan: &StackPlan,
    present: &[Value],
    is_deployer: bool,
) {
    for planned in &plan.services {
        let Some(spec) = stack.services.get_mut(&planned.name) else {
            continue;
        };
        let present = present
            .iter()
            .find(|one| one["Spec"]["Name"] == *planned.name);
        let kept = present.filter(|_| !planned.replaces_tasks());
        let names = match kept {
            Some(service) => container_spec(&service["Spec"])["Labels"][ALLOWED_NAMES].clone(),
            None if is_deployer => {
                let names = given_names(resources::container_metadata(spec)).map(|(_, name)| name);
                // The parts of a name with a comma have not been checked.
                json!(Vec::from_iter(names.filter(|name| !name.contains(','))).join(","))
            }
            None => continue,
        };
        let labels = &mut spec["TaskTemplate"]["ContainerSpec"]["Labels"];
        match labels {
            Value::Object(labels) if names.is_null() => drop(labels.remove(ALLOWED_NAMES)),
            Value::Object(_) | Value::Null if !names.is_null() => labels[ALLOWED_NAMES] = names,
            _ => {}
        }
    }
}
