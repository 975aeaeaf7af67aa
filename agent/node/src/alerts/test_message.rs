//! `swarmer alert test`. Any server may have to send alerts, so each one sends a test message.

use std::time::Duration;

use futures_util::future::join_all;
use swarmer_api::responses::AlertTest;
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::peers::messages::Open;
use swarmer_cluster::peers::{epoch, inventory};
use swarmer_cluster::store::Store;
use swarmer_core::model::{Member, NodeId, Role};
use swarmer_plan::alerts::targets::Target;
use swarmer_plan::alerts::{HEARTBEAT_NAME, Message};
use swarmer_runtime::pki::DataKey;
use swarmer_runtime::rpc::{FrameStream, RpcError};
use swarmer_runtime::task::clock;

use super::send;

/// Longer than an attempt to deliver, and shorter than the command line waits.
const TIMEOUT: Duration = Duration::from_secs(25);

/// Sends a test message from this server.
pub(crate) async fn send_own(
    node: &LocalNode,
    key: &DataKey,
    name: &str,
    target: &Target,
) -> AlertTest {
    let cluster = format!("{}:{}", node.stack, node.dc);
    let message = Message::test(&cluster, node.name.as_str(), clock::unix_millis());
    let sent = match name {
        HEARTBEAT_NAME => send::heartbeat(key, target).await,
        _ => send::send(key, target, &message).await,
    };
    AlertTest {
        name: name.to_owned(),
        server: node.name.to_string(),
        error: sent.err().map(|error| error.cause),
    }
}

/// Answers [`Open::AlertTest`].
pub(crate) async fn serve(
    node: &LocalNode,
    key: &DataKey,
    name: &str,
    target: &str,
    mut stream: FrameStream,
) -> Result<(), RpcError> {
    if let Ok(target) = serde_json::from_str(target) {
        let result = send_own(node, key, name, &target).await;
        let answer = serde_json::to_vec(&result).unwrap_or_default();
        stream.sink.send(answer).await?;
    }
    stream.sink.close().await;
    Ok(())
}

/// Asks all servers but `own` to send a test message. Returns their results, and the servers that have not answered.
pub(crate) async fn ask_others(
    store: &Store,
    own: NodeId,
    name: &str,
    target: &Target,
) -> (Vec<AlertTest>, Vec<String>) {
    let state = store.state();
    let mut servers: Vec<_> = state.members().collect();
    servers.retain(|member| member.role == Role::Server && member.id != own);
    servers.sort_by_key(|server| &server.name);
    let requests: Vec<_> = servers
        .iter()
        .map(|server| ask(store, server, name, target))
        .collect();
    let mut results = Vec::new();
    let mut untested = Vec::new();
    for (answer, server) in join_all(requests).await.into_iter().zip(servers) {
        match answer {
            Some(result) => results.push(result),
            None => untested.push(server.name.to_string()),
        }
    }
    (results, untested)
}

async fn ask(store: &Store, server: &Member, name: &str, target: &Target) -> Option<AlertTest> {
    let tls = epoch::stating(store.member_tls()?, store);
    let open = Open::AlertTest {
        name: name.to_owned(),
        target: serde_json::to_string(target).ok()?,
    };
    let answer = inventory::request_within(server, tls, open, TIMEOUT).await;
    answer
        .inspect_err(|error| tracing::debug!(node = %server.name, %error, "cannot ask a server to test an alert target"))
        .ok()
}
