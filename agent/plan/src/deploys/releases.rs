//! Chooses the target of a rollback.
//!
//! A release is a version of a stack's definition, and has the number of the deploy that introduced it. A rollback
//! belongs to the release of its target, and a change of variables to the release that was running.

use std::collections::{BTreeMap, BTreeSet};

use super::verdict::Verdicts;
use super::{Deploy, History, Progress};

pub struct Releases<'h> {
    history: &'h History,
    /// By the number of each deploy.
    release_of: BTreeMap<u64, u64>,
    /// The releases that a rollback has left or skipped, even if it has failed, and that none has restored since.
    rolled_back: BTreeSet<u64>,
}

impl<'h> Releases<'h> {
    pub fn of(history: &'h History, verdicts: &Verdicts) -> Self {
        let mut release_of = BTreeMap::<u64, u64>::new();
        let mut rolled_back = BTreeSet::new();
        let mut running = None;
        for deploy in &history.deploys {
            let verdict = verdicts.0.get(&deploy.number);
            let release = if let Some(target) = deploy.back_to {
                let release = release_of.get(&target).copied().unwrap_or(target);
                rolled_back.extend(release_of.values().filter(|later| **later > release));
                rolled_back.remove(&release);
                release
            } else if verdict.is_some_and(|verdict| verdict.variables.is_some()) {
                running.unwrap_or(deploy.number)
            } else {
                deploy.number
            };
            release_of.insert(deploy.number, release);
            if deploy.progress == Progress::Done
                || verdict.is_some_and(|verdict| !verdict.applied.is_empty())
            {
                running = Some(release);
            }
        }
        Self {
            history,
            release_of,
            rolled_back,
        }
    }

    /// The successful deploys before this number whose releases were not rolled back, the newest first.
    pub fn good_before(&self, number: u64) -> impl Iterator<Item = &'h Deploy> {
        self.history.deploys.iter().rev().filter(move |deploy| {
            let release = self.release_of[&deploy.number];
            deploy.number < number && deploy.ran && !self.rolled_back.contains(&release)
        })
    }

    /// The deploys that a rollback without a number may restore, the best first. After a failure or a removal, that
    /// includes the release that ran last.
    pub fn rollback_targets(&self) -> impl Iterator<Item = &'h Deploy> {
        let newest = self.history.deploys.last();
        let running = newest.filter(|newest| newest.ran && self.history.removed.is_none());
        self.good_before(running.map_or(u64::MAX, |deploy| self.release_of[&deploy.number]))
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::UnixMillis;

    use super::super::tests::deploy;
    use super::super::variables::VariableDeploy;
    use super::super::verdict::Verdict;
    use super::*;

    /// One word per deploy: `up`, `env`, or the target of a rollback. After `!` the deploy has failed when it was
    /// written, and after `?` before that. `down` removes the stack.
    fn targets(script: &str) -> Vec<u64> {
        let mut history = History::default();
        let mut verdicts = Verdicts::default();
        for word in script.split_whitespace() {
            if word == "down" {
                history.removed = Some(UnixMillis::ZERO);
                continue;
            }
            let kind = word.trim_end_matches(['!', '?']);
            let progress = if word.ends_with('?') {
                Progress::Replaced
            } else {
                Progress::Done
            };
            let number = history.next();
            history.add(Deploy {
                back_to: kind.parse().ok(),
                ran: kind == word,
                ..deploy(number, progress)
            });
            let verdict = Verdict {
                variables: (kind == "env").then(VariableDeploy::default),
                ..Verdict::default()
            };
            verdicts.0.insert(number, verdict);
        }
        let releases = Releases::of(&history, &verdicts);
        let targets = releases.rollback_targets();
        targets.map(|deploy| deploy.number).collect()
    }

    #[test]
    fn a_rollback_never_chooses_a_release_that_was_rolled_back() {
        for (script, expected) in [
            ("", &[][..]),
            ("up env", &[]),
            ("up up up", &[2, 1]),
            ("up up up 2", &[1]),
            ("up up up 2 4", &[1]),
            ("up up up 2 env", &[1]),
            ("up up up 2 env env! env", &[1]),
            ("up up up 2 env 1 env", &[]),
            ("up env up env 2 env", &[]),
            // A new release follows the rollback.
            ("up up up 2 up", &[4, 2, 1]),
            ("up up up 2 env up 5", &[1]),
            ("up up up 2 up! 4 env", &[1]),
            // The rollback has failed.
            ("up up up 2!", &[2, 1]),
            ("up up up 2! env!", &[2, 1]),
            ("up up up 2! up!", &[2, 1]),
            ("up up up 2! env", &[1]),
            ("up up up 2? env", &[2, 1]),
            // A variable completes a failed release.
            ("up up up! env", &[2, 1]),
            // The operator names a release that was rolled back.
            ("up up up 2 3", &[2, 1]),
            ("up up up 2 1 3", &[1]),
            ("up up up 2 1 3 up", &[6, 5, 3, 1]),
            ("up up up 2 down", &[4, 2, 1]),
        ] {
            assert_eq!(targets(script), expected, "{script}");
        }
    }
}
