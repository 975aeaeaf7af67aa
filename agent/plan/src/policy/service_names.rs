//! Keeps a deployer's images from choosing their names and routes in the catalog.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::problem_code::ProblemCode;
use crate::services::registrator::{container_metadata, given_names, given_routes, is_route_tag};
use crate::spec::labels::{ALLOWED_NAMES, ALLOWED_ROUTES};
use crate::spec::stack::Stack;
use crate::spec::views::find_service;
use crate::spec::{Service, Spec};
use crate::stacks::stack_changes::{StackPlan, StackProblem};

/// An image can set `SERVICE_NAME` too, which the policy does not see. The containers that a deployer starts
/// therefore get a label with the names in their specification, and the registrator accepts no others.
///
/// Plans do not compare that label, so it only changes when the tasks are replaced anyway.
pub fn limit_service_names(
    stack: &mut Stack,
    plan: &StackPlan,
    present: &[Service],
    is_deployer: bool,
) {
    for planned in &plan.services {
        let Some(spec) = stack.services.get_mut(&planned.name) else {
            continue;
        };
        let present = find_service(present, &planned.name);
        let kept = present.filter(|_| !planned.replaces_tasks());
        let names = match kept {
            Some(service) => service.spec().container().labels()[ALLOWED_NAMES].clone(),
            None if is_deployer => {
                let names = given_names(container_metadata(spec)).map(|(_, name)| name);
                // The parts of a name with a comma have not been checked.
                json!(Vec::from_iter(names.filter(|name| !name.contains(','))).join(","))
            }
            None => continue,
        };
        set_label(spec, ALLOWED_NAMES, names);
    }
}

/// Does for route tags what [`limit_service_names`] does for names. A service keeps the tags that it has in the
/// `catalog` already, which lists each instance's ID and tags.
pub fn limit_route_tags(
    stack: &mut Stack,
    plan: &mut StackPlan,
    present: &[Service],
    catalog: &[(&str, &[String])],
    is_deployer: bool,
) {
    for planned in &plan.services {
        let name = &planned.name;
        let Some(spec) = stack.services.get_mut(name) else {
            continue;
        };
        let present = find_service(present, name);
        let labels = present.map_or(&Value::Null, |service| service.spec().container().labels());
        if present.is_some() && !planned.replaces_tasks() {
            set_label(spec, ALLOWED_ROUTES, labels[ALLOWED_ROUTES].clone());
            continue;
        }
        if !is_deployer {
            // An operator's rollback or change of variables repeats a deployer's image, which stays limited.
            let stored = spec.container().find_label(ALLOWED_ROUTES);
            if let Some(stored) = stored {
                allow_routes(spec, serde_json::from_str(stored).unwrap_or_default());
            }
            continue;
        }
        let earlier = serde_json::from_str::<BTreeSet<String>>(
            labels[ALLOWED_ROUTES].as_str().unwrap_or_default(),
        );
        let is_unchecked = earlier.is_err() && labels[ALLOWED_NAMES].is_string();
        let mut tags = earlier.unwrap_or_default();
        tags.extend(registered_routes(catalog, name));
        if is_unchecked && !tags.is_empty() {
            let what = format!(
                "{name} keeps its tags for Traefik or Fabio, but only an operator may add or change such tags"
            );
            plan.problems
                .push(StackProblem::warning(ProblemCode::RouteTagsKept, what));
        }
        allow_routes(spec, tags);
    }
}

/// Allows these tags, and those in the specification.
fn allow_routes(spec: &mut Spec, mut tags: BTreeSet<String>) {
    tags.extend(given_routes(container_metadata(spec)));
    set_label(spec, ALLOWED_ROUTES, json!(json!(tags).to_string()));
}

/// The registrator's IDs are `NODE:SERVICE:PORT`, or `NODE:SERVICE.SLOT.TASK:PORT`.
fn registered_routes(catalog: &[(&str, &[String])], service: &str) -> BTreeSet<String> {
    let own = catalog.iter().filter(|(id, _)| {
        let source = id.split(':').nth(1).unwrap_or_default();
        source == service || source.rsplitn(3, '.').nth(2) == Some(service)
    });
    let tags = own.flat_map(|(_, tags)| *tags);
    tags.filter(|tag| is_route_tag(tag)).cloned().collect()
}

/// Sets a label of the service's containers. `null` removes it.
fn set_label(spec: &mut Spec, key: &str, value: Value) {
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    if value.is_null() {
        if let Some(Value::Object(labels)) = container.get_mut("Labels") {
            labels.remove(key);
        }
    } else if matches!(container["Labels"], Value::Object(_) | Value::Null) {
        container["Labels"][key] = value;
    }
}
