//! The roles of restricted tokens, and what such a token grants.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Docker refuses longer service names, and a service's name begins with the name of its stack.
const MAX_STACK_NAME: usize = 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RestrictedRole {
    Viewer,
    Deployer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Grant {
    /// Reads the status, services, history and logs of the whole cluster.
    Viewer,
    /// Deploys and reads one stack, or the previews of a pattern such as `shop-pr-*`.
    Deployer(StackName),
}

/// The name of a deployer's stack. It is stored inline, so that the type that identifies a caller can be `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct StackName([u8; MAX_STACK_NAME]);

impl Grant {
    /// A deployer requires a stack, and a viewer must have none.
    pub fn new(role: RestrictedRole, stack: Option<&str>) -> Result<Self, String> {
        match (role, stack) {
            (RestrictedRole::Viewer, None) => Ok(Self::Viewer),
            (RestrictedRole::Deployer, Some(stack)) => stack.parse().map(Self::Deployer),
            (RestrictedRole::Viewer, Some(_)) => {
                Err("a viewer token cannot be limited to a stack: it sees all stacks".to_owned())
            }
            (RestrictedRole::Deployer, None) => {
                Err("a deployer token requires a stack: add --stack NAME".to_owned())
            }
        }
    }

    #[must_use]
    pub fn role(&self) -> RestrictedRole {
        match self {
            Self::Viewer => RestrictedRole::Viewer,
            Self::Deployer(_) => RestrictedRole::Deployer,
        }
    }

    #[must_use]
    pub fn stack(&self) -> Option<&str> {
        match self {
            Self::Viewer => None,
            Self::Deployer(stack) => Some(stack.as_str()),
        }
    }

    #[must_use]
    pub fn pattern(&self) -> Option<&str> {
        self.stack().filter(|name| name.ends_with('*'))
    }

    /// Whether the holder may see an object of this stack. `None` is an object outside all stacks. This function does
    /// not match a pattern against its preview stacks.
    #[must_use]
    pub fn sees_stack(&self, stack: Option<&str>) -> bool {
        self.stack().is_none_or(|own| stack == Some(own))
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Viewer => f.write_str("viewer"),
            Self::Deployer(stack) => write!(f, "deployer of {stack}"),
        }
    }
}

impl RestrictedRole {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Deployer => "deployer",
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
            _ => Err(format!(
                "unknown role {text:?}: expected viewer or deployer"
            )),
        }
    }
}

impl StackName {
    #[must_use]
    pub fn as_str(&self) -> &str {
        let name = self.0.split(|byte| *byte == 0).next().unwrap_or_default();
        std::str::from_utf8(name).unwrap_or_default()
    }
}

impl FromStr for StackName {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let is_valid = text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text
                .strip_suffix("-*")
                .unwrap_or(text)
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
        let mut name = [0; MAX_STACK_NAME];
        match name.get_mut(..text.len()).filter(|_| is_valid) {
            Some(start) => start.copy_from_slice(text.as_bytes()),
            None => {
                return Err(format!(
                    "{text:?} is not a valid stack name: use up to {MAX_STACK_NAME} letters, digits, '-' and '_', and begin with a letter or digit. A pattern ends in -*"
                ));
            }
        }
        Ok(Self(name))
    }
}

impl TryFrom<String> for StackName {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<StackName> for String {
    fn from(name: StackName) -> Self {
        name.as_str().to_owned()
    }
}

impl fmt::Display for StackName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for StackName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployer_sees_only_the_stack_with_exactly_its_name() {
        let deployer = Grant::new(RestrictedRole::Deployer, Some("shop")).unwrap();
        assert!(deployer.sees_stack(Some("shop")));
        for other in [Some("shop_eu"), Some("sho"), Some("Shop"), Some(""), None] {
            assert!(!deployer.sees_stack(other), "{other:?}");
            assert!(Grant::Viewer.sees_stack(other), "{other:?}");
        }
    }

    #[test]
    fn only_a_deployer_has_a_stack_and_its_name_is_checked() {
        assert!(Grant::new(RestrictedRole::Viewer, Some("shop")).is_err());
        assert!(Grant::new(RestrictedRole::Deployer, None).is_err());
        for name in ["", "*", "shop/", "a b", "_a", "lab:prod", &"a".repeat(64)] {
            assert!(name.parse::<StackName>().is_err(), "{name}");
        }
        let longest = "a".repeat(63);
        assert_eq!(longest.parse::<StackName>().unwrap().as_str(), longest);
    }
}
