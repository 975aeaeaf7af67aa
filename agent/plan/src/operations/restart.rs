//! Decides when the restart or the scaling of a service has finished.

use crate::health::service_health::Health;

#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    Done,
    Waiting(String),
    Failed(String),
}

/// `health` and `reason` are the server's verdict on the service. `outdated`: the running tasks that have to stop.
#[must_use]
pub fn progress(health: Health, reason: Option<&str>, outdated: usize) -> Progress {
    let reason = reason.unwrap_or("its tasks are starting").to_owned();
    match (health, outdated) {
        (Health::Failing, _) => Progress::Failed(reason),
        (Health::Starting, _) => Progress::Waiting(reason),
        (_, 0) => Progress::Done,
        (_, _) => Progress::Waiting("its previous tasks are stopping".to_owned()),
    }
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
}
