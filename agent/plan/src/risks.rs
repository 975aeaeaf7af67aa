//! Risks: what a request may cost, if Swarmer cannot avoid that by itself (safety.md, K1). The server refuses the
//! request until it names the code of each risk. The codes are stable, and `docs/reference/risks.md` lists them.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The code of the refusal, in the header `X-Swarmer-Error`.
pub const NOT_ACCEPTED: &str = "risk_not_accepted";
/// The code of the refusal of a request whose confirmed plan is no longer the present one.
pub const PLAN_CHANGED: &str = "plan_changed";

pub const ANONYMOUS_DATA_LOST: &str = "anonymous_data_lost";
pub const BACKUP_AFTER_LOSS: &str = "backup_after_loss";
pub const BACKUP_FAILED: &str = "backup_failed";
pub const CERTIFICATE_UNTRUSTED: &str = "certificate_untrusted";
pub const CHECKOUT_OUTDATED: &str = "checkout_outdated";
pub const DATA_IN_SOURCE_MOUNT: &str = "data_in_source_mount";
pub const DATA_MISSING: &str = "data_missing";
pub const DATA_NOT_PINNED: &str = "data_not_pinned";
pub const DATA_PER_REPLICA: &str = "data_per_replica";
pub const DATA_STRANDED: &str = "data_stranded";
pub const ENV_FILE_OF_OTHER_STACK: &str = "env_file_of_other_stack";
pub const EXTERNAL_VOLUME_MISSING: &str = "external_volume_missing";
pub const HOST_DATA_LEFT_BEHIND: &str = "host_data_left_behind";
pub const HOST_DROPPED: &str = "host_dropped";
pub const HOST_TAKEN: &str = "host_taken";
pub const INPUTS_CHANGED: &str = "inputs_changed";
pub const LOCAL_DATA_LEFT_BEHIND: &str = "local_data_left_behind";
pub const NAME_AMBIGUOUS: &str = "name_ambiguous";
pub const PORT_OF_SSH: &str = "port_of_ssh";
pub const SERVICE_OUTSIDE_PROJECT: &str = "service_outside_project";
pub const STACK_CONVERTED: &str = "stack_converted";
pub const START_GUARD_MISSING: &str = "start_guard_missing";
pub const VALUE_REVERTED: &str = "value_reverted";
pub const VARIABLES_OVERRIDDEN: &str = "variables_overridden";
pub const VARIABLES_VANISHED: &str = "variables_vanished";
pub const VOLUME_ABANDONED: &str = "volume_abandoned";
pub const VOLUME_OF_OTHER_STACK: &str = "volume_of_other_stack";
pub const VOLUME_REPLACED: &str = "volume_replaced";
pub const WRITER_ADDED: &str = "writer_added";

/// How a script accepts a kind of risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acceptance {
    /// With `--accept` or `--yes`. No new kind gets this, because scripts pass `--yes` for other reasons.
    Yes,
    /// With `--accept`, for one request.
    Once,
    /// With `--accept`. The risk describes the project, so the stack remembers the acceptance.
    Remembered,
}

/// All kinds of risks. A problem of a deploy's plan is a risk if its code is here.
#[rustfmt::skip]
pub const KINDS: &[(&str, Acceptance)] = &[
    (ANONYMOUS_DATA_LOST, Acceptance::Once),
    (BACKUP_AFTER_LOSS, Acceptance::Once),
    (BACKUP_FAILED, Acceptance::Once),
    (CERTIFICATE_UNTRUSTED, Acceptance::Once),
    (CHECKOUT_OUTDATED, Acceptance::Once),
    (DATA_IN_SOURCE_MOUNT, Acceptance::Remembered),
    (DATA_MISSING, Acceptance::Yes),
    (DATA_NOT_PINNED, Acceptance::Yes),
    (DATA_PER_REPLICA, Acceptance::Remembered),
    (DATA_STRANDED, Acceptance::Yes),
    (ENV_FILE_OF_OTHER_STACK, Acceptance::Remembered),
    (EXTERNAL_VOLUME_MISSING, Acceptance::Once),
    (HOST_DATA_LEFT_BEHIND, Acceptance::Once),
    (HOST_DROPPED, Acceptance::Once),
    (HOST_TAKEN, Acceptance::Remembered),
    (INPUTS_CHANGED, Acceptance::Yes),
    (LOCAL_DATA_LEFT_BEHIND, Acceptance::Once),
    (NAME_AMBIGUOUS, Acceptance::Remembered),
    (PORT_OF_SSH, Acceptance::Remembered),
    (SERVICE_OUTSIDE_PROJECT, Acceptance::Yes),
    (STACK_CONVERTED, Acceptance::Yes),
    (START_GUARD_MISSING, Acceptance::Remembered),
    (VALUE_REVERTED, Acceptance::Once),
    (VARIABLES_OVERRIDDEN, Acceptance::Once),
    (VARIABLES_VANISHED, Acceptance::Once),
    (VOLUME_ABANDONED, Acceptance::Once),
    (VOLUME_OF_OTHER_STACK, Acceptance::Yes),
    (VOLUME_REPLACED, Acceptance::Yes),
    (WRITER_ADDED, Acceptance::Yes),
];

/// Returns `None` if the code is not that of a risk.
pub fn acceptance(code: &str) -> Option<Acceptance> {
    let mut kinds = KINDS.iter();
    kinds.find(|(kind, _)| *kind == code).map(|(_, how)| *how)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    pub code: String,
    /// What would happen, and how to avoid it.
    pub what: String,
}

impl Risk {
    pub fn new(code: &str, what: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            what: what.into(),
        }
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "risk {}: {}", self.code, self.what)
    }
}

/// The codes that a request names. As text, they are separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted(pub BTreeSet<String>);

impl Accepted {
    pub fn parse(list: &str) -> Self {
        let codes = list.split(',').filter(|code| !code.is_empty());
        Self(codes.map(str::to_owned).collect())
    }

    pub fn of(risks: &[Risk]) -> Self {
        Self(risks.iter().map(|risk| risk.code.clone()).collect())
    }

    pub fn contains(&self, code: &str) -> bool {
        self.0.contains(code)
    }

    /// Fails with the risks that are not named.
    pub fn check(&self, risks: impl IntoIterator<Item = Risk>) -> Result<(), NotAccepted> {
        let risks = risks.into_iter();
        let risks: Vec<Risk> = risks.filter(|risk| !self.contains(&risk.code)).collect();
        risks.is_empty().ok_or(NotAccepted { risks })
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(String::as_str)).join(","))
    }
}

/// The refusal of a request, and the body of its response with status 409.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error(
    "nothing was changed, because these risks were not accepted: {}",
    Accepted::of(risks)
)]
pub struct NotAccepted {
    pub risks: Vec<Risk>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn k1_a_request_must_name_each_kind_of_its_risks() {
        let risks = [
            Risk::new(HOST_DROPPED, "a"),
            Risk::new(HOST_DROPPED, "b"),
            Risk::new(PORT_OF_SSH, "c"),
        ];
        for (named, refused) in [
            ("", "host_dropped,port_of_ssh"),
            ("host_dropped,other", "port_of_ssh"),
            ("host,port", "host_dropped,port_of_ssh"),
            ("port_of_ssh,host_dropped", ""),
        ] {
            let left = Accepted::parse(named).check(risks.clone()).err();
            let left = left.map(|refusal| Accepted::of(&refusal.risks));
            assert_eq!(left.unwrap_or_default().to_string(), refused, "{named}");
        }
    }
}
