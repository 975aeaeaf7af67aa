//! A Swarm task, and the choice of the replica that a command enters.

use swarmer_core::model::UnixMillis;

use super::Obstacle;
use crate::spec;
use crate::spec::task::TaskState;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Task {
    pub id: String,
    pub service_id: String,
    /// 0 for the tasks of a global service.
    pub slot: u64,
    /// The node's ID in the Swarm. It is empty until the task is assigned.
    pub node: String,
    /// Empty until the node has created the container.
    pub container: String,
    /// In Docker's words, such as `running`.
    pub state: String,
    /// Swarm wants the task to keep running.
    pub is_wanted: bool,
    pub has_tty: bool,
    pub error: String,
    /// When the task was created, and when it entered its state.
    pub created: UnixMillis,
    pub since: UnixMillis,
}

impl Task {
    /// Reads Docker's tasks, and sorts them by age, oldest first.
    pub fn list(listed: &[spec::Task]) -> Vec<Self> {
        let mut tasks: Vec<Self> = listed.iter().map(Self::of).collect();
        tasks.sort_by_key(|task| task.created);
        tasks
    }

    fn of(task: &spec::Task) -> Self {
        Self {
            id: task.id().to_owned(),
            service_id: task.service_id().to_owned(),
            slot: task.slot(),
            node: task.node_id().to_owned(),
            container: task.container_id().to_owned(),
            state: task.raw_state_name().to_owned(),
            is_wanted: task.is_wanted(),
            has_tty: task.container().has_tty(),
            error: task.error().to_owned(),
            created: task.created(),
            since: task.since(),
        }
    }

    pub fn state(&self) -> TaskState {
        TaskState::parse(&self.state)
    }

    /// A task stays in the state `starting` until its health check has passed.
    pub fn is_running(&self) -> bool {
        self.state().is_started() && !self.container.is_empty()
    }

    /// A manager rejects or orphans a task without waiting for its container. All other ends are reported by its node.
    pub fn may_have_running_container(&self) -> bool {
        use TaskState::{Complete, Failed, Shutdown};
        let has_exited = matches!(self.state(), Complete | Failed | Shutdown);
        !has_exited && !self.container.is_empty()
    }

    /// Whether Swarm has given the task up, as opposed to the task ending by itself.
    pub fn was_given_up(&self) -> bool {
        !self.is_wanted && !matches!(self.state(), TaskState::Complete | TaskState::Failed)
    }

    pub fn has_ended(&self) -> bool {
        self.state().is_final()
    }
}

/// Chooses the replica with this index, or else the first healthy one on a reachable node.
pub fn choose_replica<'t>(
    service: &str,
    tasks: &'t [Task],
    index: Option<u64>,
    is_reachable: impl Fn(&str) -> bool,
) -> Result<&'t Task, Obstacle> {
    let running = tasks.iter().filter(|task| task.is_running());
    let mut running: Vec<&Task> = running.collect();
    // The tasks of a global service have no slots, so they are counted in the order of their nodes.
    running.sort_by(|left, other| (left.slot, &left.node).cmp(&(other.slot, &other.node)));
    let numbered = running
        .into_iter()
        .zip(1..)
        .map(|(task, position)| match task.slot {
            0 => (position, task),
            slot => (slot, task),
        });
    let candidates = numbered.filter(|(number, _)| index.is_none_or(|index| index == *number));
    let best = candidates.min_by_key(|(_, task)| {
        (
            !is_reachable(&task.node),
            !task.is_wanted,
            task.state() != TaskState::Running,
        )
    });
    let replica = index.map_or("replica".to_owned(), |index| format!("replica {index}"));
    best.map(|(_, task)| task).ok_or_else(|| {
        Obstacle::new(
            format!("{service} has no running {replica}"),
            format!("Run `swarmer ps {service}` to see its tasks, or `swarmer logs {service}` to see their output."),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads tasks of the form `ID SLOT NODE STATE`. An ID in upper case is being replaced.
    fn tasks(text: &str) -> Vec<Task> {
        let task = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            Task {
                id: words[0].into(),
                slot: words[1].parse().unwrap(),
                node: words[2].into(),
                state: words[3].into(),
                container: "c".into(),
                is_wanted: words[0] == words[0].to_lowercase(),
                ..Task::default()
            }
        };
        text.split(", ").map(task).collect()
    }

    #[test]
    fn the_first_healthy_replica_on_a_reachable_node_is_chosen() {
        for (listed, index, expected) in [
            ("b 2 n running, a 1 n running", None, Some("a")),
            ("b 2 n running, a 1 n running", Some(2), Some("b")),
            ("b 2 n running, a 1 n running", Some(3), None),
            ("a 1 dead running, b 2 n running", None, Some("b")),
            ("a 1 dead running, b 2 n running", Some(1), Some("a")),
            ("a 1 n starting, b 2 n running", None, Some("b")),
            ("a 1 n starting", None, Some("a")),
            ("A 1 n running, b 1 n running", Some(1), Some("b")),
            ("A 1 n failed, b 1 n ready", None, None),
            ("b 0 n2 running, a 0 n1 running", Some(2), Some("b")),
        ] {
            let tasks = tasks(listed);
            let chosen = choose_replica("web", &tasks, index, |node| node != "dead");
            assert_eq!(chosen.ok().map(|task| &*task.id), expected, "{listed}");
        }
    }
}
