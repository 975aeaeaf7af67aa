//! Tells a container that has ended by itself from one that was stopped.
//!
//! Swarm marks both tasks as complete if the exit code is 0, and servers exit with 0 at `docker stop` or at a reboot.
//! Only the container's own node sees the difference, and reports it in the facts [`EXIT_CAUSES`] and
//! [`EARLIER_CONTAINERS`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};
use swarmer_core::model::{Fact, UnixMillis};

use crate::spec::Task;

const REMEMBERED: usize = 20;
const SHORT_ID: usize = 12;

/// Why the node's most recent containers have exited, by short ID.
pub const EXIT_CAUSES: Fact<Vec<(String, ExitCause)>> = Fact::json("exit_causes");
/// When the node's engine has started, and the short ID of each service's last container from before that time.
pub const EARLIER_CONTAINERS: Fact<(UnixMillis, Vec<String>)> = Fact::json("earlier_containers");

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExitCause {
    ByItself,
    /// The container was sent a signal, or its engine has stopped.
    Stopped,
}

/// The exits on one node, with the newest last.
#[derive(Debug, Default)]
pub struct ExitCauses {
    signalled: BTreeSet<String>,
    exits: VecDeque<(String, ExitCause)>,
}

/// Why a task's container has exited, if the report of its node shows that.
pub fn reported_cause(report: &BTreeMap<String, String>, task: &Task) -> Option<ExitCause> {
    let container = task.container_id();
    let seen = report.get(EXIT_CAUSES.key);
    let seen = seen.and_then(|fact| ExitCauses::find(fact, container));
    seen.or_else(|| {
        // An engine notices at once that a command has ended, but only after its next start that it has stopped one.
        let (engine_start, earlier) = EARLIER_CONTAINERS.get(report)?;
        let is_earlier = earlier.iter().any(|id| id == short(container));
        (is_earlier && task.since() >= engine_start).then_some(ExitCause::Stopped)
    })
}

pub fn short(container: &str) -> &str {
    container.get(..SHORT_ID).unwrap_or(container)
}

impl ExitCauses {
    pub fn signalled(&mut self, container: String) {
        self.signalled.insert(container);
    }

    pub fn is_signalled(&self, container: &str) -> bool {
        self.signalled.contains(container)
    }

    /// Forgets the signals that were sent to containers which are gone.
    pub fn retain_signals(&mut self, running: &[String]) {
        self.signalled
            .retain(|container| running.contains(container));
    }

    /// `is_shutdown`: the machine is shutting down, when systemd may signal containers without Docker's help.
    pub fn exited(&mut self, container: &str, is_shutdown: bool) {
        let cause = if self.signalled.remove(container) || is_shutdown {
            ExitCause::Stopped
        } else {
            ExitCause::ByItself
        };
        // Docker repeats the last events for a new subscriber, possibly without the signal.
        if self.exits.iter().all(|(id, _)| id != short(container)) {
            self.exits.push_back((short(container).to_owned(), cause));
        }
        if self.exits.len() > REMEMBERED {
            self.exits.pop_front();
        }
    }

    pub fn to_fact(&self) -> Vec<(String, ExitCause)> {
        self.exits.clone().into()
    }

    /// `None` if the fact does not mention the container.
    pub fn find(fact: &str, container: &str) -> Option<ExitCause> {
        let exits = (EXIT_CAUSES.decode)(fact)?;
        let found = exits.into_iter().find(|(id, _)| id == short(container));
        found.map(|(_, cause)| cause)
    }
}

#[cfg(test)]
mod tests {
    use super::ExitCause::{ByItself, Stopped};
    use super::*;

    #[test]
    fn only_an_exit_without_a_signal_or_a_shutdown_is_the_container_s_own() {
        let mut causes = ExitCauses::default();
        causes.signalled("stopped".into());
        for (container, is_shutdown) in [
            ("stopped", false),
            ("stopped", false),
            ("rebooted", true),
            ("0123456789abcdef", false),
        ] {
            causes.exited(container, is_shutdown);
        }
        let all = ["stopped", "rebooted", "0123456789abcdef", "running"];
        let found = all
            .map(|container| ExitCauses::find(&(EXIT_CAUSES.encode)(&causes.to_fact()), container));
        assert_eq!(found, [Some(Stopped), Some(Stopped), Some(ByItself), None]);
        for number in 0..REMEMBERED {
            causes.exited(&number.to_string(), false);
        }
        assert_eq!(
            ExitCauses::find(&(EXIT_CAUSES.encode)(&causes.to_fact()), "rebooted"),
            None
        );
    }
}
