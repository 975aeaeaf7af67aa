//! The events that tell how the Swarm was repaired.

use std::time::Duration;

use swarmer_core::model::{NewEvent, Subject};
use swarmer_core::plan::swarm::{Records, Source, Step};
use swarmer_core::state::State;

/// What this step does, if people want to know it. `silence`: for how long no engine has worked as a
/// manager.
pub(super) fn event(
    step: &Step,
    me: &str,
    silence: Duration,
    records: &Records,
    state: &State,
) -> Option<NewEvent> {
    let about = |engine: &str, what: &str| {
        let nodes = records.nodes.as_ref()?;
        let mut nodes = nodes.value.nodes.values();
        let name = &nodes.find(|node| node.swarm == engine)?.name;
        Some(NewEvent {
            what: format!("the Docker Engine on {name} {what}"),
            seen: String::new(),
            cause: state.events().absence(name),
            subject: Subject::Node(name.clone()),
        })
    };
    let swarm = |what: String, seen: String| {
        Some(NewEvent {
            subject: Subject::Cluster,
            what,
            seen,
            cause: None,
        })
    };
    match step {
        Step::Init(_) => swarm(format!("the Swarm was set up on {me}"), String::new()),
        Step::Revive(source, _) => {
            let from = match source {
                Source::Engine => "from that node's own Swarm state",
                Source::Copy => "from the newest snapshot of its state",
                Source::New => "as a new Swarm, since it had no services",
                Source::Adopted => "by adopting the Swarm that an operator chose",
            };
            let seen = format!(
                "the Swarm had no working manager for {} s",
                silence.as_secs()
            );
            swarm(format!("the Swarm was recovered on {me}, {from}"), seen)
        }
        Step::Promote(engine) => about(engine, "becomes a Swarm manager"),
        Step::Demote(engine) => about(engine, "is no longer a Swarm manager"),
        Step::Remove(engine) => about(engine, "was removed from the Swarm"),
        _ => None,
    }
}
