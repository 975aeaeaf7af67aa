//! Which role may ask what (rule T6). What is not listed is denied. Who may change what, the server
//! decides that proposes the change: [`swarmer_plan::write_access`].

use swarmer_cluster::peers::messages::{Call, CallError, Open};
use swarmer_core::model::{NodeId, Role};

fn denied(role: Role, act: &str) -> CallError {
    CallError::Denied(format!("role {role} may not {act}"))
}

pub fn call(role: Role, node: NodeId, call: &Call) -> Result<(), CallError> {
    match (role, call) {
        (_, Call::Moved(member)) if member.id != node => {
            Err(denied(role, "change the address of another node"))
        }
        (Role::Server, _) => Ok(()),
        // By this id the proposing server knows who asks.
        (Role::Worker, Call::Write(request, ..)) if request.node != node => {
            Err(denied(role, "write with another node's request id"))
        }
        (
            Role::Worker,
            Call::Write(..)
            | Call::Ask(_)
            | Call::Http(_)
            | Call::Renew(_)
            | Call::Servers
            | Call::Fsync
            | Call::Moved(_),
        ) => Ok(()),
        (Role::Worker, Call::Raft(..)) => Err(denied(role, "send Raft messages")),
        (Role::Worker, Call::ReadIndex | Call::Lease(_) | Call::UnreachableNodes(_)) => {
            Err(denied(role, "make RPC calls that are reserved for servers"))
        }
        (Role::Operator, _) => Err(denied(role, "connect to the RPC port: use the HTTPS API")),
    }
}

pub fn stream(role: Role, open: &Open) -> Result<(), CallError> {
    match (role, open) {
        (Role::Server, _) | (Role::Worker, Open::Lease(..) | Open::Follow | Open::Recovery) => {
            Ok(())
        }
        (Role::Worker, Open::Append(_) | Open::Snapshot(..)) => {
            Err(denied(role, "send Raft messages"))
        }
        (Role::Worker, Open::SwarmCopy(_)) => Err(denied(role, "read the Swarm's state")),
        (Role::Worker, Open::Volume) => Err(denied(role, "send volume commands")),
        (Role::Worker, Open::Inventory(_)) => Err(denied(role, "ask for a node's images")),
        (Role::Worker, Open::Pull { .. }) => Err(denied(role, "make a node pull an image")),
        (Role::Worker, Open::Push { .. }) => Err(denied(role, "make a node push an image")),
        (Role::Worker, Open::AlertTest { .. }) => Err(denied(role, "test an alert target")),
        (Role::Worker, Open::Confirm(_) | Open::HealthOutput(_)) => {
            Err(denied(role, "ask about a node's containers"))
        }
        (Role::Operator, _) => Err(denied(role, "connect to the RPC port: use the HTTPS API")),
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{BootId, KvOp, Op, RequestId, Requester};

    use super::*;

    const ME: NodeId = NodeId::from_u128(7);

    #[test]
    fn t6_workers_may_not_read_the_index_or_ask_in_another_nodes_name() {
        let boot = BootId(1);
        let settled = 0;
        let request = RequestId {
            node: ME,
            boot,
            seq: 1,
            settled,
        };
        let key = "a".to_owned();
        let op = Op::Kv(KvOp::Delete { key, cas: None });
        let write = Call::Write(request, Requester::Agent, op);
        assert!(call(Role::Worker, ME, &write).is_ok());
        assert!(call(Role::Worker, NodeId::from_u128(9), &write).is_err());
        assert!(call(Role::Server, NodeId::from_u128(9), &write).is_ok());
        assert!(call(Role::Operator, ME, &write).is_err());
        assert!(call(Role::Worker, ME, &Call::ReadIndex).is_err());
        assert!(call(Role::Server, ME, &Call::ReadIndex).is_ok());
    }

    #[test]
    fn t6_only_servers_may_ask_for_a_nodes_images_and_containers() {
        let image = String::new();
        let login = String::new();
        let push = Open::Push {
            image: String::new(),
            architecture: String::new(),
            target: String::new(),
        };
        for open in [
            Open::Inventory(Vec::new()),
            Open::Pull { image, login },
            push,
            Open::Confirm(Vec::new()),
            Open::HealthOutput(String::new()),
            Open::AlertTest {
                name: String::new(),
                target: String::new(),
            },
        ] {
            assert!(stream(Role::Server, &open).is_ok());
            assert!(stream(Role::Worker, &open).is_err());
            assert!(stream(Role::Operator, &open).is_err());
        }
    }
}
