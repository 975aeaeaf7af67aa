//! Checks, and the agent's authority over its services.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{process, wait};
use serde_json::json;

use super::api::{SOON, cluster, get, json, put, worker};

/// The shortest time after which a critical service is removed, and how often agents look.
const REAPED_AFTER: Duration = Duration::from_secs(60);
const REAPED_WITHIN: Duration = Duration::from_secs(90);
/// Agents compare everything with the catalog after one to two minutes.
const COMPARED_WITHIN: Duration = Duration::from_secs(120);

#[test]
fn a_ttl_check_expires_and_a_critical_service_is_removed() -> Result<()> {
    let body =
        r#"{"Name": "row17", "Check": {"TTL": "2s", "DeregisterCriticalServiceAfter": "1s"}}"#;
    let register = || put("/v1/agent/service/register", body, 200, "");
    let check = || Ok::<_, anyhow::Error>(json("/v1/agent/checks")?["service:row17"].clone());
    register()?;
    ensure!(check()?["Status"] == "critical", "a new check passes");
    let update = r#"{"Status": "warning", "Output": "slow"}"#;
    put("/v1/agent/check/update/service:row17", update, 200, "")?;
    register()?;
    let now = check()?;
    ensure!(
        now["Status"] == "warning" && now["Output"] == "slow",
        "{now}"
    );
    let expired = "TTL expired (last output before timeout follows): slow";
    cluster().wait("the check is critical in the catalog", SOON, || {
        let found = &json("/v1/health/checks/row17")?[0];
        ensure!(found["Status"] == "critical", "{found}");
        ensure!(found["Output"] == expired, "{found}");
        Ok(())
    })?;
    let (took, gone) = wait::timed(|| {
        cluster().wait("the service is removed", REAPED_WITHIN + SOON, || {
            wait::briefly(Duration::from_millis(200));
            get("/v1/catalog/service/row17", 200, "[]").map(drop)
        })
    });
    gone?;
    ensure!(
        took > REAPED_AFTER - Duration::from_secs(10),
        "after {took:?}"
    );
    Ok(())
}

#[test]
fn an_agent_restores_its_services_in_the_catalog() -> Result<()> {
    let body = r#"{"Name": "row18", "Port": 18}"#;
    put("/v1/agent/service/register", body, 200, "")?;
    let target = r#"{"Node": "w1", "ServiceID": "row18"}"#;
    put("/v1/catalog/deregister", target, 200, "true")?;
    cluster().wait("the service is back", COMPARED_WITHIN + SOON, || {
        wait::briefly(Duration::from_millis(100));
        let found = json("/v1/catalog/service/row18")?;
        ensure!(found[0]["ServicePort"] == 18, "{found}");
        Ok(())
    })
}

#[test]
fn an_operator_s_script_decides_whether_a_service_is_in_dns() -> Result<()> {
    let flag = cluster().folder().join("scripted.fit");
    fs::write(&flag, "")?;
    let script = format!("test -e {} || {{ echo unfit; exit 2; }}", flag.display());
    let check = json!({"name": "fit", "args": ["sh", "-c", script], "interval": "1s"});
    let service = json!({"name": "scripted", "port": 80, "check": check});
    let refused = |path: &str, body: &serde_json::Value| -> Result<()> {
        let answer = worker().http_put(path, body.to_string())?;
        let text = answer.text();
        let is_refused = answer.status == 500 && text.starts_with("Scripts are disabled");
        ensure!(is_refused, "{path}: {} {text}", answer.status);
        Ok(())
    };
    refused("/v1/agent/service/register", &service)?;

    let file = cluster().folder().join("scripted.json");
    fs::write(&file, json!({ "service": service }).to_string())?;
    let socket = worker().settings().data_dir.join("swarmer.sock");
    let file = file.display().to_string();
    let socket = socket.display().to_string();
    let register = ["services", "register", &file, "--socket", &socket];
    process::run(&mut worker().swarmer(&register)?)?;
    let is = |what: &str, instances: usize, output: &str| {
        cluster().wait(what, SOON, || {
            let found = worker().resolve("scripted.service.consul")?;
            ensure!(found.len() == instances, "{found:?}");
            let check = &json("/v1/health/checks/scripted")?[0];
            ensure!(check["Output"] == output, "{check}");
            Ok(())
        })
    };
    is("the script passes, and the service is in DNS", 1, "")?;
    fs::remove_file(&flag)?;
    is("the script fails, and the service leaves DNS", 0, "unfit\n")?;

    let other = json!({
        "ID": "service:scripted", "Name": "fit", "ServiceID": "scripted",
        "Args": ["true"], "Interval": "1s",
    });
    refused("/v1/agent/check/register", &other)?;
    put(
        "/v1/agent/service/register",
        r#"{"Name": "scripted", "Port": 81}"#,
        200,
        "",
    )?;
    fs::write(&flag, "")?;
    is("the operator's script still runs", 1, "")
}

#[test]
fn an_alias_follows_the_checks_of_another_service_or_node() -> Result<()> {
    let register = |body: &str| put("/v1/agent/service/register", body, 200, "");
    register(r#"{"Name": "followed", "Check": {"Name": "beat", "TTL": "1h"}}"#)?;
    register(r#"{"Name": "follower", "Check": {"AliasService": "followed"}}"#)?;
    register(r#"{"Name": "node-follower", "Check": {"AliasNode": "s1"}}"#)?;
    let is = |service: &str, status: &str, output: &str| {
        cluster().wait("the alias has the status", SOON, || {
            let check = &json(&format!("/v1/health/checks/{service}"))?[0];
            let found = (&check["Status"], &check["Output"]);
            ensure!(found.0 == status && found.1 == output, "{check}");
            Ok(())
        })
    };
    put("/v1/agent/check/pass/service:followed", "", 200, "")?;
    is("follower", "passing", "All checks passing.")?;
    is("node-follower", "passing", "All checks passing.")?;
    put(
        "/v1/agent/check/fail/service:followed?note=full",
        "",
        200,
        "",
    )?;
    let why = r#"Aliased check "beat" failing: full"#;
    is("follower", "critical", why)
}
