//! The variables that the cluster stores for a stack, in place of its project's `.env` (safety.md, D6).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmer_core::config::distance;
use swarmer_core::state::{Record, RecordError, State};

use super::DEPLOYS;
use super::project::PROJECTS;
use super::variable_history::ChangeOrigin;
use crate::access::previews::{PREVIEWS, REMOVED_PREVIEWS, claimed_by, matches};
use crate::spec::environment::Variables;

/// By stack or pattern. A record is deleted with its last variable.
pub const VARIABLES: Record<SealedVariables> = Record::new("variables/");
/// For all names and values of a stack. Linux starts no program with a longer variable.
const MAX_BYTES: usize = 128_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedVariables {
    /// The names and values, encrypted like a stack's definition, in base64.
    pub sealed: String,
    /// The change that has written this record. Records that 0.5.0 stored lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<ChangeOrigin>,
}

/// The variables that apply to a stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredVariables {
    /// It changes with the variables, and is 0 if there are none.
    pub revision: u64,
    pub names: BTreeSet<String>,
    /// The names whose values come from `pattern`.
    pub inherited: BTreeSet<String>,
    pub pattern: Option<String>,
    #[serde(skip_serializing_if = "Variables::is_empty")]
    pub values: Variables,
    /// The variables of which the running stack has another value. Only the query `undeployed` fills this in.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub undeployed: BTreeSet<String>,
}

/// The body of `PUT /v1/swarmer/variables/NAME`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct VariableChange {
    pub set: Variables,
    pub remove: BTreeSet<String>,
    /// `set` has a whole env file.
    pub is_import: bool,
}

pub fn is_variable_name(name: &str) -> bool {
    !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_alphanumeric() || "_.-[]".contains(c))
}

/// What the verdict of a deploy records if the deploy applies a change of variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VariableDeploy {
    /// The variables whose overrides from the shell end with this deploy.
    pub names: BTreeSet<String>,
    /// The revisions that are undone if the deploy fails.
    pub undone_on_failure: BTreeSet<u64>,
}

impl VariableChange {
    pub fn names(&self) -> BTreeSet<String> {
        self.set.keys().chain(&self.remove).cloned().collect()
    }

    /// No error quotes an invalid name, which may be a misplaced value.
    pub fn apply(&self, mut variables: Variables) -> Result<Variables, String> {
        if !self.set.keys().all(|name| is_variable_name(name)) {
            return Err(
                "a variable's name may contain only letters, digits and the characters _.-[]"
                    .to_owned(),
            );
        }
        if let Some((name, _)) = self.set.iter().find(|(_, value)| value.contains('\0')) {
            return Err(format!(
                "the value of {name} contains a NUL character: encode binary data with base64"
            ));
        }
        variables.retain(|name, _| !self.remove.contains(name));
        variables.extend(self.set.clone());
        if variables
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum::<usize>()
            > MAX_BYTES
        {
            Err(
                "a stack's variables are limited to 128 kB: use a secret for a large file"
                    .to_owned(),
            )
        } else {
            Ok(variables)
        }
    }
}

/// Whether the cluster has no record of a stack with this name.
pub fn is_new_stack(state: &State, stack: &str) -> bool {
    [
        DEPLOYS.named(stack).index(state),
        PROJECTS.named(stack).index(state),
        VARIABLES.named(stack).index(state),
        PREVIEWS.named(stack).index(state),
    ] == [0; 4]
}

/// Whether a token with a pattern has created the stack, or such a stack was purged and its name is unused since.
/// A name that merely fits a pattern may be an operator's.
pub fn is_or_was_preview(state: &State, stack: &str) -> bool {
    let removed = state.get(REMOVED_PREVIEWS).unwrap_or_default();
    claimed_by(state, stack).is_some() || removed.contains(stack) && is_new_stack(state, stack)
}

/// The name among `known` that was probably meant instead of `name`.
pub fn similar_name<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> Option<&'k str> {
    let others = known.filter(|other| *other != name && !other.ends_with('*'));
    let edits = |other: &str| distance(&name.to_lowercase(), &other.to_lowercase());
    let nearest = others.min_by_key(|other| edits(other))?;
    (edits(nearest) <= 1 + usize::from(nearest.len() >= 6)).then_some(nearest)
}

/// The pattern whose variables a stack inherits. A new stack takes that of the caller's token, or else the longest
/// one that has variables. No later pattern applies to an existing stack.
pub fn pattern_of(
    state: &State,
    stack: &str,
    of_token: Option<&str>,
) -> Result<Option<String>, RecordError> {
    if !is_new_stack(state, stack) {
        return Ok(state
            .find(PREVIEWS.named(stack))?
            .map(|preview| preview.pattern));
    }
    let patterns = VARIABLES.entries(state).map(|(name, ..)| name);
    let longest = patterns
        .filter(|pattern| matches(pattern, stack))
        .max_by_key(|pattern| pattern.len());
    Ok(of_token.or(longest).map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typo_is_close_to_a_known_name_and_a_new_environment_is_not() {
        let known = ["billing", "shop", "shop-pr-*"];
        for (name, meant) in [
            ("biling", Some("billing")),
            ("Shop", Some("shop")),
            ("sohp", Some("shop")),
            ("shop", None),
            ("shop-staging", None),
            ("shop-pr-1", None),
            ("blog", None),
        ] {
            assert_eq!(similar_name(name, known.into_iter()), meant, "{name}");
        }
    }
}
