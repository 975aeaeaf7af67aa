//! `/v1/swarmer/recover`, which `swarmer recover` calls.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmer_api::responses::Recovered;
use swarmer_cluster::recovery::RecoveryError;
use swarmer_core::model::NodeId;
use swarmer_http::base::{Outcome, Problem, Reply, Request};
use swarmer_runtime::task::{self, Chain};

use crate::http::Api;

const CONFIRMATION: Duration = Duration::from_secs(2);

/// `GET` returns the plan. `PUT` executes it if the body lists the IDs of exactly its lost servers.
pub(crate) async fn recover(api: Api, request: Request) -> Outcome {
    let not_member = "this node has not joined a cluster, so it has no state to recover. If its agent has just started, try again. Otherwise run `swarmer recover` on a surviving server, or `swarmer restore` if no server has survived";
    let recoveries = api.parts().recoveries.get().cloned();
    let recoveries = recoveries.ok_or_else(|| Problem::bad(not_member))?;
    let confirmed: Option<BTreeSet<NodeId>> = match request.method.as_str() {
        "PUT" => Some(serde_json::from_slice(&request.body).map_err(|_| {
            Problem::bad("the body must be a JSON array with the IDs of the lost servers")
        })?),
        _ => None,
    };
    // The recovery must not stop halfway when the client disconnects.
    let (done, result) = tokio::sync::oneshot::channel();
    let _ = task::spawn("recover", async move {
        let _ = done.send(recoveries.recover(confirmed.as_ref()).await);
    });
    match result.await.map_err(Problem::failed)? {
        Ok(plan) => Ok(Reply::json(&plan)),
        Err(RecoveryError::Refused(why)) => Err(Problem::Bad(why)),
        Err(error) => Err(Problem::Failed(Chain(&error).to_string())),
    }
}

/// The newest recovery that this node has followed, and whether the cluster accepts writes in its epoch.
pub(crate) async fn newest(api: Api) -> Outcome {
    let store = api.store();
    let recovery = store.recovery();
    let is_led = recovery.is_some() && store.is_replica() && store.contact().leader.is_some();
    let confirmed = tokio::time::timeout(CONFIRMATION, store.linearize());
    let is_writable = is_led && matches!(confirmed.await, Ok(Ok(())));
    let recovered = recovery.map(|recovery| Recovered {
        by: recovery.by.clone(),
        time: recovery.epoch.time,
        number: recovery.epoch.number,
        writable: is_writable && !store.is_before_epoch(),
    });
    Ok(Reply::json(&recovered))
}
