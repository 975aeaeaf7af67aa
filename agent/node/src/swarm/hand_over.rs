//! While engines have different versions, a newer one is to lead the Swarm.

use std::fs;
use std::path::Path;

use serde_json::Value;
use swarmer_plan::swarm::{Leadership, Records, leadership, may_return};

use super::{EngineUnit, WorkError};

/// Where the engine keeps through which manager it has joined.
const STATE: &str = "swarm/docker-state.json";

/// Who leads the Swarm, as one of its managers sees it.
pub enum Seat {
    /// The newest engine.
    Newest,
    /// An older one, on the node with this name.
    Outdated(String),
    /// An older one, and the managers can't change now.
    MustStay,
}

#[derive(Debug, thiserror::Error)]
pub enum HandOverError {
    #[error(transparent)]
    Work(#[from] WorkError),
    #[error(
        "this node is not the Swarm's leader, or the Swarm's managers cannot be changed right now"
    )]
    NotNow,
    #[error("Docker is being stopped on another server: try again later")]
    AnotherStops,
    /// Docker asks no other manager when the engine is promoted again.
    #[error(
        "cannot demote this Swarm manager: Docker could not promote it again, because {0}, through which it \
         joined the Swarm, is gone"
    )]
    CanNotReturn(String),
}

impl EngineUnit {
    pub async fn swarm_leader(&self) -> Result<Seat, WorkError> {
        let swarm = self.engine.swarm().await?;
        let leader = match leadership(&swarm) {
            Leadership::IsNewest => return Ok(Seat::Newest),
            Leadership::MustStay => return Ok(Seat::MustStay),
            Leadership::Outdated(leader) => leader,
        };
        let state = self.store.state();
        let nodes = Records::read(&state)?.nodes;
        let mut nodes = nodes.iter().flat_map(|at| &at.value.nodes);
        let member = nodes.find(|(_, entry)| entry.swarm == leader.id);
        Ok(member.map_or(Seat::MustStay, |(id, _)| Seat::Outdated(state.name_of(*id))))
    }

    /// Demotes this node's engine, which leads the Swarm though another manager has a newer one. Docker itself
    /// chooses the next leader: the manager that it has reached for the longest time. So it may take several of
    /// these until a newer one leads. The agents promote this engine again, as after a restart.
    pub async fn give_up_leadership(&self) -> Result<(), HandOverError> {
        let own = self.engine.info().await.map_err(WorkError::from)?;
        let swarm = self.engine.swarm().await.map_err(WorkError::from)?;
        match leadership(&swarm) {
            Leadership::Outdated(leader) if leader.id == own.node => {}
            _ => return Err(HandOverError::NotNow),
        }
        let remembered = joined_through(Path::new(&own.root));
        let remembered = remembered.ok_or(HandOverError::NotNow)?;
        if !may_return(&swarm, &own.node, &remembered) {
            return Err(HandOverError::CanNotReturn(remembered));
        }
        // Before the demotion, since the next leader would promote this engine again at once.
        if !self.announce(true).await? {
            return Err(HandOverError::AnotherStops);
        }
        self.demote(&own).await?;
        tracing::info!("gave up the Swarm's leadership: another manager has a newer Docker Engine");
        Ok(())
    }
}

/// `address:port`, or empty; `None`: that can't be read.
fn joined_through(root: &Path) -> Option<String> {
    let state = fs::read(root.join(STATE)).ok()?;
    let state: Value = serde_json::from_slice(&state).ok()?;
    Some(state["RemoteAddr"].as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_engine_s_own_state_says_through_whom_it_has_joined() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(joined_through(root.path()), None);
        fs::create_dir(root.path().join("swarm")).unwrap();
        for (state, expected) in [
            (
                r#"{"LocalAddr":"","RemoteAddr":"10.77.0.11:2377","JoinInProgress":false}"#,
                Some("10.77.0.11:2377"),
            ),
            (r#"{"LocalAddr":"10.77.0.11","RemoteAddr":""}"#, Some("")),
            (r#"{"LocalAddr":"#, None),
            ("{}", None),
        ] {
            fs::write(root.path().join(STATE), state).unwrap();
            assert_eq!(joined_through(root.path()).as_deref(), expected, "{state}");
        }
    }
}
