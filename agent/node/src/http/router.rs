//! The API's table of contents: each path, who may use it, and what answers each method. It makes the
//! router, `docs/interface/http.txt` and the OpenAPI document.

use axum::Router;

use super::base::{Api, Outcome, Problem, Reply, Request};
use super::consul::{
    agent_checks, agent_info, agent_services, autopilot, catalog, health, kv, left_out, machine,
    queries, register, session, status, txn, user_events,
};
use super::endpoint::{Endpoint, api, here, open, operator};
use super::swarmer::{
    cluster_status, images, logins, members, metrics, metrics_json, openapi, proxy, snapshots,
    stacks, swarm_services, this_agent, tokens, ui, upgrades, volumes,
};

/// The largest KV value, as in Consul.
pub(crate) const VALUE_LIMIT: usize = 512 * 1024;
/// The largest value fits, in base64.
const TXN_LIMIT: usize = 2 * VALUE_LIMIT;
/// A Compose file with its configs and secrets, which are 500 kB each at most.
const STACK_LIMIT: usize = 16 * 1024 * 1024;
/// Snapshots are read into memory before they are restored.
const SNAPSHOT_LIMIT: usize = 1024 * 1024 * 1024;

const ALL: &str = "GET,PUT,POST,DELETE";
const FORCE: &[(&str, &str)] = &[("force", "what it loses, as the answer to GET says")];

#[rustfmt::skip] // A line is an endpoint.
fn keys() -> Vec<Endpoint> {
    vec![
        api("/v1/kv/{key}").relays_reads().up_to(VALUE_LIMIT).on("GET", kv::get).on("PUT", kv::put).on("DELETE", kv::delete),
        api("/v1/txn").up_to(TXN_LIMIT).on("PUT", txn::run),
        api("/v1/session/create").on("PUT", session::create),
        api("/v1/session/destroy/{id}").on("PUT", session::destroy),
        api("/v1/session/renew/{id}").on("PUT", session::renew),
        api("/v1/session/info/{id}").relayed().on("GET", session::info),
        api("/v1/session/node/{node}").relayed().on("GET", session::of_node),
        api("/v1/session/list").relayed().on("GET", session::list),
        api("/v1/event/fire/{name}").on("PUT", user_events::fire),
        api("/v1/event/list").relayed().on("GET", user_events::list),
    ]
}

#[rustfmt::skip]
fn catalog_and_health() -> Vec<Endpoint> {
    vec![
        api("/v1/catalog/register").on("PUT", register::register),
        api("/v1/catalog/deregister").on("PUT", register::deregister),
        api("/v1/catalog/datacenters").on("GET", catalog::datacenters),
        api("/v1/catalog/nodes").relayed_unless_stale().on("GET", catalog::nodes),
        api("/v1/catalog/services").relayed_unless_stale().on("GET", catalog::services),
        api("/v1/catalog/service/{name}").relayed_unless_stale().on("GET", catalog::service),
        api("/v1/catalog/connect/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/catalog/node/{node}").relayed_unless_stale().on("GET", catalog::node),
        api("/v1/catalog/node-services/{node}").relayed_unless_stale().on("GET", catalog::node_services),
        api("/v1/catalog/gateway-services/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/health/node/{node}").relayed_unless_stale().on("GET", health::node),
        api("/v1/health/checks/{service}").relayed_unless_stale().on("GET", health::checks),
        api("/v1/health/service/{name}").relayed_unless_stale().on("GET", health::service),
        api("/v1/health/connect/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/health/ingress/{name}").relayed_unless_stale().on("GET", catalog::nothing),
        api("/v1/health/state/{state}").relayed_unless_stale().on("GET", health::state),
        api("/v1/query/{id}").relays_reads().on("GET,POST,PUT,DELETE", queries::serve),
    ]
}

#[rustfmt::skip]
fn agent() -> Vec<Endpoint> {
    vec![
        api("/v1/agent/self").on("GET", agent_info::me),
        api("/v1/agent/version").on("GET", agent_info::version),
        api("/v1/agent/members").on("GET", agent_info::members),
        api("/v1/agent/host").on("GET", machine::host),
        api("/v1/agent/metrics").on("GET", metrics_json::serve),
        operator("/v1/agent/monitor").on("GET", this_agent::monitor),
        operator("/v1/agent/reload").on("PUT", this_agent::reload),
        api("/v1/agent/join/{address}").on("PUT", agent_info::join),
        operator("/v1/agent/leave").on("PUT", members::leave),
        operator("/v1/agent/force-leave/{node}").on("PUT", members::remove),
        here("/v1/agent/maintenance").on("PUT", agent_checks::node_maintenance),
        api("/v1/agent/services").on("GET", agent_services::list),
        api("/v1/agent/service/{id}").on("GET", agent_services::one),
        here("/v1/agent/service/register").on("PUT", agent_services::register),
        here("/v1/agent/service/deregister/{id}").on("PUT", agent_services::deregister),
        here("/v1/agent/service/maintenance/{id}").on("PUT", agent_services::maintenance),
        api("/v1/agent/health/service/id/{id}").on("GET", agent_services::health_by_id),
        api("/v1/agent/health/service/name/{name}").on("GET", agent_services::health_by_name),
        api("/v1/agent/checks").on("GET", agent_checks::list),
        here("/v1/agent/check/register").on("PUT", agent_checks::register),
        here("/v1/agent/check/deregister/{id}").on("PUT", agent_checks::deregister),
        here("/v1/agent/check/pass/{id}").on("PUT", agent_checks::pass),
        here("/v1/agent/check/warn/{id}").on("PUT", agent_checks::warn),
        here("/v1/agent/check/fail/{id}").on("PUT", agent_checks::fail),
        here("/v1/agent/check/update/{id}").on("PUT", agent_checks::update),
    ]
}

#[rustfmt::skip]
fn others_of_consul() -> Vec<Endpoint> {
    vec![
        api("/v1/operator/raft/configuration").on("GET", autopilot::raft_configuration),
        api("/v1/operator/autopilot/configuration").on("GET", autopilot::configuration),
        api("/v1/operator/autopilot/health").on("GET", autopilot::health),
        api("/v1/operator/autopilot/state").on("GET", autopilot::state),
        api("/v1/status/leader").on("GET", status::leader),
        api("/v1/status/peers").on("GET", status::peers),
        operator("/v1/snapshot").up_to(SNAPSHOT_LIMIT).on("GET", snapshots::save).on("PUT", snapshots::restore),
        api("/v1/agent/token/{kind}").on("PUT", acl_off),
        api("/v1/acl/{anything}").on(ALL, acl_off),
        api("/v1/connect/{anything}").on(ALL, no_connect),
        api("/v1/agent/connect/{anything}").on(ALL, no_connect),
        api("/v1/config").on("PUT", no_connect),
        api("/v1/config/{anything}").on("GET,DELETE", no_connect),
        api("/metrics").on("GET,HEAD", metrics::serve),
        open("/healthz").on("GET,HEAD", metrics::healthz),
        open("/.well-known/acme-challenge/{token}").relayed().on("GET", proxy::challenge),
        open("/ui/{file}").on("GET,HEAD", ui::serve),
        open("/").on("GET,HEAD", root),
    ]
}

#[rustfmt::skip]
fn swarmers() -> Vec<Endpoint> {
    vec![
        api("/v1/swarmer/status")
            .on("GET", cluster_status::status).says("The cluster's members, and what is wrong"),
        api("/v1/swarmer/services").relayed_unless_stale()
            .on("GET", cluster_status::services).says("Every service, with the node and the health of each instance").query(&[
                ("index", "waits until something has changed since this X-Consul-Index"),
                ("wait", "how long at most, as in 20s"),
            ]),
        api("/v1/swarmer/events").relayed()
            .on("GET", cluster_status::events).says("What changed, and why; the newest first").query(&[
                ("subject", "a node or service, with what led to its events"),
                ("limit", "how many, otherwise 200"),
            ]),
        api("/v1/swarmer/ca").relayed()
            .on("GET", cluster_status::ca).says("The CA's certificate"),
        api("/v1/swarmer/openapi.json")
            .on("GET", openapi::serve).says("This document"),
        operator("/v1/swarmer/page/code")
            .on("PUT", logins::code).says("An address that opens the web page as an operator, once"),
        open("/v1/swarmer/page/login")
            .on("PUT", logins::login).says("Gives a token for an hour; the body is the address's code"),
        operator("/v1/swarmer/tokens")
            .on("GET", tokens::list).says("Join tokens, without their secrets"),
        operator("/v1/swarmer/tokens/create")
            .on("PUT", tokens::create).says("Makes a token; it is shown this once").body(r#"{"Role": "worker", "Description": ""}"#),
        operator("/v1/swarmer/tokens/rotate")
            .on("PUT", tokens::rotate).says("Makes a token, and revokes all others of its role").body(r#"{"Role": "worker"}"#),
        operator("/v1/swarmer/tokens/revoke/{id}")
            .on("PUT", tokens::revoke).says("Revokes a token"),
    ]
}

#[rustfmt::skip]
fn members_and_machines() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/members/remove/{node}")
            .on("GET", members::remove).says("What it costs to remove a node")
            .on("PUT", members::remove).says("Removes a node that will not come back").query(FORCE),
        operator("/v1/swarmer/members/expect/{voters}")
            .on("GET", members::expect).says("What it costs if so many servers vote")
            .on("PUT", members::expect).says("Sets how many servers vote").query(FORCE),
        operator("/v1/swarmer/leave")
            .on("GET", members::leave).says("What it costs if this node leaves")
            .on("PUT", members::leave).says("Lets this node leave the cluster for good").query(FORCE),
        operator("/v1/swarmer/upgrade/finish")
            .on("PUT", upgrades::finish).says("Says that no node will go back to an older version"),
        operator("/v1/swarmer/upgrade/roll")
            .on("GET", upgrades::roll).says("How far `swarmer upgrade` is in replacing the machines")
            .on("PUT", upgrades::keep_roll).says("Keeps that, for the command that drives it"),
        operator("/v1/swarmer/upgrade/package")
            .on("GET", upgrades::package).says("How it went with the last package that this node was given, and whether its agent is whole")
            .on("PUT", upgrades::install_package).says("Gives this host another package of the agent, from the registry").query(&[
                ("digest", "of the package"),
                ("seconds", "until the agent must be whole; else the host goes back to the package before"),
            ]),
        operator("/v1/swarmer/upgrade/settings").up_to(VALUE_LIMIT)
            .on("GET", upgrades::settings).says("Which fields the Swarm's services had before the last upgrade")
            .on("PUT", upgrades::keep_settings).says("Keeps that, for the command that begins one"),
        operator("/v1/swarmer/limits/{name}")
            .on("PUT", members::set_limit).says("Sets how much clients may store").query(&[("number", "how many"), ("bytes", "how much")]),
        operator("/v1/swarmer/engine/starting")
            .on("PUT", this_agent::engine_starting).says("For the unit of the Docker Engine"),
        operator("/v1/swarmer/engine/stopping")
            .on("PUT", this_agent::engine_stopping).says("For the unit of the Docker Engine"),
        operator("/v1/swarmer/agent-log/{node}")
            .on("GET", this_agent::last_lines).says("The last lines that this agent logged; the path has its node's name"),
        operator("/v1/swarmer/log-level")
            .on("GET", this_agent::log_level).says("What this agent logs")
            .on("PUT", this_agent::log_level).says("Sets that").body(r#"{"Level": "debug"}"#),
        operator("/v1/swarmer/snapshot").up_to(SNAPSHOT_LIMIT)
            .on("GET", snapshots::save).says("The whole state, as an archive")
            .on("PUT", snapshots::restore).says("Replaces the whole state").body("an archive"),
    ]
}

#[rustfmt::skip]
fn swarm_and_images() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/swarm/services/{name}")
            .on("GET", swarm_services::show).says("A service as a Compose file, as it runs")
            .on("POST", swarm_services::create).says("Runs a service").query(&[
                ("image", "its image"),
                ("replicas", "how many instances, otherwise 1"),
                ("port", "of its containers; each node publishes it at a free one"),
            ])
            .on("PUT", swarm_services::update).says("Changes a service, in one of these").query(&[
                ("replicas", "how many instances"),
                ("image", "another image"),
                ("restart", "replaces its instances"),
                ("rollback", "as it was before its last change"),
            ])
            .on("DELETE", swarm_services::remove).says("Removes a service")
            .lists("The Swarm's services, and why their instances do not run"),
        operator("/v1/swarmer/swarm/log/{name}")
            .on("GET", swarm_services::log).says("The last lines of a service, from all nodes").query(&[("lines", "how many, otherwise 200")]),
        operator("/v1/swarmer/swarm/nodes/{node}")
            .on("GET", swarm_services::show_node).says("What the Swarm runs on a node")
            .on("PUT", swarm_services::set_availability).says("Says whether a node takes tasks")
                .query(&[("availability", "active, pause (no new tasks) or drain (its tasks move)")]),
        operator("/v1/swarmer/swarm/leader")
            .on("GET", swarm_services::leader).says("Whether an older engine leads the Swarm")
            .on("PUT", swarm_services::hand_over).says("Has this node's engine, which does, hand over to another"),
        operator("/v1/swarmer/swarm/adopt/{node}")
            .on("PUT", members::adopt_swarm).says("Makes the Swarm of this node's engine the cluster's"),
        operator("/v1/swarmer/swarm-copy")
            .on("GET", snapshots::swarm_copy).says("The newest copy of the Swarm's own state"),
        operator("/v1/swarmer/stacks/{name}").up_to(STACK_LIMIT)
            .on("GET", stacks::show).says("The deploys of a stack, the newest first")
            .on("PUT", stacks::deploy).says("Deploys a Compose file as a stack").query(&[
                ("dry_run", "only says what would change, or what is wrong with the file"),
                ("prune", "removes services that are not in the file any more"),
                ("detach", "answers once two servers keep it, and not when all of it is in the Swarm"),
                ("back", "instead of a file, the number of an earlier deploy; empty: the last one that ran"),
                ("jobs", "with back: jobs run again"),
                ("secrets", "with back: secrets go back, too"),
            ])
            .body(r#"{"compose": "services: …", "variables": {"TAG": "1.2"}, "files": {"./app.conf": "its content in base64"}}"#)
            .on("DELETE", stacks::remove).says("Removes a stack; its volumes stay")
            .lists("The stacks, with the newest deploy of each"),
        operator("/v1/swarmer/entry")
            .on("GET", proxy::show).says("The way in from outside: which names lead where, and their certificates")
            .on("PUT", proxy::switch_on).says("Opens it, or changes how").body(r#"{"ca": "letsencrypt", "nodes": ["worker-1"]}"#)
            .on("DELETE", proxy::switch_off).says("Closes it"),
        operator("/v1/swarmer/certificates/{name}")
            .on("PUT", proxy::put_certificate).says("Stores a certificate that you have").body(r#"{"chain": "PEM", "key": "PEM"}"#)
            .on("DELETE", proxy::remove_certificate).says("Forgets a certificate")
            .on("GET", proxy::certificates).says("The certificates of services, without their keys")
            .lists("The certificates of services, without their keys"),
        operator("/v1/swarmer/images/{name}")
            .on("GET", images::show).says("An image's manifest")
            .on("DELETE", images::remove).says("Removes an image").query(&[("force", "also if a service uses it")])
            .lists("The registry's images"),
        operator("/v1/swarmer/images-prune")
            .on("PUT", images::prune).says("Removes old images").query(&[
                ("repository", "a pattern, otherwise *"),
                ("keep", "how many stay"),
                ("older_than", "in seconds"),
                ("dry_run", "only lists them"),
            ]),
        operator("/v1/swarmer/images-policy")
            .on("GET", images::policy).says("Which images are removed by themselves")
            .on("PUT", images::change_policy).says("Sets that").body(r#"[{"repository": "*", "keep": 10}]"#),
    ]
}

#[rustfmt::skip]
fn pinned_volumes() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/volumes/{name}")
            .on("GET", volumes::show).says("A pinned volume, with its copies")
            .on("DELETE", volumes::forget).says("Forgets a volume that is unused or lost, with its copies in the cluster")
            .lists("The pinned volumes"),
        operator("/v1/swarmer/volumes-move/{name}")
            .on("PUT", volumes::move_to).says("Begins to move a volume").query(&[
                ("to", "a node, otherwise any other"),
                ("prefer", "ids of nodes, with commas"),
            ]),
        operator("/v1/swarmer/volumes-copy/{name}")
            .on("PUT", volumes::copy).says("Begins a copy, and sets how later ones are made")
            .body(r#"{"every": 900000, "before": "", "to": "cluster", "env": {}}"#),
        operator("/v1/swarmer/volumes-restore/{name}")
            .on("PUT", volumes::restore).says("Begins to replace a volume by a copy").query(&[
                ("to", "a node, otherwise its home or any"),
                ("time", "of the copy, otherwise the newest"),
            ]),
        operator("/v1/swarmer/volumes-key/{name}")
            .on("GET", volumes::key).says("The password of a volume's copies"),
    ]
}

pub(crate) fn table() -> Vec<Endpoint> {
    let all = [
        keys(),
        catalog_and_health(),
        agent(),
        others_of_consul(),
        swarmers(),
        members_and_machines(),
        swarm_and_images(),
        pinned_volumes(),
    ];
    all.into_iter().flatten().collect()
}

/// Every endpoint as `PATH METHODS ACCESS`, in the order of their paths.
#[must_use]
pub fn endpoints() -> Vec<String> {
    let line = |one: &Endpoint| format!("{} {} {:?}", one.begin(), one.methods(), one.access);
    let mut lines: Vec<String> = table().iter().map(line).collect();
    lines.sort();
    lines
}

pub(crate) fn router(api: &Api) -> Router {
    let router = table()
        .into_iter()
        .fold(Router::new(), |router, one| one.add_to(router, api));
    router.fallback(missing)
}

async fn missing(request: Request) -> Outcome {
    let path = &request.path;
    let begin = if path.starts_with("/v1/") {
        "not a recognized HTTP API endpoint"
    } else {
        "if attempting to use the HTTP API, ensure the path starts with '/v1/'"
    };
    let missing = || Problem::Missing(format!("Invalid URL path: {begin}\n"));
    Err(left_out::find(path).unwrap_or_else(missing))
}

async fn acl_off() -> Outcome {
    Ok(Reply::text(401, "ACL support disabled"))
}

async fn no_connect() -> Outcome {
    let off = "Connect must be enabled in order to use this endpoint";
    Err(Problem::Failed(off.into()))
}

async fn root(api: Api) -> Outcome {
    let node = api.node();
    Ok(Reply::text(
        200,
        format!(
            "Swarmer {} on {} ({} of {}.{}). The API is under /v1/.\n",
            crate::VERSION,
            node.name,
            node.role,
            node.dc,
            node.stack
        ),
    ))
}
