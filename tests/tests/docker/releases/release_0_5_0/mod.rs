//! Release 0.5.0 added stored variables, previews, the public zone and the retention of backups.

mod generate;
mod stored_data;

use anyhow::{Result, ensure};
use harness::process::run;

use super::fixture::Fixture;
use super::server::Server;

const FIXTURE: Fixture = Fixture {
    version: "0.5.0",
    directories: &[],
    shares: &[],
    files: &["secrets"],
};
const HOST: &str = "blog.example.com";
const UP_PREVIEW: &str =
    "swarmer up --name blog-pr-7 -f compose.yaml -f preview.yaml --strict --timeout 2m";
/// Makes the following commands use the token for the pattern `blog-pr-*` instead of the agent's socket.
const AS_PIPELINE: &str = "export SWARMER_HTTP=https://s1 SWARMER_TOKEN=$(cat secrets/previews)";

/// Makes a checkout of the Compose project in the directory `blog`. It has no `.env`.
fn copy_project(server: &Server) -> Result<()> {
    let script = format!("cp -r '{}' .", FIXTURE.path("blog").display());
    server.sh(&script).map(drop)
}

/// Waits until the page of the stack `blog` shows this value of the variable `KEY`.
fn shows(server: &Server, key: &str) -> Result<()> {
    server.sh("swarmer ca show >cluster-ca.pem")?;
    let page = format!("production https://app:{key}@pay");
    server.serves(HOST, "cluster-ca.pem".as_ref(), &page)
}

fn preview_has_key(server: &Server, key: &str) -> Result<()> {
    let format = "{{.Spec.TaskTemplate.ContainerSpec.Env}}";
    let found = server.sh(&format!("docker service inspect -f {format} blog-pr-7_web"))?;
    let has_key = found.contains(&format!("URL=https://app:{key}@pay"));
    ensure!(has_key && found.contains("EDITION=preview"), "{found}");
    Ok(())
}

/// The zone's second name server does not exist, so the answer has only this server's address.
fn answers_for_zone(server: &Server) -> Result<()> {
    let address = server.node().address().to_string();
    server.wait("the zone leads to the working proxy", || {
        // dig hangs under faketime, so it does not get the agent's environment.
        let mut dig = server.node().command("dig");
        let answer = run(dig.args(["+short", &format!("@{address}"), "blog.apps.example.com"]))?;
        ensure!(answer.trim() == address, "{answer}");
        Ok(())
    })
}
