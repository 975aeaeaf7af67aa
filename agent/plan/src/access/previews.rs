//! Previews: the stacks that a deployer token for a pattern such as `shop-pr-*` has created (safety.md, T15).

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_core::model::grant::Grant;
use swarmer_core::state::{Record, State};

/// By stack.
pub const PREVIEWS: Record<Preview> = Record::new("previews/");
/// Of each pattern, including the removed ones that were not purged.
pub const MAX_PREVIEWS: usize = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Preview {
    /// The stack inherits the variables of this pattern.
    pub pattern: String,
    /// A token with the pattern has created the stack. Otherwise such tokens have no access to it.
    pub is_claimed: bool,
}

pub fn matches(pattern: &str, stack: &str) -> bool {
    let rest = pattern
        .strip_suffix('*')
        .and_then(|prefix| stack.strip_prefix(prefix));
    // With an underscore, the objects of one preview could have the names of another's.
    rest.is_some_and(|rest| {
        !rest.is_empty() && rest.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    })
}

/// The pattern whose token has created the stack.
pub fn claimed_by(state: &State, stack: &str) -> Option<String> {
    let preview = state.find(PREVIEWS.named(stack)).ok()??;
    preview.is_claimed.then_some(preview.pattern)
}

/// Like [`Grant::sees_stack`], including a pattern's previews.
pub fn sees_stack(state: &State, grant: &Grant, stack: Option<&str>) -> bool {
    match grant.pattern() {
        Some(own) => stack
            .and_then(|stack| claimed_by(state, stack))
            .is_some_and(|pattern| pattern == own),
        None => grant.sees_stack(stack),
    }
}

pub const REMOVED_PREVIEWS: Record<RemovedPreviews> = Record::new("removed-previews");

/// When the last previews were removed. A purge leaves no other record, and a `swarmer up` that
/// was still building would create the preview again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemovedPreviews {
    /// The newest is last.
    removals: Vec<(String, UnixMillis)>,
}

impl RemovedPreviews {
    pub fn add(&mut self, stack: &str, now: UnixMillis) {
        self.removals.retain(|(name, _)| name != stack);
        self.removals.push((stack.to_owned(), now));
        if self.removals.len() > MAX_PREVIEWS {
            self.removals.remove(0);
        }
    }

    pub fn contains(&self, stack: &str) -> bool {
        self.removals.iter().any(|(name, _)| name == stack)
    }

    /// A time in the future comes from a wrong clock, and must not block deploys.
    pub fn was_removed_since(&self, stack: &str, started: UnixMillis, now: UnixMillis) -> bool {
        let mut removals = self.removals.iter();
        removals.any(|(name, time)| name == stack && started < *time && *time <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn t15_a_pattern_matches_only_longer_plain_names() {
        assert!(matches("shop-pr-*", "shop-pr-7") && matches("shop-pr-*", "shop-pr-fix-login"));
        for other in [
            "shop",
            "shop-pr",
            "shop-pr-",
            "shop-prod",
            "shop-pr-7_db",
            "shop-pr-*",
            "Shop-pr-7",
        ] {
            assert!(!matches("shop-pr-*", other), "{other}");
        }
        assert!(!matches("shop", "shop2"));
    }
}
