//! The internal keys, labels, JSON records and JSON messages that version 0.2.0 added. The messages of volume jobs
//! are private to their module, so `src/volumes/test_format_2.rs` checks them.

use swarmer_core::proxy::names::DOMAIN;
use swarmer_core::proxy::protocol::{AgentMessage, PORT, ProxyMessage};
use swarmer_plan::services::failures;
use swarmer_plan::services::failures::SERVICES_FAIL;
use swarmer_plan::spec::replicas::{Replicas, TEMPORARY_REPLICAS};
use swarmer_plan::stacks::stack_changes::StackPlan;
use swarmer_plan::upgrade::{self, rolling, settings};
use swarmer_plan::volumes::VOLUMES_PINNED;
use swarmer_plan::volumes::local::LOCAL_VOLUMES;
use swarmer_plan::{deploys, facts, proxy, swarm, volumes};

use super::samples::{is_unchanged, round_trips, samples};

#[test]
fn released_internal_keys_are_unchanged() {
    for (name, key) in [
        ("deploy history", deploys::DEPLOYS.key()),
        ("proxy setting", proxy::SETTING.key()),
        ("certificate", proxy::CERTIFICATES.key()),
        ("ACME account", proxy::ACCOUNTS.to_owned()),
        ("ACME challenge", proxy::CHALLENGES.to_owned()),
        ("volumes", volumes::VOLUMES.key()),
        ("oldest reader", upgrade::READERS.key()),
        ("rolling upgrade", rolling::ROLLING_UPGRADE.key()),
        ("service fields before an upgrade", settings::SETTINGS.key()),
        ("paused nodes", swarm::PAUSED.key()),
        ("services in failover", swarm::CHANGING.key()),
    ] {
        is_unchanged(&format!("key of {name}"), key);
    }
}

/// The labels that users set or see are in `labels.txt`, which an integration test checks.
#[test]
fn released_internal_labels_are_unchanged() {
    is_unchanged("label of temporary replicas", TEMPORARY_REPLICAS);
    is_unchanged("label of service creation time", proxy::CREATED);
    is_unchanged("label of desired replicas", proxy::REPLICAS);
    is_unchanged("label of Swarm generation", swarm::LABEL);
    is_unchanged(
        "label value of 2 replicas and 1 temporary replica",
        Replicas::read(3, Some("2+1")).label(),
    );
}

#[test]
fn released_node_report_keys_are_unchanged() {
    let keys = [
        facts::CA_BEGINS.key,
        facts::CERTIFICATE_EXPIRES.key,
        facts::CLOCK.key,
        facts::CLOCK_OFFSET.key,
        facts::DISK_FREE.key,
        facts::DISK_SIZE.key,
        facts::ENGINE_NAME.key,
        facts::ENGINE_ROLE.key,
        facts::PROXY_TROUBLES.key,
        facts::PROXY_NAME_PROBLEMS.key,
        facts::IMAGES_BUCKET.key,
        facts::IMAGES_MISSING.key,
        facts::IMAGES_MISSING_BYTES.key,
        facts::IMAGES_MISSING_SINCE.key,
        facts::SWARM_NOT_RECOVERED.key,
        facts::SECOND_ADDRESS.key,
        SERVICES_FAIL.key,
        facts::SWARM.key,
        facts::SWARM_COPY.key,
        facts::SWARM_GENERATION.key,
        facts::SWARM_HIDES.key,
        facts::SWARM_LACKS.key,
        facts::SWARM_NODE.key,
        facts::SWARM_NOT_COPIED.key,
        facts::SWARM_PAUSED.key,
        facts::SWARM_SINGLE.key,
        LOCAL_VOLUMES.key,
        VOLUMES_PINNED.key,
    ];
    is_unchanged("node report keys", keys);
}

#[test]
fn released_deploy_formats_are_unchanged() {
    round_trips::<deploys::History>("deploy history");
    round_trips::<deploys::DeploySummary>("deploy summary");
    round_trips::<swarmer_node::deploys::Content>("deploy content");
    round_trips::<StackPlan>("deploy plan");

    let histories = samples("deploy history").into_iter();
    let histories = histories.map(|json| serde_json::from_value::<deploys::History>(json).unwrap());
    let mut all: Vec<_> = histories.flat_map(|history| history.deploys).collect();
    // The first sample is done and its replicas ran. Before they run, its state has another name.
    let mut not_running = all[0].clone();
    not_running.ran = false;
    all.push(not_running);
    let states: Vec<_> = all.iter().map(|deploy| deploy.summary().state).collect();
    is_unchanged("deploy states", states);
}

#[test]
fn released_proxy_formats_are_unchanged() {
    round_trips::<proxy::Setting>("proxy setting");
    round_trips::<proxy::Certificate>("certificate");
    round_trips::<proxy::Ask>("route request to a server");
    round_trips::<proxy::News>("route response of a server");
    round_trips::<AgentMessage>("message to the proxy");
    round_trips::<ProxyMessage>("message from the proxy");
    is_unchanged(
        "encryption context of the key of a.example.com",
        proxy::key_context("a.example.com"),
    );
    is_unchanged("issuer of uploaded certificates", proxy::BY_HAND);
    is_unchanged("TLS domain of proxies", DOMAIN);
    is_unchanged("port between proxies", PORT);
}

#[test]
fn released_volume_formats_are_unchanged() {
    round_trips::<volumes::Volumes>("volumes");
    round_trips::<volumes::Summary>("volume summary");
    round_trips::<volumes::Holdings>("volumes on a node");
}

#[test]
fn released_upgrade_and_failover_formats_are_unchanged() {
    round_trips::<upgrade::Readers>("oldest reader");
    round_trips::<rolling::RollingUpgrade>("rolling upgrade");
    round_trips::<settings::Settings>("service fields before an upgrade");
    round_trips::<swarm::Paused>("paused nodes");
    round_trips::<swarm::Changing>("services in failover");
    round_trips::<failures::Begun>("failing service");
}
