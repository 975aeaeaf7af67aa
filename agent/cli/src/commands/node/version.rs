//! `swarmer version`.

use serde_json::{Value, json};

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;

const OURS: &str = env!("CARGO_PKG_VERSION");

pub(crate) async fn run(connect: &Connect<'_>) -> Result<(), Failure> {
    // Works without an agent, too.
    let agent: Result<Value, Failure> =
        async { connect::read(&connect.client()?, "/v1/agent/version").await }.await;
    let agent = agent.ok().and_then(|answer| {
        let whole = answer.get("HumanVersion")?.as_str()?;
        let (_, ours) = whole.split_once("swarmer.")?;
        Some(ours.to_owned())
    });
    if connect.json() {
        return output::json(&json!({"program": OURS, "agent": agent}));
    }
    match agent {
        Some(agent) => output::line(&format!("swarmer {OURS}, the agent is {agent}")),
        None => output::line(&format!("swarmer {OURS}, no agent answers")),
    }
}
