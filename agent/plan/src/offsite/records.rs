//! What the cluster records of its off-site backup, and when the next backup is due.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmer_core::model::{ClusterStatus, Fact, UnixMillis};
use swarmer_core::state::Record;
use swarmer_core::state::epoch::Epoch;

use super::snapshots::OffsiteBackup;
use crate::volumes::{Failure, Repository, Verification};

pub const OFFSITE: Record<Offsite> = Record::new("offsite-backup");

/// The longest wait for the next attempt after a failure or a recovery.
const RETRY_AFTER: Duration = Duration::from_mins(5);
const KEPT_ANSWERS: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Offsite {
    /// The recovery key, encrypted with the data key. It is created before the first repository and never changes,
    /// so it opens every off-site repository that the cluster has used since its keys were created.
    pub key: String,
    pub setting: Option<Setting>,
    /// The leader works on the first request.
    pub requests: Vec<Request>,
    pub answers: Vec<Answer>,
    pub progress: Progress,
    /// A restore with new keys has ended the backups, and no operator has turned them off since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_repository: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    pub to: Repository,
    pub every: u64,
}

impl Setting {
    pub const DEFAULT_INTERVAL: Duration = Duration::from_hours(1);
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub id: u64,
    pub task: Task,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    /// Opens or creates the repository, and stores the setting if the cluster can write there.
    Configure(Setting),
    Backup,
    Verify,
}

/// The result of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Answer {
    pub id: u64,
    pub error: Option<String>,
    /// Sentences that describe what was done.
    pub lines: Vec<String>,
}

/// What is known of the current repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// When the repository was chosen.
    pub since: UnixMillis,
    /// When the last backup began, or when it failed.
    pub attempt: UnixMillis,
    /// The epoch of the last successful backup.
    pub epoch: Option<Epoch>,
    /// The backups that the repository had when it was last read, the oldest first.
    pub backups: Vec<OffsiteBackup>,
    pub health: Health,
    pub verification: Verification,
    pub pruned: UnixMillis,
    pub repair_attempt: Option<UnixMillis>,
    /// The host names of the servers on which a job did not finish. Their locks are stale.
    pub interrupted: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// Why the last backup failed.
    pub failure: Option<Failure>,
    /// The last backup failed because the repository has another owner.
    pub taken_over: bool,
    /// Sentences about what the newest backup lacks, and an operator can fix.
    pub gaps: Vec<String>,
    /// Damage that has not been repaired.
    pub damage: Option<Failure>,
    /// The last damage that was repaired.
    pub repaired: Option<Failure>,
    /// Why the last `restic check`, `forget` or `prune` failed.
    pub maintenance_failure: Option<Failure>,
}

/// Reported by servers: the off-site backup.
pub const OFFSITE_BACKUP: Fact<Summary> = Fact::sorted_json("offsite_backup");

/// The off-site backup in the API and in status reports. It contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// The repository's address. It is empty if there is no off-site backup.
    pub to: String,
    pub every: u64,
    pub since: UnixMillis,
    /// The time of the newest complete backup.
    pub newest: Option<UnixMillis>,
    /// See [`Offsite::needs_repository`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_repository: bool,
    pub health: Health,
}

/// The JSON of `/v1/swarmer/backup`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    #[serde(flatten)]
    pub summary: Summary,
    pub backups: Vec<OffsiteBackup>,
    /// The IDs of the requests that have no answer yet.
    pub waiting: Vec<u64>,
    pub answers: Vec<Answer>,
}

/// Returns `None` if no server reports on the off-site backup.
pub fn summary(status: &ClusterStatus) -> Option<Summary> {
    status.fact(OFFSITE_BACKUP)
}

impl Offsite {
    pub fn summary(&self) -> Summary {
        let Some(setting) = &self.setting else {
            return Summary {
                needs_repository: self.needs_repository,
                ..Summary::default()
            };
        };
        let newest = self.progress.backups.iter().rfind(|backup| backup.complete);
        Summary {
            to: setting.to.shown.clone(),
            every: setting.every,
            since: self.progress.since,
            newest: newest.map(|backup| backup.time),
            health: self.progress.health.clone(),
            needs_repository: false,
        }
    }

    pub fn details(&self) -> Details {
        Details {
            summary: self.summary(),
            backups: self.progress.backups.clone(),
            waiting: self.requests.iter().map(|request| request.id).collect(),
            answers: self.answers.clone(),
        }
    }

    /// Whether a scheduled backup is due. A new `epoch` soon takes the repository over with a backup.
    pub fn is_due(&self, epoch: Epoch, now: UnixMillis) -> bool {
        let progress = &self.progress;
        let is_urgent = progress.health.failure.is_some() || progress.epoch != Some(epoch);
        self.setting.as_ref().is_some_and(|setting| {
            let every = Duration::from_millis(setting.every);
            let pause = if is_urgent {
                every.min(RETRY_AFTER)
            } else {
                every
            };
            // A timestamp from a clock that was ahead must not stop the backups.
            now.abs_diff(progress.attempt) >= pause
        })
    }

    /// Stores a setting. New credentials or a new interval keep what is known of the repository.
    pub fn configure(&mut self, setting: Setting, now: UnixMillis) {
        if self.setting.as_ref().map(|old| &old.to.shown) != Some(&setting.to.shown) {
            self.progress = Progress {
                since: now,
                attempt: now,
                ..Progress::default()
            };
        }
        self.setting = Some(setting);
    }

    /// Ends a request. A request that was cancelled meanwhile keeps its first answer.
    pub fn answer(&mut self, answer: Answer) {
        if let Some(place) = self
            .requests
            .iter()
            .position(|request| request.id == answer.id)
        {
            self.requests.remove(place);
            self.answers.push(answer);
            let surplus = self.answers.len().saturating_sub(KEPT_ANSWERS);
            self.answers.drain(..surplus);
        }
    }

    /// Ends the backups and cancels all requests. The key stays.
    pub fn turn_off(&mut self) {
        self.needs_repository = false;
        self.setting = None;
        self.progress = Progress::default();
        for request in self.requests.clone() {
            self.answer(Answer {
                id: request.id,
                error: Some("the off-site backup was turned off meanwhile".to_owned()),
                lines: Vec::new(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn setting(address: &str) -> Setting {
        let shown = address.to_owned();
        let sealed = String::new();
        let to = Repository { shown, sealed };
        let every = HOUR;
        Setting { to, every }
    }

    #[test]
    fn a_backup_is_due_after_the_interval_and_sooner_after_a_failure_or_recovery() {
        let epoch = Epoch::default();
        let mut offsite = Offsite::default();
        let due = |offsite: &Offsite, epoch| {
            [
                RETRY_AFTER - Duration::from_millis(1),
                RETRY_AFTER,
                Duration::from_millis(HOUR),
            ]
            .map(|now| offsite.is_due(epoch, UnixMillis::ZERO + now))
        };
        assert_eq!(due(&offsite, epoch), [false; 3]);
        offsite.configure(setting("/mnt/a"), UnixMillis::ZERO);
        assert_eq!(due(&offsite, epoch), [false, true, true]);
        offsite.progress.epoch = Some(epoch);
        assert_eq!(due(&offsite, epoch), [false, false, true]);
        let recovered = Epoch { number: 1, ..epoch };
        assert_eq!(due(&offsite, recovered), [false, true, true]);
        let why = String::new();
        offsite.progress.health.failure = Some(Failure {
            time: UnixMillis::ZERO,
            why,
        });
        assert_eq!(due(&offsite, epoch), [false, true, true]);
    }

    #[test]
    fn only_another_address_resets_the_progress() {
        let mut offsite = Offsite::default();
        for (address, now, since) in [("/mnt/a", 1, 1), ("/mnt/a", 2, 1), ("/mnt/b", 3, 3)] {
            offsite.configure(setting(address), UnixMillis(now));
            assert_eq!(offsite.summary().since, UnixMillis(since));
        }
    }

    #[test]
    fn turning_off_cancels_the_requests_and_keeps_the_key() {
        let id = 7;
        let task = Task::Verify;
        let mut offsite = Offsite {
            key: "key".to_owned(),
            requests: vec![Request { id, task }],
            ..Offsite::default()
        };
        offsite.turn_off();
        offsite.answer(Answer {
            id,
            ..Answer::default()
        });
        assert!(offsite.requests.is_empty() && offsite.key == "key");
        assert!(matches!(&offsite.answers[..], [only] if only.error.is_some()));
    }
}
