//! Limits what the holders of restricted tokens read: every JSON response to their GET requests is masked here.

use axum::body::to_bytes;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;
use swarmer_core::model::grant::Grant;
use swarmer_plan::access::previews;
use swarmer_plan::access::visibility::Mask;

use super::api::Api;
use super::reply::{JSON, Problem, Reply};
use super::request::Request;

/// These parameters select rows by their unmasked values, so the result would reveal those values.
const REVEALING_PARAMETERS: [&str; 2] = ["filter", "node-meta"];

pub(crate) fn check_query(request: &Request) -> Result<(), Problem> {
    let mut names = REVEALING_PARAMETERS.iter();
    match names.find(|name| request.query.has(name)) {
        Some(name) => Err(Problem::Denied(format!(
            "Permission denied: this token cannot use the parameter {name}"
        ))),
        None => Ok(()),
    }
}

pub(crate) async fn mask(api: &Api, grant: Grant, response: Response) -> Response {
    let media_type = response.headers().get(CONTENT_TYPE);
    if media_type.is_none_or(|media_type| media_type != JSON) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Ok(mut value) = serde_json::from_slice::<Value>(&body) else {
        return Problem::failed("cannot mask the response: it is not valid JSON").into_response();
    };
    // A plain string, such as the leader's address, is not masked, so that it never waits for the Docker Engine.
    if !value.is_string() {
        let services = api.features().swarm_services().await;
        let state = api.store().state();
        Mask::of_stacks(
            |stack| previews::sees_stack(&state, &grant, stack),
            services.as_deref(),
        )
        .response(&mut value);
    }
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, Reply::json(&value).body.into())
}

/// Refuses an argument with which a restricted caller could name another object of Docker's API.
pub fn check_name(request: &Request, name: &str) -> Result<(), Problem> {
    let is_name = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    if is_name || request.caller.grant.is_none() {
        Ok(())
    } else {
        Err(Problem::Bad(format!("{name:?} is not a valid name")))
    }
}
