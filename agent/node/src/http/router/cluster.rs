//! The routes for the cluster itself: status, tokens, members and upgrades.

use swarmer_core::model::grant::RestrictedRole::{Maintainer, Viewer};
use swarmer_http::base::limits::{SNAPSHOT_LIMIT, VALUE_LIMIT};
use swarmer_http::endpoint::{Endpoint, STALE, api, beyond_catalog, nodes, open, operator};

use crate::http::swarmer::{
    cluster_status, identity, logins, members, openapi, recover, site, snapshots, this_agent,
    tokens, upgrades,
};

const FORCE_LEAVE: &[(&str, &str)] = &[
    FORCE[0],
    (
        "no_wait",
        "Do not wait for stopping containers, which `force` also implies",
    ),
];
const FORCE: &[(&str, &str)] = &[(
    "force",
    "Name of a loss that you accept, such as `quorum`, so that the request is not refused because of it; a GET request to the same path reports what would be lost",
)];

#[rustfmt::skip]
pub(super) fn swarmers() -> Vec<Endpoint> {
    vec![
        beyond_catalog("/v1/swarmer/status")
            .on("GET", cluster_status::status).restricted().description("Returns the cluster's members and any problems found"),
        api("/v1/swarmer/services").relayed_unless_stale()
            .on("GET", cluster_status::services).viewers().description("Lists all services, with the node and health of each instance").query(&[
                ("index", "Block until the result has changed since this X-Consul-Index"),
                ("wait", "Maximum time to block, such as 20s"),
            ]),
        beyond_catalog("/v1/swarmer/events").relayed()
            .on("GET", cluster_status::events).roles(&[Viewer, Maintainer]).description("Lists cluster events and their causes, newest first").query(&[
                ("subject", "Return only the events of this node or service, and the events that caused them"),
                ("limit", "Maximum number of events (default: 200)"),
            ]),
        api("/v1/swarmer/ca").relayed()
            .on("GET", cluster_status::ca).restricted().description("Returns the certificate of the cluster's certificate authority"),
        open("/v1/swarmer/token-ca")
            .on("GET", identity::token_ca).description("Returns the certificate of the cluster's certificate authority as plain text; a client compares it with the fingerprint in its restricted token"),
        api("/v1/swarmer/whoami")
            .on("GET", identity::whoami).restricted().description("Returns the caller's role, its token's stacks, and when the caller's token expires"),
        api("/v1/swarmer/openapi.json")
            .on("GET", openapi::serve).restricted().description("Returns this OpenAPI document"),
        operator("/v1/swarmer/page/code")
            .on("PUT", logins::code).description("Creates a single-use URL that logs in to the web UI as an operator"),
        open("/v1/swarmer/page/login")
            .on("PUT", logins::login).description("Exchanges the code of a login URL, sent as the body, for a token that is valid for one hour")
            .on("DELETE", logins::logout).description("Ends the login whose token is sent as the body"),
        operator("/v1/swarmer/operator-certificate")
            .on("PUT", logins::certificate).description("Signs an operator's certificate for root on this server, with which `swarmer exec` and similar commands reach other nodes; only on the Unix socket").body("a certificate request in DER"),
        operator("/v1/swarmer/tokens")
            .on("GET", tokens::list).description("Lists the join tokens, without their secrets").query(&[("all", "Also list viewer and deployer tokens")]),
        operator("/v1/swarmer/tokens/create")
            .on("PUT", tokens::create).description("Creates a token, whose secret is returned only once; only a deployer has a Stack, and only a viewer or deployer can have a Lifetime").body(r#"{"Role": "deployer", "Description": "", "Stack": "shop", "Lifetime": "720h"}"#),
        operator("/v1/swarmer/tokens/rotate")
            .on("PUT", tokens::rotate).description("Creates a join token and revokes all other tokens of the same role").body(r#"{"Role": "worker"}"#),
        operator("/v1/swarmer/tokens/revoke/{id}")
            .on("PUT", tokens::revoke).description("Revokes a token"),
    ]
}

#[rustfmt::skip]
pub(super) fn members_and_machines() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/members/remove/{node}")
            .on("GET", members::remove).description("Reports what the cluster would lose, such as its quorum, if the node were removed")
            .on("PUT", members::remove).description("Permanently removes a node from the cluster").query(FORCE),
        operator("/v1/swarmer/members/expect/{voters}")
            .on("GET", members::expect).description("Reports what the cluster would lose if the number of voting servers were changed")
            .on("PUT", members::expect).description("Sets the number of voting servers").query(FORCE),
        operator("/v1/swarmer/leave")
            .on("GET", members::leave).description("Reports what the cluster would lose, such as its quorum, if this node left")
            .on("PUT", members::leave).description("Makes this node leave the cluster permanently").query(FORCE_LEAVE),
        operator("/v1/swarmer/recover")
            .on("GET", recover::recover).description("Reports how a cluster without a quorum would be recovered, and which servers would be removed")
            .on("PUT", recover::recover).description("Recovers a cluster without a quorum; the body confirms the IDs of the lost servers").body(r#"["ID", "ID"]"#),
        operator("/v1/swarmer/recovery/newest")
            .on("GET", recover::newest).description("Returns the cluster's newest recovery, or null"),
        operator("/v1/swarmer/upgrade/finish")
            .on("PUT", upgrades::finish).description("Finishes an upgrade; afterwards no node can be downgraded"),
        operator("/v1/swarmer/upgrade/roll")
            .on("GET", upgrades::roll).description("Returns the progress of the rolling upgrade that `swarmer upgrade` runs")
            .on("PUT", upgrades::save_rolling_upgrade).description("Saves the progress of a rolling upgrade; used by `swarmer upgrade`"),
        operator("/v1/swarmer/upgrade/in-place")
            .on("GET", upgrades::in_place).description("Returns the progress of the last `swarmer upgrade --in-place`")
            .on("PUT", upgrades::save_rolling_upgrade).description("Saves the progress of an in-place upgrade; used by `swarmer upgrade`"),
        operator("/v1/swarmer/upgrade/boot")
            .on("GET", upgrades::boot).description("Returns this host's boot ID, and whether a shutdown is scheduled or in progress"),
        operator("/v1/swarmer/upgrade/package")
            .on("GET", upgrades::package).description("Returns the result of this node's last package installation, and whether its agent is healthy")
            .on("PUT", upgrades::install_package).description("Installs an agent package from the registry on this host").query(&[
                ("digest", "Digest of the package in the registry"),
                ("seconds", "Seconds that the new agent has to become healthy before the host rolls back to the previous package (default: 600)"),
            ]),
        operator("/v1/swarmer/upgrade/settings").up_to(VALUE_LIMIT)
            .on("GET", upgrades::settings).description("Returns the names of the settings that each Swarm service had before the last upgrade, to detect settings that an older Docker Engine dropped")
            .on("PUT", upgrades::keep_settings).description("Saves the names of each Swarm service's settings before an upgrade, so that `swarmer upgrade` can detect lost settings"),
        nodes("/v1/swarmer/site")
            .on("GET", site::status).description("Returns this node's site settings, including the proxy's password, for a node that is being added"),
        operator("/v1/swarmer/site/check").up_to(VALUE_LIMIT)
            .on("PUT", site::check).description("Tests from this node whether new site settings would work").body("site settings in YAML")
                .query(&[("new_floating_ip", "No server holds the floating IP address yet, so no machine may answer at it")]),
        operator("/v1/swarmer/site/release-floating-ip")
            .on("PUT", site::release_floating_ip).description("Moves the floating IP address to another server, if this one holds it"),
        operator("/v1/swarmer/site/change").up_to(VALUE_LIMIT)
            .on("PUT", site::change).description("Changes this node's site settings, which may restart its Docker Engine; used by `swarmer upgrade --site`").body("site settings in YAML"),
        operator("/v1/swarmer/limits/{name}")
            .on("PUT", members::set_limit).description("Sets the cluster's storage limit for keys, sessions or services").query(&[("number", "Maximum number of items"), ("bytes", "Maximum total size in bytes")]),
        operator("/v1/swarmer/engine/starting")
            .on("PUT", this_agent::engine_starting).description("Checks that this node's Docker Engine can start safely, and moves its Swarm state aside if the Swarm was recovered while Docker was stopped; called by Docker's systemd unit"),
        operator("/v1/swarmer/engine/stopping")
            .on("PUT", this_agent::engine_stopping).description("Removes this node's containers from DNS and transfers the Swarm leadership before the Docker Engine stops; called by Docker's systemd unit"),
        operator("/v1/swarmer/engine/task-starting")
            .on("PUT", this_agent::task_starting).description("Returns whether a task on this node must wait for its predecessor, or records that it waits; called by Docker's runtime wrapper").body(r#"{"check": {"task": "ID", "others": ["ID"]}}"#),
        operator("/v1/swarmer/agent-log/{node}")
            .on("GET", this_agent::last_lines).description("Returns this agent's most recent log lines; the node in the path must be the node that receives the request"),
        operator("/v1/swarmer/support")
            .on("GET", this_agent::support).description("Returns this node's settings, Docker's information and recent logs for `swarmer support`, which masks them"),
        operator("/v1/swarmer/log-level")
            .on("GET", this_agent::log_level).description("Returns this agent's log level")
            .on("PUT", this_agent::log_level).description("Sets this agent's log level").body(r#"{"Level": "debug"}"#),
        operator("/v1/swarmer/snapshot").up_to(SNAPSHOT_LIMIT)
            .on("GET", snapshots::save).description("Downloads a snapshot of the cluster state as an archive").query(STALE)
            .on("PUT", snapshots::restore).description("Replaces the entire cluster state with a snapshot").body("a snapshot archive"),
    ]
}
