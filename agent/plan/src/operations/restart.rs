//! Decides when the restart or the scaling of a service has finished.

use std::time::Duration;

use super::task::Task;
use crate::health::service_health::Health;
use crate::spec::task::TaskState;

/// For this long after a restore, a service's health may still show the failures of the tasks that it has lost.
const RESTORE_GRACE: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Done,
    Waiting(String),
    Failed(String),
}

/// `health` and `reason` are the server's verdict on the service. `outdated`: the running tasks that have to stop.
pub fn progress(health: Health, reason: Option<&str>, outdated: usize) -> Progress {
    let reason = reason.unwrap_or("its tasks are starting").to_owned();
    match (health, outdated) {
        (Health::Failing, _) => Progress::Failed(reason),
        (Health::Starting, _) => Progress::Waiting(reason),
        (_, 0) => Progress::Done,
        (_, _) => Progress::Waiting("its previous tasks are stopping".to_owned()),
    }
}

/// The progress of a service that lacks replicas, when a restore of its data ended `elapsed` ago.
pub fn progress_after_restore(health: Health, reason: Option<&str>, elapsed: Duration) -> Progress {
    if health == Health::Failing && elapsed < RESTORE_GRACE {
        progress(Health::Starting, None, 0)
    } else {
        progress(health, reason, 0)
    }
}

/// Whether the tasks that a change has created are still on their way. Until then, the service's health shows the
/// failures of earlier tasks, such as those that a restore has lost.
pub fn is_too_early(earlier: &[Task], tasks: &[Task]) -> bool {
    let mut new = tasks
        .iter()
        .filter(|task| earlier.iter().all(|old| old.id != task.id));
    new.clone()
        .all(|task| task.error.is_empty() && !task.has_ended())
        && new.any(|task| task.state() != TaskState::Running)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_done_when_the_service_is_healthy_without_its_previous_tasks() {
        assert_eq!(progress(Health::Healthy, None, 0), Progress::Done);
        assert_eq!(progress(Health::Stopped, None, 0), Progress::Done);
        assert!(matches!(
            progress(Health::Healthy, None, 1),
            Progress::Waiting(_)
        ));
        assert!(matches!(
            progress(Health::Starting, None, 0),
            Progress::Waiting(_)
        ));
        assert_eq!(
            progress(Health::Failing, Some("exit 1"), 1),
            Progress::Failed("exit 1".into())
        );
    }

    #[test]
    fn a_restore_gives_a_failing_service_time_to_start() {
        let starting = || Progress::Waiting("its tasks are starting".into());
        for (health, seconds, expected) in [
            (Health::Failing, 29, starting()),
            (Health::Failing, 30, Progress::Failed("why".into())),
            (Health::Starting, 90, Progress::Waiting("why".into())),
            (Health::Completed, 0, Progress::Done),
        ] {
            let elapsed = Duration::from_secs(seconds);
            assert_eq!(
                progress_after_restore(health, Some("why"), elapsed),
                expected
            );
        }
    }

    #[test]
    fn an_earlier_task_s_failure_does_not_fail_a_start() {
        let task = |id: &str, state: &str| Task {
            id: id.to_owned(),
            state: state.to_owned(),
            ..Task::default()
        };
        let lost = || task("1", "failed");
        assert!(is_too_early(&[lost()], &[lost(), task("2", "preparing")]));
        assert!(!is_too_early(&[lost()], &[lost(), task("2", "running")]));
        assert!(!is_too_early(
            &[lost()],
            &[lost(), task("2", "failed"), task("3", "ready")]
        ));
    }
}
