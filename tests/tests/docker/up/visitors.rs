//! The result of a deploy agrees with what an HTTP client gets.

use anyhow::{Result, ensure};
use harness::Cluster;
use serde_json::{Value, json};

use super::{Project, until};

/// Answers each request with `STATUS` and `PAGE`, except that `/health` always works.
const SERVER: &str = r#"sleep ${DELAY:-0}; mkdir /www/cgi-bin; echo ok >/www/health
printf '#!/bin/sh\necho "Status: ${STATUS} Test"; echo; echo ${PAGE:-page}' >/www/cgi-bin/index.cgi
chmod +x /www/cgi-bin/index.cgi; echo serving ${STATUS}; exec httpd -f -p ${LISTEN:-8080} -h /www"#;

fn site(host: &str, labels: &Value) -> Value {
    let mut web = json!({ "run": SERVER, "deploy": { "labels": labels } });
    web["deploy"]["labels"]["swarmer.host"] = json!(host);
    web["deploy"]["labels"]["swarmer.port"] = json!("8080");
    json!({ "services": { "web": web } })
}

pub(super) fn check_bad_release(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "release")?;
    project.compose(site("release.example.com", &json!({})))?;
    project.write(".env", "STATUS=200")?;
    let text = project.run("up")?;
    ensure!(
        text.contains("release is up\n  https://release.example.com"),
        "{text}"
    );
    ensure!(text.lines().count() < 12, "{text}");
    let text = project.prints("up", "nothing has changed")?;
    ensure!(!text.contains("warning"), "{text}");

    project.write(".env", "STATUS=500")?;
    let text = project.fails("up --rollback-on-failure", "rolled back to deploy 1")?;
    ensure!(
        text.contains("answers 500") && text.contains("| serving 500"),
        "{text}"
    );
    ensure!(project.https("release.example.com", "/")? == "page\n");
    Ok(())
}

/// The allow list shuts out the servers too, but not their check.
pub(super) fn check_never_worked(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "broken")?;
    let mut labels = json!({ "swarmer.allow": "192.0.2.0/24" });
    project.compose(site("broken.example.com", &labels))?;
    project.write(".env", "STATUS=500")?;
    for _ in 0..2 {
        let text = project.prints("up", "https://broken.example.com/ answers 500")?;
        ensure!(!text.contains("is up"), "{text}");
    }
    labels["swarmer.check"] = json!("/health");
    project.compose(site("broken.example.com", &labels))?;
    project.prints("up", "broken is up")?;

    // A repeated deploy does not make the failure go away.
    labels["swarmer.check"] = json!("/");
    project.compose(site("broken.example.com", &labels))?;
    for _ in 0..2 {
        project.fails("up --timeout 10s", "although it worked before")?;
    }
    labels["swarmer.check"] = json!("off");
    project.compose(site("broken.example.com", &labels))?;
    project.prints("up", "broken is up").map(drop)
}

pub(super) fn check_slow_starter(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "slow")?;
    project.compose(site("slow.example.com", &json!({})))?;
    project.write(".env", "STATUS=200\nLISTEN=127.0.0.1:8080")?;
    project.fails("up", "listens only on 127.0.0.1:8080")?;
    project.write(".env", "STATUS=200\nDELAY=45")?;
    project.prints("up", "slow is up")?;
    ensure!(project.https("slow.example.com", "/")? == "page\n");
    Ok(())
}

/// Like nginx, the front server resolves its backend once. The lab's kernel has no IPVS.
pub(super) fn check_front_server(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "behind")?;
    let front = "until ip=$$(ping -c1 web | sed -n 's/^PING web (\\(.*\\)).*/\\1/p' | grep .); do sleep 1; done
        exec nc -ll -p 8080 -e nc $$ip 8080";
    let mut file = site("behind.example.com", &json!({}));
    file["services"]["nginx"] = file["services"]["web"].take();
    file["services"]["nginx"]["run"] = json!(front);
    file["services"]["nginx"]["depends_on"] = json!(["web"]);
    file["services"]["web"] = json!({ "run": SERVER, "deploy": { "endpoint_mode": "dnsrr" } });
    project.compose(file)?;
    for (page, line) in [
        ("one", "up"),
        ("two", "up"),
        ("one", "stack rollback behind --yes"),
        ("three", "up web --no-deps"),
    ] {
        project.write(".env", &format!("STATUS=200\nPAGE={page}"))?;
        project.run(line)?;
        let served = until(cluster, "the site is served", || {
            project.https("behind.example.com", "/")
        })?;
        ensure!(served.trim() == page, "{served}");
    }
    Ok(())
}

pub(super) fn check_unhealthy_release(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "sick")?;
    let check = json!({ "test": ["CMD-SHELL", "echo queue is stuck; $CHECK"], "interval": "1s", "retries": 3 });
    project.compose(json!({ "services": { "api": { "healthcheck": check } } }))?;
    project.write(".env", "CHECK=true")?;
    project.run("up")?;
    project.write(".env", "CHECK=false")?;
    let text = project.fails(
        "up --rollback-on-failure",
        "used up the tries of its health check",
    )?;
    ensure!(text.contains("rolled back to deploy 1"), "{text}");
    ensure!(text.contains("last output:\n  | queue is stuck"), "{text}");
    project.inside("api", "true").map(drop)
}
