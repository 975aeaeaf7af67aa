//! `/v1/catalog/register` and `/v1/catalog/deregister`, for hosts without an agent.

use aws_lc_rs::digest;
use swarmer_core::model::{CheckRow, CheckStatus, NodeId, NodeRow, Op, Registration, ServiceRow};
use swarmer_core::state::State;

use super::check_input::{parse_definition, parse_status};
use super::service_input::{check_meta, parse_catalog_service};
use crate::base::{Api, Object, Outcome, Problem, Reply, Request, done};

pub(crate) async fn register(api: Api, request: Request) -> Outcome {
    let input = Object::parse(&request.body)?;
    let node = named_node(&api, &input)?;
    for (what, text) in names(&input)? {
        if text.chars().any(char::is_control) {
            return Err(Problem::Failed(format!(
                "Invalid {what}: {text:?} has a control character"
            )));
        }
    }
    let skip_node_update = input.flag("SkipNodeUpdate")?;
    if input.text("Address")?.is_empty() && !skip_node_update {
        return Err(Problem::failed(
            "Must provide address if SkipNodeUpdate is not set",
        ));
    }
    let state = api.store().state();
    let registration = Registration {
        node: node_row(&state, &input, &node, "NodeMeta")?,
        skip_node_update,
        services: service_rows(&input, &node)?,
        checks: check_rows(&input, &node)?,
    };
    drop(state);
    let op = Op::Register(Box::new(registration));
    done(api.write(&request, op).await?)?;
    Ok(Reply::json(&true))
}

pub(crate) async fn deregister(api: Api, request: Request) -> Outcome {
    let input = Object::parse(&request.body)?;
    let node = named_node(&api, &input)?;
    let op = Op::Deregister {
        service: input.nonempty_text("ServiceID")?,
        check: input.nonempty_text("CheckID")?,
        node,
    };
    done(api.write(&request, op).await?)?;
    Ok(Reply::json(&true))
}

/// Returns the names and ids in a registration, each with a label for error messages.
fn names(input: &Object) -> Result<Vec<(&'static str, String)>, Problem> {
    let mut names = vec![("node", input.text("Node")?)];
    if let Some(service) = input.object("Service")? {
        names.push(("service", service.text("Service")?));
        names.push(("service ID", service.text("ID")?));
    }
    let one = input.object("Check")?;
    for check in one.into_iter().chain(input.objects("Checks")?) {
        names.push(("check", check.text("CheckID")?));
    }
    Ok(names)
}

/// The name of the node that the request is about, which must be in this data center.
fn named_node(api: &Api, input: &Object) -> Result<String, Problem> {
    let dc = input.text("Datacenter")?;
    if !dc.is_empty() && !dc.eq_ignore_ascii_case(api.node().dc.as_str()) {
        return Err(Problem::failed("No path to datacenter"));
    }
    let node = input.nonempty_text("Node")?;
    node.ok_or_else(|| Problem::failed("Must provide node"))
}

/// The row of `node`, with its metadata under the key `meta`.
pub(crate) fn node_row(
    state: &State,
    input: &Object,
    node: &str,
    meta: &str,
) -> Result<NodeRow, Problem> {
    let before = state.catalog().node(node);
    let id = match (input.text("ID")?, before) {
        (text, _) if !text.is_empty() => text
            .parse()
            .map_err(|error| Problem::Failed(format!("Bad node ID: {error}")))?,
        (_, Some(row)) => row.id,
        _ => id_from_name(node),
    };
    let meta = input.map(meta)?;
    check_meta(&meta).map_err(|why| Problem::Failed(format!("Invalid Node Meta: {why}")))?;
    Ok(NodeRow {
        id,
        name: before.map_or_else(|| node.to_owned(), |row| row.name.clone()),
        address: input.text("Address")?,
        tagged_addresses: input.map("TaggedAddresses")?,
        meta,
        // Only agents own the rows of their nodes.
        owner: None,
        create_index: 0,
        modify_index: 0,
    })
}

/// Every node needs an id: Traefik uses it as a key. The id of a host without an agent is made from
/// its name, so it is always the same: a UUID as in RFC 9562 section 5.8.
fn id_from_name(node: &str) -> NodeId {
    let name = format!("swarmer node {}", node.to_lowercase());
    let hash = digest::digest(&digest::SHA256, name.as_bytes());
    let mut bytes = [0u8; 16];
    bytes.copy_from_slice(&hash.as_ref()[..16]);
    NodeId(uuid::Builder::from_custom_bytes(bytes).into_uuid())
}

fn service_rows(input: &Object, node: &str) -> Result<Vec<ServiceRow>, Problem> {
    let Some(given) = input.object("Service")? else {
        return Ok(Vec::new());
    };
    let name = given.text("Service")?;
    let id = given.text("ID")?;
    match (name.is_empty(), id.is_empty()) {
        (true, true) => Ok(Vec::new()),
        (true, false) => Err(Problem::failed(
            "Must provide service name (Service.Service) when service ID is provided",
        )),
        _ => Ok(vec![parse_catalog_service(&given, name, node)?]),
    }
}

fn check_rows(input: &Object, node: &str) -> Result<Vec<CheckRow>, Problem> {
    let one = input.object("Check")?;
    let all = one.into_iter().chain(input.objects("Checks")?);
    all.filter(|check| !check.is_empty())
        .map(|check| check_row(&check, node))
        .collect()
}

pub(crate) fn check_row(input: &Object, node: &str) -> Result<CheckRow, Problem> {
    let id = input.text("CheckID")?;
    let name = input.text("Name")?;
    let on = input.text("Node")?;
    if !on.is_empty() && !on.eq_ignore_ascii_case(node) {
        return Err(Problem::Failed(format!(
            "Node name for check {on:?} does not match register node name {node:?}"
        )));
    }
    let definition = match input.object("Definition")? {
        Some(definition) => parse_definition(&definition)?,
        None => Default::default(),
    };
    let kind = match input.text("Type")? {
        given if !given.is_empty() => given,
        _ if !definition.http.is_empty() => "http".into(),
        _ if !definition.tcp.is_empty() => "tcp".into(),
        _ if !definition.ttl.is_empty() => "ttl".into(),
        none => none,
    };
    let status = input.text("Status")?;
    let wrong = format!("Invalid check status: '{status}'");
    Ok(CheckRow {
        node: node.to_owned(),
        check_id: if id.is_empty() { name.clone() } else { id },
        name,
        status: parse_status(&status, &wrong)?.unwrap_or(CheckStatus::Critical),
        notes: input.text("Notes")?,
        output: input.text("Output")?,
        service_id: input.text("ServiceID")?,
        service_name: String::new(),
        service_tags: Vec::new(),
        kind,
        definition,
        create_index: 0,
        modify_index: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_an_agent_always_gets_the_same_id() {
        assert_eq!(id_from_name("Web-1"), id_from_name("web-1"));
        assert_ne!(id_from_name("web-1"), id_from_name("web-2"));
        assert_eq!(id_from_name("x").0.get_version_num(), 8);
    }
}
