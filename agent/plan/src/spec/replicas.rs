//! The service labels of failover. They let the Swarm itself remember which replicas are temporary.
//!
//! Swarm keeps one previous specification, which is the target of a rollback. To preserve it, a change of the temporary
//! replicas takes two updates: the first writes the previous specification again, and the second the present one.

use crate::spec::{Service, Spec};

/// A service's label, `ASKED+TEMPORARY`.
pub const TEMPORARY_REPLICAS: &str = "swarmer:stand-ins";
/// Marks the specification that the first of the two updates writes. Each change writes another value.
pub const PASSING: &str = "swarmer:passing";
/// An operator's label. Any value other than `on` or `true` turns failover off for the service.
pub const FAILOVER_LABEL: &str = "swarmer.failover";

/// How many tasks a service is to have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// The operator's replica count.
    pub asked: u64,
    /// The number of temporary replicas.
    pub stand_ins: u64,
}

impl Replicas {
    /// A count that does not match the label was set by an operator after the label was written.
    pub fn read(replicas: u64, label: Option<&str>) -> Self {
        let counts = label.and_then(|label| label.split_once('+'));
        let counts: Option<(u64, u64)> =
            counts.and_then(|(asked, more)| Some((asked.parse().ok()?, more.parse().ok()?)));
        match counts {
            Some((asked, stand_ins)) if asked.checked_add(stand_ins) == Some(replicas) => {
                Self { asked, stand_ins }
            }
            _ => Self {
                asked: replicas,
                stand_ins: 0,
            },
        }
    }

    /// Reads a service's specification. `None`: the service is not replicated.
    pub fn of_spec(spec: &Spec) -> Option<Self> {
        let label = spec.find_label(TEMPORARY_REPLICAS);
        Some(Self::read(spec.replicas()?, label))
    }

    /// Reads a whole service. Its previous specification also reveals an operator who scaled the service to
    /// exactly the raised count: that update keeps the label, and changes either the count or nothing at all.
    pub fn of_service(service: &Service) -> Option<Self> {
        let spec = service.spec();
        let previous = service.previous_spec();
        let replicas = Self::of_spec(spec)?;
        let was_scaled = spec.find_label(TEMPORARY_REPLICAS)
            == previous.find_label(TEMPORARY_REPLICAS)
            && (spec.mode() != previous.mode() || spec == previous)
            && !service.is_rolled_back();
        Some(if was_scaled {
            Self::read(replicas.all(), None)
        } else {
            replicas
        })
    }

    pub fn all(self) -> u64 {
        self.asked + self.stand_ins
    }

    pub fn label(self) -> String {
        format!("{}+{}", self.asked, self.stand_ins)
    }
}

impl Service {
    /// Whether the service's last update was the first of a change's two. The label [`PASSING`] is also present
    /// after a rollback, and after an operator's update that follows a rollback.
    pub fn is_half_way(&self) -> bool {
        let label = self.find_label(PASSING);
        let previous = self.previous_spec();
        label.is_some()
            && previous.is_object()
            && label != previous.find_label(PASSING)
            && !self.is_rolled_back()
    }

    pub fn is_rolled_back(&self) -> bool {
        self.update_state().starts_with("rollback")
    }
}
