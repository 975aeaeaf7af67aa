//! Adds the remedy to those errors of the agent's own requests that a missing HTTP proxy or CA causes.

use swarmer_plan::outbound::Obstacle;
use swarmer_runtime::http_client::{Cause, HttpError, Proxies};

pub(crate) fn advice(error: &HttpError) -> Option<&'static str> {
    let obstacle = match &error.cause {
        Cause::Connect(_) | Cause::ConnectTimeout(_) => Obstacle::NoConnection,
        other => Obstacle::find(&other.to_string())?,
    };
    obstacle.advice(&error.at, Proxies::from_environment().is_set())
}
