//! `/v1/event/*` (<https://developer.hashicorp.com/consul/api-docs/event>).

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use swarmer_core::model::{NodeId, Op, Reply as Committed, Topic, UserEvent};
use swarmer_core::state::State;

use super::filter::Pattern;
use crate::base::{Api, Outcome, Problem, Reply, Request, done, read};

fn view(event: &UserEvent, time: u64) -> Value {
    let payload = (!event.payload.is_empty()).then(|| STANDARD.encode(&event.payload));
    json!({
        "ID": event.id(),
        "Name": event.name,
        "Payload": payload,
        "NodeFilter": event.node_filter,
        "ServiceFilter": event.service_filter,
        "TagFilter": event.tag_filter,
        "Version": 1,
        "LTime": time,
    })
}

pub(crate) async fn fire(api: Api, request: Request) -> Outcome {
    api.check_dc(&request)?;
    let filter = |key| request.query.get(key).unwrap_or_default().to_owned();
    let mut event = UserEvent {
        random: uuid::Uuid::new_v4().as_u64_pair().0,
        name: request.argument("Missing name")?.to_owned(),
        payload: request.body.clone(),
        node_filter: filter("node"),
        service_filter: filter("service"),
        tag_filter: filter("tag"),
        ..UserEvent::default()
    };
    if event.size() > UserEvent::LIMIT {
        return Err(Problem::Failed(format!(
            "user event exceeds configured limit of {} bytes before encoding",
            UserEvent::LIMIT
        )));
    }
    event.nodes = receivers(&event, &api.store().state())?;
    let op = Op::UserEvent(Box::new(event.clone()));
    match api.write(&request, op).await? {
        Committed::Index(index) => event.index = index,
        other => drop(done(other)?),
    }
    Ok(Reply::json(&view(&event, 0)))
}

/// Returns the members that currently match the event's filters, or `None` if the event has no filter.
fn receivers(event: &UserEvent, state: &State) -> Result<Option<BTreeSet<NodeId>>, Problem> {
    let pattern = |text: &str, what: &str| {
        let pattern = Pattern::new(text);
        pattern.map_err(|error| Problem::Bad(format!("Invalid {what} filter: {error}")))
    };
    let node = pattern(&event.node_filter, "node")?;
    let service = pattern(&event.service_filter, "service")?;
    let tag = pattern(&event.tag_filter, "tag")?;
    let by_service = !event.service_filter.is_empty();
    let by_tag = !event.tag_filter.is_empty();
    if by_tag && !by_service {
        let text = "Cannot provide tag filter without service filter";
        return Err(Problem::Bad(text.into()));
    }
    if event.node_filter.is_empty() && !by_service {
        return Ok(None);
    }
    let fits = |pattern: &Pattern, text: &str| pattern.is_in(text) == Some(true);
    let has_service = |name: &str| {
        let mut services = state.catalog().services_of(name);
        services.any(|row| {
            let mut tags = row.tags.iter();
            fits(&service, &row.name) && (!by_tag || tags.any(|candidate| fits(&tag, candidate)))
        })
    };
    let found = state.members().filter(|member| {
        let name = member.name.as_str();
        fits(&node, name) && (!by_service || has_service(name))
    });
    Ok(Some(found.map(|member| member.id).collect()))
}

/// Lists the events for the node that the client sent its request to.
pub(crate) async fn list(api: Api, request: Request) -> Outcome {
    let node = api.asked_node(&request);
    let name = request.query.some("name");
    let is_wanted =
        |event: &&Arc<UserEvent>| event.is_for(node) && name.is_none_or(|name| event.name == name);
    // `consul watch` uses the index to skip the events that it has seen, so it must be the last event's index.
    let index = |state: &State| {
        let last = state.user_events().rev().find(is_wanted);
        last.map_or(1, |event| event.index)
    };
    let render = |state: &State| {
        let events = state.user_events().filter(is_wanted);
        let views: Vec<_> = events.map(|event| view(event, event.index)).collect();
        Ok(Reply::json(&views))
    };
    read(&api, &request, vec![Topic::UserEvents], index, render).await
}
