//! Decides which server does what for the deploys of a stack.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmer_core::model::{Member, NodeId, UnixMillis};

use super::verdict::{DEFAULT_TIMEOUT, Verdict};
use super::{Deploy, History, Progress};

/// This many servers have a deploy's content before it begins, if there are as many.
const COPIES: usize = 2;
/// How long a removed stack is remembered.
const AFTER_REMOVAL: Duration = Duration::from_hours(30 * 24);

/// The servers that hold their lease.
#[derive(Clone, Debug, Default)]
pub struct Executors {
    pub all: BTreeSet<NodeId>,
}

/// What one server does next about the deploys of a stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Fetch the content of the deploy with this number, and record that this server has it.
    Replicate(u64),
    /// Become the executor of the newest deploy, because the former one is gone.
    TakeOver,
    /// Create the verdict of an unfinished deploy that 0.2.0 stored without one.
    Adopt,
    /// Take the next step of the newest deploy.
    Execute,
    /// Fail the newest deploy, whose executor has not written it by its deadline.
    Expire,
    /// Copy the verdict into the history.
    Record,
    /// Start or decline the automatic rollback of the newest deploy.
    RollBack,
    /// Delete the history of a stack that was removed long ago.
    Forget,
}

impl Executors {
    pub fn of<'m>(members: impl Iterator<Item = &'m Arc<Member>>) -> Self {
        let servers = members.filter(|member| member.is_live_server());
        Self {
            all: servers.map(|server| server.id).collect(),
        }
    }

    /// The server that gets a deploy when the engine of `me` cannot execute it.
    pub fn after(&self, me: NodeId) -> NodeId {
        let next = self.all.iter().find(|id| **id > me);
        next.or(self.all.first()).copied().unwrap_or(me)
    }

    /// `verdict` is that of the newest deploy.
    pub fn turn(
        &self,
        me: NodeId,
        history: &History,
        verdict: Option<&Verdict>,
        now: UnixMillis,
    ) -> Option<Action> {
        if let Some(removed) = history.removed {
            let is_long_ago = now - removed > AFTER_REMOVAL;
            return (self.all.first() == Some(&me) && is_long_ago).then_some(Action::Forget);
        }
        let newest = history.deploys.last()?;
        let own = self.is_responsible(me, newest);
        let own = own.then(|| self.own_turn(me, newest, verdict, now));
        let is_mine = |deploy: &&Deploy| {
            let mut others = self.all.difference(&deploy.kept).take(self.lacks(deploy));
            self.copies(deploy) > 0 && others.any(|id| *id == me)
        };
        own.flatten().or_else(|| {
            let lacking = history.deploys.iter().rev().find(is_mine)?;
            Some(Action::Replicate(lacking.number))
        })
    }

    /// The executor is responsible for the result, unless it is gone.
    fn is_responsible(&self, me: NodeId, deploy: &Deploy) -> bool {
        if self.all.contains(&deploy.carrier) {
            deploy.carrier == me
        } else {
            self.all.first() == Some(&me)
        }
    }

    fn own_turn(
        &self,
        me: NodeId,
        newest: &Deploy,
        verdict: Option<&Verdict>,
        now: UnixMillis,
    ) -> Option<Action> {
        let is_unwritten = newest.progress == Progress::Wanted;
        let Some(verdict) = verdict else {
            let is_recent = now - newest.begun < DEFAULT_TIMEOUT;
            let is_open = newest.progress == Progress::Done && !newest.ran && is_recent;
            return (is_unwritten || is_open).then_some(Action::Adopt);
        };
        if verdict.outcome.is_some() {
            let mut recorded = newest.clone();
            verdict.copy_to(&mut recorded);
            if recorded.progress != newest.progress || recorded.ran && !newest.ran {
                return Some(Action::Record);
            }
            return verdict.wants_rollback().then_some(Action::RollBack);
        }
        if !is_unwritten || newest.carrier == me && self.lacks(newest) == 0 {
            return Some(Action::Execute);
        }
        if !self.all.contains(&newest.carrier) && self.copies(newest) > 0 {
            return Some(Action::TakeOver);
        }
        (now >= verdict.deadline).then_some(Action::Expire)
    }

    fn copies(&self, deploy: &Deploy) -> usize {
        deploy.kept.intersection(&self.all).count()
    }

    fn lacks(&self, deploy: &Deploy) -> usize {
        COPIES
            .min(self.all.len())
            .saturating_sub(self.copies(deploy))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{A, B, C, deploy};
    use super::super::verdict::Outcome;
    use super::*;

    fn servers(all: &[NodeId]) -> Executors {
        Executors {
            all: all.iter().copied().collect(),
        }
    }

    fn history(progress: Progress) -> History {
        let mut history = History::default();
        history.add(Deploy {
            ran: false,
            ..deploy(1, progress)
        });
        history
    }

    #[test]
    fn d1_a_deploy_begins_when_two_servers_have_it_and_continues_without_the_first() {
        let mut history = history(Progress::Wanted);
        let verdict = Verdict::new(UnixMillis::ZERO, DEFAULT_TIMEOUT);
        let turn = |history: &History, me, up: &[NodeId]| {
            servers(up).turn(me, history, Some(&verdict), UnixMillis::ZERO)
        };
        let all = [A, B, C];
        let without = [A, C];
        assert_eq!(turn(&history, B, &all), None, "only it has the content");
        assert_eq!(turn(&history, A, &all), Some(Action::Replicate(1)));
        assert_eq!(turn(&history, C, &all), None, "one more is enough");
        assert_eq!(turn(&history, A, &without), None, "nobody has it");
        let late = servers(&without).turn(A, &history, Some(&verdict), verdict.deadline);
        assert_eq!(late, Some(Action::Expire));
        history.deploys[0].kept.insert(C);
        assert_eq!(turn(&history, B, &all), Some(Action::Execute));
        assert_eq!(turn(&history, A, &without), Some(Action::TakeOver));
        history.deploys[0].carrier = A;
        assert_eq!(turn(&history, A, &without), Some(Action::Replicate(1)));
        history.deploys[0].kept.insert(A);
        assert_eq!(turn(&history, A, &without), Some(Action::Execute));
        assert_eq!(turn(&history, C, &without), None);
        history.deploys[0].progress = Progress::Done;
        assert_eq!(turn(&history, A, &without), Some(Action::Execute));
        assert_eq!(turn(&history, C, &[C]), Some(Action::Execute));
    }

    #[test]
    fn a_stored_deploy_without_a_verdict_gets_one_unless_it_has_ended() {
        let turn = |progress, now| servers(&[B]).turn(B, &history(progress), None, now);
        assert_eq!(
            turn(Progress::Wanted, UnixMillis::ZERO),
            Some(Action::Adopt)
        );
        assert_eq!(
            turn(Progress::Done, UnixMillis::ZERO + DEFAULT_TIMEOUT),
            None
        );
    }

    #[test]
    fn a_failed_deploy_is_stopped_first_and_then_rolled_back_once() {
        let mut verdict = Verdict {
            rollback_on_failure: true,
            outcome: Some(Outcome::Failed {
                reason: "no".into(),
                timed_out: false,
                log: None,
                health_output: None,
            }),
            ..Verdict::default()
        };
        let mut history = history(Progress::Wanted);
        let alone = servers(&[B]);
        let turn = |history: &History, verdict: &Verdict| {
            alone.turn(B, history, Some(verdict), UnixMillis::ZERO)
        };
        assert_eq!(turn(&history, &verdict), Some(Action::Record));
        verdict.copy_to(&mut history.deploys[0]);
        assert_eq!(turn(&history, &verdict), Some(Action::RollBack));
        verdict.declined = Some("a job has run".into());
        assert_eq!(turn(&history, &verdict), None);
        history.removed = Some(UnixMillis::ZERO);
        assert_eq!(
            alone.turn(B, &history, None, UnixMillis::ZERO + AFTER_REMOVAL),
            None
        );
        let forget = alone.turn(
            B,
            &history,
            None,
            UnixMillis::ZERO + AFTER_REMOVAL + Duration::from_millis(1),
        );
        assert_eq!(forget, Some(Action::Forget));
    }
}
