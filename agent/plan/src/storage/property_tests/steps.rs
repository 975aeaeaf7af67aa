//! The random commands and failures.

use proptest::prelude::*;

use super::files::{self, Edit, SERVICES};
use crate::operations::change_check::ServiceChange;

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// Edits services by their indexes, and deploys the file. The flag removes the orphans.
    Deploy(Vec<(usize, Edit)>, bool),
    /// Deploys the previous file again, as a rollback if the flag is set.
    Revert(bool),
    Operate(ServiceChange),
    Run,
    Down,
    Crash,
    Drain(usize),
    ReplaceMachine(usize),
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) stack: usize,
    pub(super) service: usize,
    pub(super) action: Action,
    pub(super) accepts_risks: bool,
    /// All services write afterwards.
    pub(super) writes: bool,
}

pub(super) fn steps() -> impl Strategy<Value = Vec<Step>> {
    let edit = || (0..SERVICES.len(), files::edits());
    let operations = vec![
        ServiceChange::Replicas(0),
        ServiceChange::Replicas(1),
        ServiceChange::Replicas(2),
        ServiceChange::Restart,
        ServiceChange::Stop,
        ServiceChange::Start,
    ];
    let action = prop_oneof![
        8 => (prop::collection::vec(edit(), 1..3), any::<bool>()).prop_map(|(edits, prunes)| Action::Deploy(edits, prunes)),
        2 => any::<bool>().prop_map(Action::Revert),
        4 => prop::sample::select(operations).prop_map(Action::Operate),
        1 => Just(Action::Run),
        1 => Just(Action::Down),
        1 => Just(Action::Crash),
        1 => (0..3_usize).prop_map(Action::Drain),
        1 => (0..3_usize).prop_map(Action::ReplaceMachine),
    ];
    let step = |action| {
        let flags = (
            prop::bool::weighted(0.25),
            any::<bool>(),
            prop::bool::weighted(0.7),
        );
        (flags, 0..SERVICES.len(), action).prop_map(
            |((is_second, accepts_risks, writes), service, action)| Step {
                stack: is_second.into(),
                service,
                action,
                accepts_risks,
                writes,
            },
        )
    };
    let is_added = |(_, edit): &(usize, Edit)| matches!(edit, Edit::Add(..));
    let first = edit()
        .prop_filter("a new service", is_added)
        .prop_map(|edit| Action::Deploy(vec![edit], true));
    (
        step(first.boxed()),
        prop::collection::vec(step(action.boxed()), 2..8),
    )
        .prop_map(|(first, others)| {
            [Step { stack: 0, ..first }]
                .into_iter()
                .chain(others)
                .collect()
        })
}
