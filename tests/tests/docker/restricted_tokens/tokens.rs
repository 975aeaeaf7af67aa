//! What viewers and deployers see of an operator's stack, and the end of their tokens.

use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::wait;
use serde_json::Value;

use super::{User, as_operator};
use crate::docker::up::BASE;

/// Every value that must stay hidden contains this word.
const CANARY: &str = "canary";

/// Revokes the deployer's token, so this must be the last step.
pub(super) fn check(deployer: &User<'_>, viewer: &User<'_>) -> Result<()> {
    let cluster = viewer.cluster;
    let expiring = User::new(cluster, "guest", "viewer --expires 1s")?;
    let file = cluster.folder().join("billing.yaml");
    let compose = format!(
        "
services:
  api:
    image: {BASE}
    command: sh -c 'env; echo connecting with $$DB_PASSWORD; exec sleep 1000' canary-argument
    stop_signal: SIGKILL
    environment: {{ DB_PASSWORD: canary-password, COLOR: canary-color }}
    deploy: {{ update_config: {{ monitor: 1s }} }}
"
    );
    fs::write(&file, compose)?;
    as_operator(
        cluster,
        &format!("deploy {} --name billing", file.display()),
    )?;

    let get = |path: &str| {
        let curl = "curl -sS --fail-with-body --cacert ca.pem -H \"X-Consul-Token: $(echo $SWARMER_TOKEN)\"";
        format!("swarmer ca show >ca.pem; {curl} $SWARMER_HTTP:8501/v1/{path}")
    };
    for (script, expected) in [
        (
            "swarmer logs billing".to_owned(),
            "connecting with (hidden)",
        ),
        (
            "swarmer stack history billing --json".to_owned(),
            "billing_api",
        ),
        (get("swarmer/swarm/services/billing_api"), "DB_PASSWORD"),
        (get("swarmer/events"), "billing_api"),
    ] {
        let text = viewer.prints(&script, expected)?;
        ensure!(!text.contains(CANARY), "`{script}` shows a secret: {text}");
    }
    viewer.fails("swarmer kv get anything", "viewer token")?;
    viewer.fails("swarmer token create operator", "viewer token")?;

    for path in [
        "swarm/crashes/billing_api",
        "swarm/log/billing_api",
        "stacks/billing",
        "projects/billing",
    ] {
        deployer.fails(&get(&format!("swarmer/{path}")), "is for the stack shop")?;
    }
    let lists = "swarmer ps; swarmer stack ls; swarmer status --json";
    let text = deployer.prints(lists, "shop_web")?;
    ensure!(!text.contains("billing"), "{text}");

    wait::until("the token has expired", Duration::from_secs(10), || {
        expiring.fails("swarmer ps", "the token has expired")
    })?;
    let identity: Value = serde_json::from_str(&deployer.prints(&get("swarmer/whoami"), "shop")?)?;
    let id = identity["token"].as_str().context("the token has no ID")?;
    let events = as_operator(cluster, "why shop_web")?;
    ensure!(events.contains(&format!("deployer {id}")), "{events}");
    revoke_during_deploy(deployer, id)?;
    deployer.fails("swarmer ps", "the token was revoked")?;
    let listed = as_operator(cluster, "token ls")?;
    ensure!(
        listed.contains("expired") && listed.contains("revoked"),
        "{listed}"
    );
    Ok(())
}

/// The command must end, although the deploy waits for a node that does not exist.
fn revoke_during_deploy(deployer: &User<'_>, id: &str) -> Result<()> {
    let placement = "{placement: {constraints: [node.hostname == none]}}";
    let late =
        format!("{{build: {{context: ., network: none}}, networks: [own], deploy: {placement}}}");
    let compose = format!("services: {{late: {late}}}\nnetworks: {{own: }}");
    deployer.write("late.yaml", &compose)?;
    let cluster = deployer.cluster;
    thread::scope(|scope| {
        let script = "swarmer up -f late.yaml --timeout 10m --yes";
        let deploy = scope.spawn(|| deployer.fails(script, "The cluster continues the deploy"));
        wait::until("the deploy has begun", Duration::from_secs(60), || {
            let services = as_operator(cluster, "ps shop")?;
            ensure!(
                services.contains("shop_late") || deploy.is_finished(),
                "{services}"
            );
            Ok(())
        })?;
        as_operator(cluster, &format!("token revoke {id} --yes"))?;
        wait::until("the command has ended", Duration::from_secs(30), || {
            ensure!(deploy.is_finished());
            Ok(())
        })?;
        let text = deploy.join().expect("the thread does not panic")?;
        ensure!(text.contains("the token was revoked"), "{text}");
        Ok(())
    })
}
