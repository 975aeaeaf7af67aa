//! Prometheus finds its targets in the catalog, with the file of `examples/metrics`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use harness::cluster::{derive_token, new_token};
use harness::needs::{self, Need};
use harness::process::{self, child_command};
use harness::{Node, Role};

use crate::cluster::consul_contract::api::{cluster, worker};

/// Files for TLS: the cluster's CA, and a worker token.
pub(crate) fn trust(folder: &Path) -> Result<[PathBuf; 2]> {
    fs::create_dir_all(folder)?;
    let files = ["ca.pem", "token"].map(|name| folder.join(name));
    fs::write(
        &files[0],
        process::run(&mut cluster().swarmer("w1", &["ca", "show"])?)?,
    )?;
    fs::write(&files[1], derive_token(cluster().token(), Role::Worker)?)?;
    Ok(files)
}

/// As Prometheus sends it: workers have no tokens, and ask a server.
#[test]
fn every_agent_serves_metrics_for_a_token() -> Result<()> {
    if !needs::met(&[Need::Program("curl")]) {
        return Ok(());
    }
    let [ca, token] = trust(&cluster().folder().join("scrape"))?;
    let worker_token = fs::read_to_string(token)?;
    let mut derive = worker().swarmer(&["token", "derive", "operator"])?;
    let operator_token = process::run(derive.env("SWARMER_TOKEN", cluster().token()))?;
    let foreign_token = derive_token(&new_token()?, Role::Worker)?;
    let scrape = |node: &Node, token: &str| {
        let port = node.settings().ports.https;
        let mut curl = child_command("curl");
        curl.args(["-sS", "--cacert"]).arg(&ca);
        curl.args(["-H", &format!("Authorization: Bearer {token}")]);
        curl.arg(format!("https://{}:{port}/metrics", node.address()));
        process::run(&mut curl)
    };
    for node in cluster().nodes() {
        let page = scrape(node, &worker_token)?;
        ensure!(page.contains("swarmer_leader_known 1"), "{page}");
        let page = scrape(node, &foreign_token)?;
        ensure!(page.starts_with("Permission denied"), "{page}");
    }
    // Root on a worker could read it.
    let page = scrape(worker(), operator_token.trim())?;
    ensure!(page.starts_with("Permission denied"), "{page}");
    Ok(())
}
