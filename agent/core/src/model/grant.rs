//! The roles of restricted tokens, and what such a token grants.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Docker refuses longer service names, and a service's name begins with the name of its stack.
const MAX_STACK_NAME: usize = 63;
const MAX_STACKS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RestrictedRole {
    /// Reads the status, services, history and logs.
    Viewer,
    /// Deploys and reads its stacks, or the previews of a pattern such as `shop-pr-*`.
    Deployer,
    /// A deployer who also restarts, stops, starts and scales services, and backs up volumes.
    Maintainer,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct Grant {
    role: RestrictedRole,
    /// Empty for a viewer of the whole cluster.
    stacks: Arc<[String]>,
}

/// The stored form. Its first two variants are older than `Stacks`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Stored {
    Viewer,
    Deployer(String),
    Stacks(RestrictedRole, Vec<String>),
}

impl Grant {
    /// Only a viewer may have no stacks, and then sees all.
    pub fn new(role: RestrictedRole, stacks: &[impl AsRef<str>]) -> Result<Self, String> {
        let mut stacks: Vec<String> = stacks.iter().map(|name| name.as_ref().into()).collect();
        stacks.sort();
        stacks.dedup();
        stacks.iter().try_for_each(|name| check_stack_name(name))?;
        let may_have_pattern = role == RestrictedRole::Deployer && stacks.len() == 1;
        if stacks.is_empty() && role != RestrictedRole::Viewer {
            Err(format!("a {role} token requires a stack: add --stack NAME"))
        } else if stacks.len() > MAX_STACKS {
            Err(format!("a token can have at most {MAX_STACKS} stacks"))
        } else if stacks.iter().any(|name| name.ends_with('*')) && !may_have_pattern {
            Err("only a deployer token can have a pattern, and it then has no other stack".into())
        } else {
            let stacks = stacks.into();
            Ok(Self { role, stacks })
        }
    }

    pub fn role(&self) -> RestrictedRole {
        self.role
    }

    /// The stacks to which the token is limited, or `None` if it sees the whole cluster.
    pub fn stacks(&self) -> Option<&[String]> {
        (!self.stacks.is_empty()).then_some(&self.stacks)
    }

    /// The stacks as the API lists them.
    pub fn stack_list(&self) -> Option<String> {
        self.stacks().map(|stacks| stacks.join(","))
    }

    /// Names the stacks in a sentence, as in `the stack shop`.
    pub fn describe_stacks(&self) -> String {
        match &*self.stacks {
            [] => "all stacks".to_owned(),
            [only] => format!("the stack {only}"),
            several => format!("the stacks {}", several.join(", ")),
        }
    }

    pub fn may_deploy(&self) -> bool {
        self.role != RestrictedRole::Viewer
    }

    pub fn pattern(&self) -> Option<&str> {
        let first = self.stacks.first().map(String::as_str);
        first.filter(|name| name.ends_with('*'))
    }

    /// Whether the holder may see an object of this stack. `None` is an object outside all stacks. This function does
    /// not match a pattern against its preview stacks.
    pub fn sees_stack(&self, stack: Option<&str>) -> bool {
        self.stacks.is_empty() || self.stacks.iter().any(|own| stack == Some(own))
    }
}

/// Accepts the name of a stack, or a pattern.
pub fn check_stack_name(text: &str) -> Result<(), String> {
    let name = text.trim_suffix("-*");
    let is_valid = text.len() <= MAX_STACK_NAME
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    is_valid.ok_or_else(|| format!(
        "{text:?} is not a valid stack name: use up to {MAX_STACK_NAME} letters, digits, '-' and '_', and begin with a letter or digit. A pattern ends in -*"
    ))
}

impl TryFrom<Stored> for Grant {
    type Error = String;
    fn try_from(stored: Stored) -> Result<Self, String> {
        let (role, stacks) = match stored {
            Stored::Viewer => (RestrictedRole::Viewer, Vec::new()),
            Stored::Deployer(stack) => (RestrictedRole::Deployer, vec![stack]),
            Stored::Stacks(role, stacks) => (role, stacks),
        };
        Self::new(role, &stacks)
    }
}

impl From<Grant> for Stored {
    fn from(grant: Grant) -> Self {
        match (grant.role, &*grant.stacks) {
            (RestrictedRole::Viewer, []) => Self::Viewer,
            (RestrictedRole::Deployer, [only]) => Self::Deployer(only.clone()),
            (role, stacks) => Self::Stacks(role, stacks.to_vec()),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.stack_list() {
            Some(stacks) => write!(f, "{} of {stacks}", self.role),
            None => self.role.fmt(f),
        }
    }
}

impl RestrictedRole {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
            Self::Maintainer => "maintainer",
        }
    }
}

impl fmt::Display for RestrictedRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for RestrictedRole {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "viewer" => Ok(Self::Viewer),
            "deployer" => Ok(Self::Deployer),
            "maintainer" => Ok(Self::Maintainer),
            _ => Err(format!(
                "unknown role {text:?}: expected viewer, deployer or maintainer"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RestrictedRole::{Deployer, Maintainer, Viewer};
    use super::*;

    #[test]
    fn a_token_sees_only_the_stacks_with_exactly_its_names() {
        let everything = Grant::new(Viewer, &[""; 0]).unwrap();
        for role in [Viewer, Deployer, Maintainer] {
            let grant = Grant::new(role, &["wiki", "shop"]).unwrap();
            assert!(grant.sees_stack(Some("shop")) && grant.sees_stack(Some("wiki")));
            for other in [Some("shop_eu"), Some("sho"), Some("Shop"), Some(""), None] {
                assert!(!grant.sees_stack(other), "{other:?}");
                assert!(everything.sees_stack(other), "{other:?}");
            }
        }
    }

    #[test]
    fn the_names_of_a_token_are_checked() {
        for name in ["", "*", "-*", "shop/", "a b", "_a", "a:b", &"a".repeat(64)] {
            assert!(Grant::new(Deployer, &[name]).is_err(), "{name}");
        }
        assert!(Grant::new(Deployer, &["a".repeat(63)]).is_ok());
        assert!(Grant::new(Maintainer, &[""; 0]).is_err());
        assert!(Grant::new(Maintainer, &["shop-pr-*"]).is_err());
        assert!(Grant::new(Deployer, &["shop", "shop-pr-*"]).is_err());
    }

    #[test]
    fn only_new_kinds_of_tokens_are_stored_in_the_new_form() {
        for (role, stacks, stored) in [
            (Viewer, &[][..], r#""viewer""#),
            (Deployer, &["shop"], r#"{"deployer":"shop"}"#),
            (Viewer, &["shop"], r#"{"stacks":["viewer",["shop"]]}"#),
            (
                Maintainer,
                &["a", "b"],
                r#"{"stacks":["maintainer",["a","b"]]}"#,
            ),
        ] {
            let grant = Grant::new(role, stacks).unwrap();
            assert_eq!(serde_json::to_string(&grant).unwrap(), stored);
            assert_eq!(serde_json::from_str::<Grant>(stored).unwrap(), grant);
        }
    }
}
