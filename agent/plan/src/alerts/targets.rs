//! Where alerts are sent: the targets, the heartbeat monitor, and the mute.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_core::state::Record;

use super::HEARTBEAT_NAME;

pub const TARGETS: Record<Targets> = Record::new("alerts/targets");

const MAX_TARGETS: usize = 8;
const MAX_NAME: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Targets {
    pub targets: BTreeMap<String, Target>,
    pub heartbeat: Option<Target>,
    /// The end of the mute, or 0.
    pub muted_until: UnixMillis,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub format: Format,
    /// The host and port, which are the only part of the URL that operators are shown.
    pub host: String,
    /// Whether the target also receives warnings.
    pub warnings: bool,
    /// When the URL was stored.
    pub added: UnixMillis,
    /// The URL, encrypted with the cluster's data key, in base64.
    pub encrypted_url: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Webhook,
    Slack,
    Ntfy,
    Mail,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// The name is not repeated, because it is a secret URL if the arguments were swapped.
    #[error(
        "invalid name of an alert target: use up to {MAX_NAME} lowercase letters, digits, `-` and `_`, as in `swarmer alert add ops URL`"
    )]
    InvalidName,
    #[error(
        "the name {HEARTBEAT_NAME} is reserved: choose another name, or run `swarmer alert heartbeat URL`"
    )]
    ReservedName,
    #[error(
        "the alert target {0} already exists with another URL: add --replace to change it, or choose another name"
    )]
    Exists(String),
    #[error(
        "the cluster already has {MAX_TARGETS} alert targets, which is the limit: remove one with `swarmer alert rm NAME`"
    )]
    Full,
    #[error("the alert target {0} does not exist: `swarmer alert ls` lists the targets")]
    Unknown(String),
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Slack => "slack",
            Self::Ntfy => "ntfy",
            Self::Mail => "mail",
        }
    }

    /// The pause between two messages. Slack allows one message per second, and ntfy one per five seconds.
    pub fn min_interval(self) -> Duration {
        match self {
            Self::Webhook => Duration::ZERO,
            Self::Slack | Self::Mail => Duration::from_secs(1),
            Self::Ntfy => Duration::from_secs(5),
        }
    }
}

pub fn check_name(name: &str) -> Result<(), TargetError> {
    let allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    if (1..=MAX_NAME).contains(&name.len()) && name.bytes().all(allowed) {
        Ok(())
    } else {
        Err(TargetError::InvalidName)
    }
}

impl Targets {
    /// Finds a target, or the heartbeat monitor by its reserved name.
    pub fn get(&self, name: &str) -> Result<&Target, TargetError> {
        check_name(name)?;
        let found = match name {
            HEARTBEAT_NAME => self.heartbeat.as_ref(),
            _ => self.targets.get(name),
        };
        found.ok_or_else(|| TargetError::Unknown(name.to_owned()))
    }

    /// Adds a target. Repeating the command is harmless: if `has_same_url` holds for the existing target, only its
    /// `warnings` setting changes.
    pub fn add(
        &mut self,
        name: &str,
        target: Target,
        replace: bool,
        has_same_url: impl FnOnce(&Target) -> bool,
    ) -> Result<(), TargetError> {
        check_name(name)?;
        if name == HEARTBEAT_NAME {
            return Err(TargetError::ReservedName);
        }
        if let Some(existing) = self.targets.get_mut(name) {
            if has_same_url(existing) {
                existing.warnings = target.warnings;
                return Ok(());
            }
            if !replace {
                return Err(TargetError::Exists(name.to_owned()));
            }
        } else if self.targets.len() >= MAX_TARGETS {
            return Err(TargetError::Full);
        }
        self.targets.insert(name.to_owned(), target);
        Ok(())
    }

    /// Removes a target, or the heartbeat monitor by its reserved name.
    pub fn remove(&mut self, name: &str) -> Result<(), TargetError> {
        self.get(name)?;
        self.targets.remove(name);
        self.heartbeat.take_if(|_| name == HEARTBEAT_NAME);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(all: &mut Targets, name: &str, url: &str, replace: bool) -> Result<(), TargetError> {
        let target = Target {
            format: Format::Webhook,
            host: "example.com:443".to_owned(),
            warnings: replace,
            added: UnixMillis(u64::from(replace)),
            encrypted_url: url.to_owned(),
        };
        all.add(name, target, replace, |old| old.encrypted_url == url)
    }

    #[test]
    fn a_url_is_only_replaced_on_request() {
        let mut all = Targets::default();
        add(&mut all, "ops", "a", false).unwrap();
        add(&mut all, "ops", "a", true).unwrap();
        let ops = all.get("ops").unwrap();
        assert_eq!((ops.warnings, ops.added.0), (true, 0));
        let refused = add(&mut all, "ops", "b", false);
        assert_eq!(refused, Err(TargetError::Exists("ops".to_owned())));
        add(&mut all, "ops", "b", true).unwrap();
        assert_eq!(all.get("ops").unwrap().encrypted_url, "b");
        all.remove("ops").unwrap();
        assert_eq!(all.remove("ops"), Err(TargetError::Unknown("ops".into())));
    }

    #[test]
    fn names_and_the_number_of_targets_are_limited() {
        let mut all = Targets::default();
        for name in ["", "Ops", "a b", "https://example.com/x", &"a".repeat(33)] {
            assert_eq!(
                add(&mut all, name, "a", false),
                Err(TargetError::InvalidName)
            );
        }
        let reserved = add(&mut all, HEARTBEAT_NAME, "a", false);
        assert_eq!(reserved, Err(TargetError::ReservedName));
        for number in 0..MAX_TARGETS {
            add(&mut all, &number.to_string(), "a", false).unwrap();
        }
        assert_eq!(add(&mut all, "more", "a", false), Err(TargetError::Full));
        add(&mut all, "0", "b", true).unwrap();
    }
}
