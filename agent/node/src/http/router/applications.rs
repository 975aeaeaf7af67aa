//! The routes for applications: the reverse proxy, the Swarm, stacks and images.

use swarmer_core::model::grant::RestrictedRole::Maintainer;
use swarmer_http::base::limits::STACK_LIMIT;
use swarmer_http::endpoint::{Endpoint, api, operator, servers};

use crate::http::swarmer::stacks::{self, previews, projects, variables};
use crate::http::swarmer::{
    images, logs, members, network, proxy, snapshots, stats, swarm_objects, swarm_services,
    swarm_tasks, zone,
};

const REMOVAL_STEP: (&str, &str) = (
    "step",
    "Delete for about a second, and respond with `removed`, `left` and `next`. Begin with 0 or the X-Consul-Index of a listing, and send `next` until `left` is 0",
);

/// The parameters of an undo. A plain change has all but the first.
pub(super) const ACCEPT: (&str, &str) = (
    "accept",
    "The codes of the accepted risks, separated by commas; any other risk is refused with status 409",
);
const PLAN: (&str, &str) = (
    "plan",
    "The `id` of the plan that a dry run has returned; the request is refused with status 409 if it would do something else",
);

#[rustfmt::skip]
const VARIABLE_CHANGE: &[(&str, &str)] = &[
    ("undo", "The number of the revision"),
    ("dry_run", "Only report what would change"),
    ("store_only", "Start no deploy"),
    ACCEPT,
    ("detach", "Respond as soon as two servers have stored the deploy"),
    ("timeout", "The deploy fails unless it has succeeded within this time (default: 10m)"),
    ("rollback_on_failure", "If the deploy fails, undo the change, unless a job has run or a changed service has a volume"),
    ("request_id", "Any text of up to 64 bytes; a repeated request with the same ID starts no second deploy"),
];

/// The parameters of a change of one service. Its check has all but the first.
#[rustfmt::skip]
const SERVICE_CHANGES: &[(&str, &str)] = &[
    ACCEPT,
    ("replicas", "New number of replicas"),
    ("image", "New image"),
    ("restart", "Restart the service by replacing its replicas"),
    ("rollback", "Roll the service back to its definition before the last update"),
    ("stop", "Stop all replicas, or pause the schedule of a job, until `start` or the next deploy"),
    ("start", "Start a stopped service with its earlier number of replicas"),
];

#[rustfmt::skip]
const LOG: &[(&str, &str)] = &[
    ("lines", "Number of lines (default: 200)"),
    ("since", "Only lines since this time, in Unix seconds"),
    ("until", "Only lines before this time, in Unix seconds; the first lines are then returned instead of the last"),
];

#[rustfmt::skip]
pub(super) fn reverse_proxy() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/entry")
            .on("GET", proxy::show).viewers().description("Returns the state of the reverse proxy: its host names, their services and their certificates")
            .on("PUT", proxy::switch_on).description("Enables the reverse proxy, or changes its settings. A setting that is left out stays as it is").body(r#"{"ca": "letsencrypt", "nodes": ["worker-1"], "contact": "ops@example.com"}"#)
            .on("DELETE", proxy::switch_off).description("Disables the reverse proxy"),
        operator("/v1/swarmer/entry-ui")
            .on("PUT", proxy::set_ui).description("Serves the web UI and the API through the reverse proxy, at this host name. Without `allow`, the present list stays").body(r#"{"host": "cluster.example.com", "allow": ["10.8.0.0/24"]}"#)
            .on("DELETE", proxy::remove_ui).description("Stops serving the web UI through the reverse proxy"),
        operator("/v1/swarmer/entry-ui/former/{host}")
            .on("DELETE", proxy::release_ui_host).description("Lets services use a former host name of the web UI"),
        operator("/v1/swarmer/certificates/{name}")
            .on("PUT", proxy::put_certificate).description("Uploads your own TLS certificate and key for the reverse proxy").query(&[ACCEPT]).body(r#"{"chain": "PEM", "key": "PEM"}"#)
            .on("DELETE", proxy::remove_certificate).description("Removes a TLS certificate of the reverse proxy. A valid public certificate is kept until it is replaced or expires").query(&[("force", "Delete the certificate at once, even if it is valid and in use")])
            .on("GET", proxy::certificates).viewers().description("Lists the TLS certificates of services, without their private keys")
            .lists("Lists the TLS certificates of services, without their private keys"),
        operator("/v1/swarmer/entry-zone")
            .on("GET", zone::show).viewers().description("Returns the public DNS zone for which the servers answer, or null")
            .on("PUT", zone::set).description("Makes the servers answer for a public DNS zone").body(r#"{"name": "apps.example.com", "name_servers": ["ns1.example.com", "ns2.example.com"]}"#)
            .on("DELETE", zone::remove).description("Stops answering for the public DNS zone"),
        operator("/v1/swarmer/certificates-renew/{name}")
            .on("PUT", proxy::renew_certificates).description("Retries the failed order of a TLS certificate at once, or all failed orders if the name is empty").query(&[("force", "Order a new certificate even if the current one is not due for renewal")]),
    ]
}

#[rustfmt::skip]
pub(super) fn swarm_and_images() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/swarm/services/{name}")
            .on("GET", swarm_services::show).needs_docker().restricted().description("Returns the current definition of a Swarm service as a Compose file")
            .on("POST", swarm_services::create).needs_docker().description("Creates a Swarm service").query(&[
                ("image", "Image to run"),
                ("replicas", "Number of replicas (default: 1)"),
                ("port", "Container port to publish; each node publishes it on a free host port"),
            ])
            .on("PUT", swarm_services::update).needs_docker().roles(&[Maintainer]).description("Updates a Swarm service; give one of the query parameters, and `accept` if the change has risks").query(SERVICE_CHANGES)
            .on("DELETE", swarm_services::remove).needs_docker().description("Removes a Swarm service; give `accept` if that has risks")
            .lists("Lists the Swarm's services with their stack, URLs, nodes, restarts and health, and the reason why a service is not healthy"),
        operator("/v1/swarmer/swarm/change-check/{name}")
            .on("GET", swarm_services::check).needs_docker().roles(&[Maintainer]).description("Returns the risks that an update of a Swarm service has for its data, or why it would be refused; give one of the query parameters").query(&SERVICE_CHANGES[1..]),
        operator("/v1/swarmer/swarm/objects/{kind}")
            .on("GET", swarm_objects::list).needs_docker().roles(&[Maintainer]).description("Lists the Swarm's services, tasks or nodes in Docker's format, without their secrets").query(&[("filters", "For tasks: Docker's filter with the names of their services")]),
        operator("/v1/swarmer/swarm/runs/{name}")
            .on("POST", swarm_services::create_run).needs_docker().description("Creates the temporary service of `swarmer run`, with the registry login of its stack").body(r#"{"stack": {"name": "shop", "services": {}}, "login": null}"#),
        operator("/v1/swarmer/swarm/log/{name}")
            .on("GET", logs::of_service).needs_docker().restricted().description("Returns a service's most recent log lines from all nodes").query(LOG),
        operator("/v1/swarmer/swarm/stack-log/{name}")
            .on("GET", logs::of_stack).needs_docker().restricted().description("Returns the most recent log lines of all services of a stack").query(LOG),
        operator("/v1/swarmer/swarm/crashes/{name}")
            .on("GET", swarm_services::crashes).restricted().description("Returns a service's last three series of crashes, oldest first, each with the last log lines of its first crash"),
        operator("/v1/swarmer/swarm/nodes/{node}")
            .on("GET", swarm_services::show_node).viewers().description("Returns a node's state in the Swarm and its tasks")
            .on("PUT", swarm_services::set_availability).description("Sets a node's availability for Swarm tasks")
                .query(&[("availability", "One of active, pause (no new tasks) or drain (tasks move to other nodes)")]),
        operator("/v1/swarmer/swarm/leader")
            .on("GET", swarm_services::leader).description("Reports whether the Swarm leader runs an older Docker Engine than another manager")
            .on("PUT", swarm_services::hand_over).description("Makes this node give up the Swarm leadership if another manager runs a newer Docker Engine; Docker chooses the next leader"),
        operator("/v1/swarmer/swarm/adopt/{node}")
            .on("PUT", members::adopt_swarm).description("Adopts the separate Swarm that the given server manages: all other nodes leave their current Swarm and join it. Services, networks and secrets that exist only in the current Swarm are lost"),
        api("/v1/swarmer/network").relayed()
            .on("GET", network::show).description("Returns whether new overlay networks are encrypted, the Swarm's data port and nodes, and the firewall settings of the server that answers"),
        operator("/v1/swarmer/network/encryption/{setting}")
            .on("PUT", network::set_encryption).description("Turns the encryption of new overlay networks `on` or `off`; existing networks do not change"),
        operator("/v1/swarmer/swarm-copy")
            .on("GET", snapshots::swarm_copy).description("Downloads the newest snapshot of the Swarm's state"),
        operator("/v1/swarmer/stacks/{name}").up_to(STACK_LIMIT)
            .on("GET", stacks::show).restricted().description("Lists the deploys of a stack with their results, newest first")
            .on("PUT", stacks::deploy).needs_docker().deployers().description("Deploys a Compose file as a stack").query(&[
                ("dry_run", "Only report what would change, or what is wrong with the file"),
                ("prune", "Remove services that are no longer in the file"),
                ("convert", "Deploy the file even though `swarmer up` has made the stack"),
                ACCEPT,
                PLAN,
                ("accept_missing_data", "The same as `accept=data_missing`"),
                ("detach", "Respond as soon as two servers have stored the deploy, without waiting until it is applied to the Swarm"),
                ("timeout", "The deploy fails unless it has succeeded within this time (default: 10m)"),
                ("rollback_on_failure", "If the deploy fails, roll back to the last successful one, unless a job has run or a changed service has a volume"),
                ("compatible_migrations", "With `rollback_on_failure`, also roll back after a job, and leave databases as they are"),
                ("show_values", "Do not mask values from the environment or an env file, and credentials"),
                ("request_id", "Any text of up to 64 bytes; a repeated request with the same ID starts no second deploy"),
                ("back", "Roll back to the deploy with this number instead of deploying a file; if empty, to the last earlier release that succeeded and was not rolled back"),
                ("jobs", "In a rollback (`back`), run jobs again"),
                ("secrets", "In a rollback (`back`), also roll back secrets"),
            ])
            .body(r#"{"compose": "services: …", "variables": {"TAG": "1.2"}, "files": {"./app.conf": "its content in base64"}}"#)
            .on("DELETE", stacks::remove).needs_docker().description("Removes a stack, but keeps its volumes").query(&[("wait", "Respond when its containers have stopped"), ("volumes", "Also give up the data in its anonymous volumes"), ("accept", "The codes of the accepted risks, separated by commas")])
            .lists("Lists the stacks, with the newest deploy of each"),
        operator("/v1/swarmer/images/{name}")
            .on("GET", images::show).restricted().description("Returns an image's manifest")
            .on("DELETE", images::remove).description("Deletes an image from the registry").query(&[("force", "Delete the image even if a service uses it"), REMOVAL_STEP])
            .lists("Lists the images in the registry"),
        operator("/v1/swarmer/images-prune")
            .on("PUT", images::prune).description("Deletes old images from the registry").query(&[
                ("repository", "Prune only the repositories whose names match this pattern (default: *)"),
                ("keep", "Number of newest tags to keep in each repository"),
                ("older_than", "Delete only images that are older than this many seconds"),
                ("dry_run", "Only list the images that would be deleted"),
                REMOVAL_STEP,
            ]),
        operator("/v1/swarmer/images-policy")
            .on("GET", images::policy).viewers().description("Returns the retention policy, which deletes old images automatically")
            .on("PUT", images::change_policy).description("Sets the image retention policy").body(r#"[{"repository": "*", "keep": 10}]"#),
    ]
}

#[rustfmt::skip]
pub(super) fn compose_projects() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/projects/{name}").up_to(STACK_LIMIT)
            .on("GET", projects::show).needs_docker().deployers().description("Returns which command has made a stack, its volumes, and the choices that `swarmer up` remembers for it")
            .on("PUT", projects::up).needs_docker().deployers().description("Deploys a stack that `swarmer up` has translated from a Compose project").query(&[
                ("dry_run", "Only report what would change"),
                ("convert", "Deploy the stack even though `swarmer deploy` has made it"),
                ACCEPT,
                PLAN,
                ("accept_missing_data", "The same as `accept=data_missing`"),
                ("detach", "Respond as soon as two servers have stored the deploy"),
                ("timeout", "The deploy fails unless it has succeeded within this time (default: 10m)"),
                ("rollback_on_failure", "If the deploy fails, roll back to the last successful one, unless a job has run or a changed service has a volume"),
                ("compatible_migrations", "With `rollback_on_failure`, also roll back after a job, and leave databases as they are"),
                ("show_values", "Do not mask values from the environment or an env file, and credentials"),
                ("request_id", "Any text of up to 64 bytes; a repeated request with the same ID starts no second deploy"),
            ]).body(r#"{"stack": {"name": "shop", "services": {}}, "settings": {}}"#),
        operator("/v1/swarmer/variables/{name}").up_to(STACK_LIMIT)
            .on("GET", variables::names).restricted().description("Lists the names of the stored variables of a stack or a pattern").query(&[("undeployed", "Also list the variables of which the running stack has other values")])
            .on("PUT", variables::change).description("Changes stored variables, and deploys the services whose environment changes").query(VARIABLE_CHANGE.split_at(1).1)
            .body(r#"{"set": {"MAIL_TOKEN": "abc"}, "remove": []}"#),
        operator("/v1/swarmer/variable-history/{name}")
            .on("GET", variables::history).restricted().description("Lists the recent changes of the stored variables, newest first, without values")
            .on("PUT", variables::undo).description("Gives the variables of one revision their earlier values, and deploys the services whose environment changes").query(VARIABLE_CHANGE)
            .on("DELETE", variables::forget).description("Deletes the earlier values of a variable from the history, and returns their number").query(&[("variable", "The variable's name")]),
        operator("/v1/swarmer/variables-export/{name}")
            .on("POST", variables::export).deployers().description("Returns the stored variables of a stack or a pattern with their values"),
        operator("/v1/swarmer/previews/{name}")
            .on("DELETE", previews::remove).needs_docker().deployers().description("Removes a stack that a deployer token with a pattern has created").query(&[("purge", "Also delete the volumes, backups, images and certificates that only this stack owns")]),
        operator("/v1/swarmer/projects-nodes")
            .on("GET", swarm_services::platforms).needs_docker().deployers().description("Lists the platforms and labels of the Swarm's nodes, from which a deployer's `swarmer up` chooses the platform of a build"),
        operator("/v1/swarmer/projects-image")
            .on("PUT", projects::image).needs_docker().deployers().description("Returns an image's VOLUME paths and exposed ports; with `fetch`, the server may pull the image, and `built` is the tag under which `swarmer up` has built it").body(r#"{"image": "postgres:17", "fetch": true}"#),
        operator("/v1/swarmer/projects-volumes/{name}")
            .on("DELETE", projects::discard_volumes).needs_docker().description("Sets the data in a removed stack's volumes aside, and keeps their backups and keys"),
        operator("/v1/swarmer/volumes-import/{name}").up_to(STACK_LIMIT)
            .on("PUT", projects::import).needs_docker().description("Copies local data into a new volume in several requests; used by `swarmer up --copy-data`").query(&[
                ("node", "The node from the previous response; without it, the request begins the upload"),
                ("token", "The token from the previous response"),
                ("complete", "Create and pin the volume with the uploaded data"),
            ]),
    ]
}

#[rustfmt::skip]
pub(super) fn tasks() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/swarm/tasks/{service}")
            .on("GET", swarm_tasks::list_tasks).needs_docker().restricted().description("Lists a Swarm service's tasks, current ones first").query(&[
                ("stats", "Also measure each task's CPU and memory usage, which takes up to 4 seconds; the values are null if the task's node does not answer"),
            ]),
        servers("/v1/swarmer/deploys/{stack}")
            .on("GET", stacks::history).description("Lists the deploys of a stack, like GET /v1/swarmer/stacks/{name}; `swarmer deploy` on a server calls it on other servers while its own agent is down"),
        servers("/v1/swarmer/task-usage/{id}")
            .on("GET", swarm_tasks::local_usage).description("Measures the CPU and memory usage of the tasks that the service with this ID has on this node; called by servers"),
    ]
}

#[rustfmt::skip]
pub(super) fn samples() -> Vec<Endpoint> {
    const STACK: (&str, &str) = ("stack", "Only the services and routes of this stack");
    const SERVICE: (&str, &str) = ("service", "Only this service and its routes");
    const NODE: (&str, &str) = ("node", "Only this node's own usage");
    vec![
        operator("/v1/swarmer/stats")
            .on("GET", stats::current).restricted().description("Returns the current usage of nodes and services, and the last minute's requests for each route").query(&[STACK, SERVICE, NODE]),
        operator("/v1/swarmer/stats-metrics")
            .on("GET", stats::prometheus).restricted().description("Returns the values of /v1/swarmer/stats in Prometheus' text format").query(&[STACK, SERVICE, NODE]),
        operator("/v1/swarmer/graphs")
            .on("GET", stats::graphs).restricted().description("Returns the graphs of a stack, a service or a node, with their events").query(&[STACK, SERVICE, NODE, ("range", "One of hour (default), day or week")]),
        servers("/v1/swarmer/node-samples")
            .on("GET", stats::local).description("Returns the samples that this node has stored; called by servers"),
    ]
}
