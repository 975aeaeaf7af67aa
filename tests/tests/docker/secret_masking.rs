//! A stack's secrets reach no other container, no viewer, no alert receiver and no bug report.

use std::fs;

use anyhow::{Result, ensure};
use harness::Cluster;
use harness::alert_receivers::{self, Kind, Receiver};
use harness::needs::Need;
use harness::process::run;

use super::volumes::{is_possible, is_refused, sh, start, status_says, swarmer, until, words};
use crate::docker::releases::server::machine;

/// `api` passes its check only with the real token, and then prints its whole environment.
const COMPOSE: &str = r#"
x-base: &base { image: "busybox:test", stop_grace_period: 0s }
services:
  api:
    <<: *base
    command:
      - sh
      - -c
      - |
        mkdir /cgi-bin
        echo '#!/bin/sh
        test $$QUERY_STRING = t=planted-url || echo Status: 403
        echo; echo role $$SERVICE_ROLE_KEY; busybox env' >/cgi-bin/up
        busybox chmod +x /cgi-bin/up; busybox httpd -f -p 80
    ports: [{ target: 80, published: 8081, mode: host }]
    environment: { SERVICE_ROLE_KEY: planted-variable, SERVICE_CHECK_HTTP: "/cgi-bin/up?t=planted-url" }
    volumes: [data:/data]
    deploy: { endpoint_mode: dnsrr }
  db:
    <<: *base
    command: sleep 86400
    ports: [{ target: 80, published: 8082, mode: host }]
    environment: { DB_URL: "postgres://shop:planted-check@db/shop" }
    labels: { SERVICE_CHECK_CMD: 'printf "\033[2Jrejected planted-check"; exit 2', SERVICE_CHECK_INTERVAL: 1s }
    deploy: { endpoint_mode: dnsrr }
  cache:
    <<: *base
    command: sleep 86400
    ports: [{ target: 80, published: 8083, mode: host }]
    environment: { PASSWORD: planted-health }
    healthcheck: { test: echo accepted $$PASSWORD, interval: 3s }
    deploy: { endpoint_mode: dnsrr }
  typo:
    <<: *base
    command: [client planted-command]
    environment: { PASSWORD: planted-command }
    deploy: { endpoint_mode: dnsrr, restart_policy: { delay: 15s } }
volumes: { data: {} }
"#;
const PATHS: &str = "metrics v1/swarmer/status v1/swarmer/events v1/swarmer/services v1/agent/checks v1/agent/services \
    v1/health/state/any v1/catalog/node/s1";

#[test]
fn t16_t18_secrets_stay_in_their_stack() -> Result<()> {
    if !is_possible(&[Need::Program("curl")]) {
        return Ok(());
    }
    let cluster = start(1, 0)?;
    let s1 = cluster.node("s1");
    let file = cluster.folder().join("shop.yml");
    let receiver = machine(s1)?.inside(|| Receiver::start(Kind::Webhook))?;
    swarmer(
        &cluster,
        &format!("alert add ops {} --warnings", receiver.url()),
    )?;
    fs::write(&file, COMPOSE)?;
    sh(
        &cluster,
        "s1",
        &format!(
            "docker stack deploy --resolve-image never -c {} shop",
            file.display()
        ),
    )?;
    until(&cluster, "the check passes with its real URL", || {
        let passing = sh(
            &cluster,
            "s1",
            "curl -s 127.0.0.1:8500/v1/health/state/passing",
        )?;
        ensure!(passing.contains("Output: role "), "{passing}");
        Ok(())
    })?;
    swarmer(&cluster, "volume pin shop_data")?;
    is_refused(
        &cluster,
        "volume backup shop_data --before hook-$SERVICE_ROLE_KEY",
        "hook-",
    )?;
    let status = status_says(&cluster, "rejected")?;
    ensure!(!(status + &swarmer(&cluster, "why")?).contains('\x1b'));

    let masked = ["rejected ", "hook-", "client "];
    let alerts = until(&cluster, "the alerts quote the output", || {
        let alerts = format!("{:?}", receiver.received());
        ensure!(masked.iter().all(|part| alerts.contains(part)), "{alerts}");
        Ok(alerts)
    })?;
    let read = |command: &str| format!("for path in {PATHS}; do {command}/$path; done");
    let container = format!(
        "docker run --rm busybox:test sh -ec '{}'",
        read("busybox wget -qO- http://172.17.0.1:8500")
    );
    let container = sh(&cluster, "s1", &container)?;
    ensure!(container.contains("accepted (hidden)"), "{container}");
    let token = swarmer(&cluster, "token create viewer")?;
    let viewer = format!(
        "curl -sk --noproxy '*' -H 'X-Consul-Token: {}' https://{}:8501",
        token.trim(),
        s1.address()
    );
    for text in [alerts, container, sh(&cluster, "s1", &read(&viewer))?] {
        ensure!(!text.contains("planted"), "{text}");
        for part in masked {
            ensure!(
                text.contains(&format!("{part}(hidden)")),
                "{part} in {text}"
            );
        }
    }
    support_archive_has_no_secret(&cluster, token.trim())
}

fn support_archive_has_no_secret(cluster: &Cluster, token: &str) -> Result<()> {
    let s1 = cluster.node("s1");
    swarmer(
        cluster,
        "env set GREETING=planted-stored --name other --no-deploy",
    )?;
    swarmer(cluster, "kv put greeting planted-key")?;
    sh(
        cluster,
        "s1",
        "echo planted-secret | docker secret create pin -",
    )?;
    let bucket = "volume backup shop_data --every off --to s3:http://127.0.0.1:7070/copies/data --env AWS_SECRET_ACCESS_KEY";
    let mut command = s1.swarmer_as_root(&words(bucket))?;
    run(command.env("AWS_SECRET_ACCESS_KEY", "planted-bucket"))?;

    let archive = cluster.folder().join("support.tar.gz");
    let archive = archive.display();
    swarmer(cluster, &format!("support --output {archive}"))?;
    let text = sh(cluster, "s1", &format!("tar -xzOf {archive}"))?;
    for part in [
        "as seen by s1",
        "shop_db",
        "ServerVersion",
        "admin_network",
        " INFO",
    ] {
        ensure!(text.contains(part), "the archive lacks {part}: {text}");
    }
    let join_token = s1.settings().token;
    for secret in ["planted", alert_receivers::SECRET, token, &join_token] {
        let line = text.lines().find(|line| line.contains(secret));
        ensure!(line.is_none(), "the archive has a secret: {line:?}");
    }
    Ok(())
}
