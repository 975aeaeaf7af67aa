//! A colleague with a maintainer token looks after one stack, with the CLI and in a browser.

use anyhow::{Result, ensure};
use harness::{Cluster, binary, process};
use serde_json::json;

use super::{BASE, Project, sh, until};
use crate::docker::ui::PAGE;

const UI: &str = "cluster.example.com";

pub(super) fn check_t19(cluster: &Cluster) -> Result<()> {
    let other = Project::new(cluster, "payroll")?;
    other.compose(json!({ "services": { "db": {} } }))?;
    other.run("up")?;
    other.run("kv put payroll/password hunter2")?;
    other.prints(&format!("proxy ui {UI}"), UI)?;
    let token = process::run(&mut other.command(&[
        "token",
        "create",
        "maintainer",
        "--stack",
        "wiki,blog",
    ])?)?;
    let mut wiki = Project::new(cluster, "wiki")?;
    wiki.token = Some(token.trim().to_owned());

    let image = BASE.replace("/base:", "/wiki/base:");
    sh(
        cluster.node("s1"),
        &format!("docker tag {BASE} {image}; docker push {image}"),
    )?;
    let file = |label: &str, value: &str| {
        let web = json!({ "image": image, "command": "sleep 1000", "stop_signal": "SIGKILL", "deploy": { "labels": { label: value } } });
        let db = json!({ "image": image, "command": "sleep 1000", "stop_signal": "SIGKILL", "volumes": ["data:/data"] });
        wiki.write(
            "compose.yaml",
            &json!({ "services": { "web": web, "db": db }, "volumes": { "data": {} } }).to_string(),
        )
    };
    file("swarmer.host", &format!("{UI}:80/v1"))?;
    wiki.fails("up", "is the address of the cluster's web UI")?;
    file("swarmer.site-ca", "true")?;
    wiki.run("up")?;

    let inside = |script: &str| {
        process::run(
            other
                .command(&["exec", "-T", "wiki_web", "sh", "-c"])?
                .arg(script),
        )
    };
    inside("test -f $NODE_EXTRA_CA_CERTS")?;
    let ask = |path: &str| {
        inside(&format!(
            "wget -qO- http://172.17.0.1:8500/v1/{path} 2>&1 || true"
        ))
    };
    let nodes = ask("catalog/nodes")?;
    ensure!(nodes.contains("s1"), "{nodes}");
    let key = ask("kv/payroll/password?raw")?;
    ensure!(key.contains("403"), "{key}");
    until(cluster, "the audit log names the service", || {
        other.prints("audit wiki_web", "/containers/wiki_web.1.")
    })?;

    for line in [
        "restart web",
        "scale web=2",
        "stop web",
        "start web",
        "scale web=1",
    ] {
        wiki.run(line)?;
    }
    wiki.fails("restart payroll_db", "payroll_db")?;
    wiki.fails("down --yes", "operator")?;
    ensure!(!wiki.run("status")?.contains("payroll"));

    let updates =
        || other.docker("service inspect wiki_web --format {{.Spec.TaskTemplate.ForceUpdate}}");
    let before = updates()?;
    let server = cluster.node("s1");
    let mut browser = server.command("node");
    browser
        .arg(PAGE)
        .arg(binary::target_directory()?.join("playwright"));
    let url = format!("https://{UI}");
    process::run(browser.args([
        "maintainer",
        &url,
        token.trim(),
        &server.address().to_string(),
    ]))?;
    ensure!(updates()? != before, "the service was not restarted");
    Ok(())
}
