//! Applies a change of variables to a deployed stack, and finds the values that the stack does not have.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmer_core::model::list;
use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::credentials::is_evident_credential;
use swarmer_plan::spec::environment::{EnvironmentTemplate, Variables};
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::json::labels;
use swarmer_plan::spec::mask::SHORTEST_SECRET;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::StackProblem;

use super::environment::{entries, render, render_each};
use super::interpolation::fill;
use super::selection::NAME;

pub struct Change<'c> {
    pub stored: &'c Variables,
    /// The variables that the change has set or removed. Their overrides end.
    pub names: &'c BTreeSet<String>,
    /// The variables that the shell has overridden in the stack's deploy.
    pub overridden: &'c BTreeSet<String>,
    /// The services that must get no value from the stack's `other_variables`, because a deployer has sent those.
    pub protected: &'c BTreeSet<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The services whose environment has changed.
    pub changed: BTreeSet<String>,
    /// The variables that keep their deployed values, because the project also uses them outside the environments.
    /// A client must not get a new password while the command of its server has the old one.
    pub held_variables: BTreeSet<String>,
    /// The protected services that keep an outdated environment.
    pub held_services: BTreeSet<String>,
}

impl Change<'_> {
    /// Fills in all values that a server can apply without the project's files.
    pub fn apply(&self, stack: &mut Stack) -> Result<Applied, String> {
        let mut held_variables = outdated(stack, self.stored);
        let ended = self.names.intersection(self.overridden);
        held_variables.extend(
            ended
                .filter(|name| stack.other_variables.contains_key(*name))
                .cloned(),
        );
        let before = stack.clone();
        end_overrides(stack, &(self.names - &held_variables));
        let wanted = rendered_in_full(stack, self.stored)?;

        // After `swarmer up SERVICE`, the services may have been deployed with different values.
        let values_of = |service: &str| {
            let own = before
                .variables_by_service
                .get(service)
                .into_iter()
                .flatten();
            let mut values = self.stored.clone();
            for (name, deployed) in before.other_variables.iter().chain(own) {
                values.remove(name);
                values.extend(deployed.clone().map(|value| (name.clone(), value)));
            }
            values
        };
        let mut changed = render_each(stack, values_of)?;
        let mut held_services = BTreeSet::new();
        for (name, template) in &before.environments {
            let is_protected = template.is_frozen || self.protected.contains(name);
            if is_protected
                && stack.services.get(name) != wanted.services.get(name)
                && let Some(spec) = before.services.get(name)
            {
                stack.services.insert(name.clone(), spec.clone());
                stack.environments.insert(name.clone(), template.clone());
                changed.remove(name);
                held_services.insert(name.clone());
            }
        }
        Ok(Applied {
            changed,
            held_variables,
            held_services,
        })
    }
}

/// Lets the stored values of these variables replace those from the shell.
pub fn end_overrides(stack: &mut Stack, names: &BTreeSet<String>) {
    for template in stack.environments.values_mut() {
        template
            .overrides
            .retain(|name, _| name == NAME || !names.contains(name));
    }
}

/// The variables that have changed, and that only `swarmer up` can apply everywhere.
pub fn outdated(stack: &Stack, stored: &Variables) -> BTreeSet<String> {
    let services = stack.services.keys();
    let of_services = services.filter_map(|service| stack.variables_by_service.get(service));
    let others = stack.other_variables.iter().chain(of_services.flatten());
    let changed = others.filter(|(name, value)| stored.get(*name) != value.as_ref());
    changed.map(|(name, _)| name.clone()).collect()
}

/// One problem for each [`outdated`] variable of a rollback's target, whose environments have the stored values.
/// It is a risk if the `newest` deploy has replaced the value, unless that value only selects an image.
pub fn rollback_problems(stack: &Stack, newest: &Stack, stored: &Variables) -> Vec<StackProblem> {
    let problem = |name: String| {
        let in_environment = users_of(stack, &[name.clone()].into(), stored);
        let affected = stack.services.iter().filter(|(service, spec)| {
            let values = stack.variables_by_service.get(*service);
            let earlier = values.and_then(|values| values.get(&name));
            let earlier = earlier.filter(|earlier| earlier.as_ref() != stored.get(&name));
            // The recorded values include those that a service has only in its environment.
            earlier.is_some_and(|earlier| {
                !in_environment.contains(*service)
                    || earlier
                        .as_ref()
                        .is_none_or(|value| has_outside_environment(spec, value))
            })
        });
        let affected = Vec::from_iter(affected.map(|(service, _)| service.as_str()));
        let is_reverted = |service: Option<&str>| {
            let spec = service.and_then(|service| stack.services.get(service));
            let tag = spec.and_then(|spec| ImageRef(spec.image()).tag());
            deployed_value(stack, service, &name).is_some_and(|earlier| {
                deployed_value(newest, service, &name) != Some(earlier)
                    && !tag.is_some_and(|tag| !earlier.is_empty() && tag.contains(earlier))
            })
        };
        let is_risk = affected.iter().any(|service| is_reverted(Some(service)))
            || affected.is_empty() && is_reverted(None);
        let services = if affected.is_empty() {
            "the stack".to_owned()
        } else {
            list(&affected)
        };
        let what = format!(
            "this rollback gives {services} an earlier value of {name}, not the stored one: the project uses \
             that variable outside `environment`, where only `swarmer up` applies the stored value"
        );
        let code = if is_risk {
            ProblemCode::ValueReverted
        } else {
            ProblemCode::StackNote
        };
        StackProblem {
            subject: Some(name),
            ..StackProblem::warning(code, what)
        }
    };
    outdated(stack, stored).into_iter().map(problem).collect()
}

/// One risk for each credential that the `newest` deploy has replaced, and that a rollback to `stack` would bring back.
/// [`rollback_problems`] has those among the `stored` variables.
pub fn reverted_credentials(
    stack: &Stack,
    newest: &Stack,
    stored: &Variables,
) -> Vec<StackProblem> {
    let mut reverted = BTreeSet::new();
    for (service, spec) in &stack.services {
        let present = newest.services.get(service).map_or_default(named_values);
        for (key, earlier) in named_values(spec) {
            let is_replaced = present.get(key).is_some_and(|value| *value != earlier);
            let template = stack.environments.get(service);
            let follows_stored = template.is_some_and(|template| is_stored(template, key, stored));
            if is_replaced && !follows_stored && is_credential(key, earlier) {
                reverted.insert(key);
            }
        }
    }
    for (name, earlier) in &stack.other_variables {
        let present = deployed_value(newest, None, name);
        if let (Some(earlier), Some(present)) = (earlier, present)
            && earlier != present
            && !stored.contains_key(name)
            && is_credential(name, earlier)
        {
            reverted.insert(name);
        }
    }
    let risk = |name: &str| {
        let what = format!(
            "this rollback brings back an earlier value of {name}, which looks like a credential that was replaced: \
             to keep the present value, deploy the earlier version with it instead"
        );
        StackProblem {
            subject: Some(name.to_owned()),
            ..StackProblem::warning(ProblemCode::ValueReverted, what)
        }
    };
    reverted.into_iter().map(risk).collect()
}

/// A setting such as `TOKEN_TTL=3600` only has the name of a credential.
fn is_credential(name: &str, value: &str) -> bool {
    value.len() >= SHORTEST_SECRET
        && value.parse::<u32>().is_err()
        && is_evident_credential(name, value)
}

/// A service's environment and labels, without the empty values.
fn named_values(spec: &Spec) -> BTreeMap<&str, &str> {
    let variables = spec.container().env();
    let values = variables.filter_map(|entry| entry.split_once('='));
    let values = values.chain(labels(spec));
    values.filter(|(_, value)| !value.is_empty()).collect()
}

/// Whether only stored variables make up the value of `key`, which then keeps their present values in a rollback.
fn is_stored(template: &EnvironmentTemplate, key: &str, stored: &Variables) -> bool {
    let names = sources(template, key, stored);
    let is_stored = |name| stored.contains_key(name) && !template.overrides.contains_key(name);
    !names.is_empty() && names.iter().all(is_stored)
}

/// The value from which a service was made, or else the stack.
fn deployed_value<'s>(stack: &'s Stack, service: Option<&str>, name: &str) -> Option<&'s str> {
    let own = service.and_then(|service| stack.variables_by_service.get(service)?.get(name));
    own.or_else(|| stack.other_variables.get(name))?.as_deref()
}

fn has_outside_environment(json: &Value, part: &str) -> bool {
    match json {
        Value::Array(items) => items.iter().any(|item| has_outside_environment(item, part)),
        Value::Object(fields) => fields
            .iter()
            .any(|(key, field)| key != "Env" && has_outside_environment(field, part)),
        Value::String(text) => text.contains(part),
        other => other.to_string().contains(part),
    }
}

/// The stack with the stored values, also in its frozen templates. It is only for comparisons.
fn rendered_in_full(stack: &Stack, stored: &Variables) -> Result<Stack, String> {
    let mut wanted = stack.clone();
    for template in wanted.environments.values_mut() {
        template.is_frozen = false;
    }
    render(&mut wanted, stored)?;
    Ok(wanted)
}

/// The variables from which the value of `key` is made.
fn sources(template: &EnvironmentTemplate, key: &str, stored: &Variables) -> BTreeSet<String> {
    let Some(Some(text)) = template.values.get(key) else {
        return [key.to_owned()].into();
    };
    let names = RefCell::new(BTreeSet::new());
    // The names that were read before an error still count.
    let _ = fill(text, &|name| {
        names.borrow_mut().insert(name.to_owned());
        stored.get(name).cloned()
    });
    names.into_inner()
}

/// The services whose environment may contain one of these variables.
pub fn users_of(stack: &Stack, names: &BTreeSet<String>, stored: &Variables) -> BTreeSet<String> {
    let users = stack.environments.iter().filter(|(_, template)| {
        let mut keys = template.values.keys();
        template.takes_all && !names.is_empty()
            || keys.any(|key| !sources(template, key, stored).is_disjoint(names))
    });
    users.map(|(service, _)| service.clone()).collect()
}

/// The keys in which the environments of two specifications differ.
pub fn differing_keys(one: &Spec, other: &Spec) -> BTreeSet<String> {
    let one: BTreeSet<_> = entries(one).collect();
    let other: BTreeSet<_> = entries(other).collect();
    let differing = one.symmetric_difference(&other);
    differing.map(|(key, _)| (*key).to_owned()).collect()
}

/// The variables of which a deployed stack has other values than the `stored` ones.
pub fn undeployed(stack: &Stack, stored: &Variables) -> BTreeSet<String> {
    let mut names = outdated(stack, stored);
    let mut wanted = stack.clone();
    end_overrides(&mut wanted, &stored.keys().cloned().collect());
    let Ok(wanted) = rendered_in_full(&wanted, stored) else {
        return names;
    };
    for (service, template) in &stack.environments {
        let Some((spec, wanted)) = stack
            .services
            .get(service)
            .zip(wanted.services.get(service))
        else {
            continue;
        };
        let deployed: BTreeMap<&str, Option<&str>> = entries(spec).collect();
        for key in differing_keys(spec, wanted) {
            let value = deployed
                .get(key.as_str())
                .copied()
                .flatten()
                .unwrap_or_default();
            // Of several variables in one value, those that the deployed value lacks have changed.
            let all = sources(template, &key, stored);
            let mut lacking = all.clone();
            lacking.retain(|name| stored.get(name).is_some_and(|own| !value.contains(own)));
            names.extend(if lacking.is_empty() { all } else { lacking });
        }
    }
    names.remove(NAME);
    names
}
