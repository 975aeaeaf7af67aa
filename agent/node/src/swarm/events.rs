//! The events that tell how the Swarm was repaired, and what failover did.

use std::time::Duration;

use swarmer_core::model::{NewEvent, Subject};
use swarmer_core::state::State;
use swarmer_plan::swarm::{FailoverReason, Records, Source, SwarmStep};

/// What this step does, if people want to know it. `silence`: for how long no engine has worked as a
/// manager.
pub(super) fn event(
    step: &SwarmStep,
    me: &str,
    silence: Duration,
    records: &Records,
    state: &State,
) -> Option<NewEvent> {
    let node_event = |engine: &str, what: &str| {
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
    let swarm = |what: String, seen: String| Some(NewEvent::new(Subject::Cluster, what, seen));
    match step {
        SwarmStep::Init(_) => swarm(format!("the Swarm was set up on {me}"), String::new()),
        SwarmStep::Recover(source, _) => {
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
        SwarmStep::Promote(engine) => node_event(engine, "becomes a Swarm manager"),
        SwarmStep::Demote(engine) => node_event(engine, "is no longer a Swarm manager"),
        SwarmStep::Remove(engine) => node_event(engine, "was removed from the Swarm"),
        _ => failover_event(step, records, state),
    }
}

/// The name of the Swarm node with the ID `engine`, or that ID if the node is not recorded.
pub(super) fn node_name(records: &Records, engine: &str) -> String {
    let mut nodes = records.nodes.iter().flat_map(|at| at.value.nodes.values());
    let node = nodes.find(|node| node.swarm == engine);
    node.map_or(engine, |node| &node.name).to_owned()
}

fn failover_event(step: &SwarmStep, records: &Records, state: &State) -> Option<NewEvent> {
    let event = |service: &str, what: String, seen: String, node: Option<&str>| NewEvent {
        subject: Subject::Service(service.to_owned()),
        what: format!("{service} {what}"),
        seen,
        cause: node.and_then(|node| state.events().absence(node)),
    };
    let change = match step {
        SwarmStep::SetTemporaryReplicas(change) => change,
        SwarmStep::DeclineFailover(declined) => {
            let node = node_name(records, &declined.node);
            let what = format!("gets no temporary replicas for its tasks on {node}");
            let seen = declined.reason.to_string();
            return Some(event(&declined.name, what, seen, Some(&node)));
        }
        _ => return None,
    };
    let asked = change.replicas.asked;
    let what = match change.replicas.stand_ins {
        0 => format!("no longer has temporary replicas: its replica count is {asked}"),
        1 => format!("has 1 temporary replica in addition to its {asked}"),
        count => format!("has {count} temporary replicas in addition to its {asked}"),
    };
    let seen = match &change.reason {
        FailoverReason::NodeUnreachable(node) => {
            let node = node_name(records, node);
            let seen =
                format!("the agent, the Docker Engine and the proxy on {node} do not answer");
            return Some(event(&change.name, what, seen, Some(&node)));
        }
        FailoverReason::ForgottenTask => {
            "Swarm does not schedule a pending task although a node has room for it"
        }
        FailoverReason::Scaled => "an operator scaled the service during the failover",
        FailoverReason::HalfWay => "an agent had stopped in the middle of this change",
        FailoverReason::NoLongerNeeded => "",
        FailoverReason::Surplus => return None,
    };
    Some(event(&change.name, what, seen.to_owned(), None))
}
