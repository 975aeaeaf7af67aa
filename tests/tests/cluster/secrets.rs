//! Tokens from AWS and from guestinfo: fetched with retries, never logged, and erased from guestinfo.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::amazon::Amazon;
use harness::guestinfo::Guestinfo;
use harness::phases::Phases;
use harness::{Cluster, Node};

/// Includes the back-off, on two busy cores.
const WITHIN: Duration = Duration::from_secs(60);
const LEFT: i32 = 10;

/// Sets the node's `token` to `source`; returns the old value.
fn replace_token(node: &Node, source: &str) -> String {
    let mut token = String::new();
    node.reconfigure(|settings| {
        token = std::mem::replace(&mut settings.token, source.to_owned());
    });
    token
}

fn is_not_logged(node: &Node, token: &str) -> Result<()> {
    let secret = token.rsplit('-').next().unwrap_or(token);
    ensure!(
        secret.len() >= 16 && !node.log().contains(secret),
        "the log of {} has its token",
        node.name()
    );
    Ok(())
}

#[test]
fn tokens_are_fetched_from_aws_with_retries() -> Result<()> {
    let phases = Phases::of("tokens are fetched from AWS, with retries");
    let amazon = Amazon::start()?;
    let cluster = Cluster::of(1).workers(1).prepare()?;
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    amazon.adopt(cluster.nodes())?;
    let server = replace_token(s1, "secretsmanager:swarmer/server");
    let worker = replace_token(w1, "ssm:/swarmer/worker");
    amazon.put_secret("swarmer/server", &format!("{server}\n"));
    s1.start()?;
    phases.phase("the server gets its token; the worker's does not exist, and the worker logs it and retries");
    cluster.wait_leader(WITHIN)?;
    w1.start()?;
    let missing = "token: ssm:/swarmer/worker: GetParameter: ";
    cluster.wait("it logs the source and AWS's error", WITHIN, || {
        let log = w1.log();
        ensure!(
            log.contains(missing) && log.contains("ParameterNotFound"),
            "{log}"
        );
        Ok(())
    })?;
    ensure!(
        w1.http_get("/healthz")?.status == 503,
        "/healthz must answer 503 meanwhile"
    );
    phases.phase("a token of another role is reported");
    amazon.put_parameter("/swarmer/worker", &server);
    cluster.wait("it is logged", WITHIN, || {
        ensure!(
            w1.log()
                .contains("this is a server token, but the node's role is worker"),
            "{}",
            w1.log()
        );
        Ok(())
    })?;
    amazon.put_parameter("/swarmer/worker", &worker);
    cluster.wait_serving()?;
    phases.phase("a member starts without its token");
    amazon.refuse(true);
    for node in [s1, w1] {
        node.restart()?;
    }
    cluster.wait_serving()?;
    for (node, token) in [(s1, &server), (w1, &worker), (w1, &server)] {
        is_not_logged(node, token)?;
    }
    Ok(())
}

#[test]
fn a_token_in_guestinfo_is_erased_and_kept_on_disk() -> Result<()> {
    let phases =
        Phases::of("a token in guestinfo is erased after it is read, and kept on the node's disk");
    let cluster = Cluster::of(1).workers(1).prepare()?;
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    let guestinfo = Guestinfo::of(w1)?;
    guestinfo.demand_secure()?;
    let token = replace_token(w1, "guestinfo:swarmer.token");
    cluster.start_all()?;
    cluster.wait("it logs that there is none", WITHIN, || {
        let output = "token: guestinfo:swarmer.token: the value is empty";
        ensure!(w1.log().contains(output), "{}", w1.log());
        Ok(())
    })?;
    phases.phase("the token is set: the worker joins, and the value is erased");
    guestinfo.set("swarmer.token", &token)?;
    cluster.wait_serving()?;
    cluster.wait("it is erased", WITHIN, || {
        let value = guestinfo.get("swarmer.token")?.unwrap_or_default();
        ensure!(value.trim().is_empty(), "it has {} letters", value.len());
        Ok(())
    })?;
    let kept = w1.settings().data_dir.join("token");
    let mode = std::fs::metadata(&kept)?.permissions().mode() & 0o777;
    ensure!(mode == 0o600, "{mode:o}");
    phases.phase("it leaves with `swarmer leave`, and joins again with the token on its disk");
    let socket = w1.settings().data_dir.join("swarmer.sock");
    let socket = socket.to_string_lossy().into_owned();
    harness::process::run(&mut cluster.swarmer("w1", &["leave", "--yes", "--socket", &socket])?)?;
    let exit = w1.exit(WITHIN)?;
    ensure!(exit.code() == Some(LEFT), "it ended with {exit}");
    w1.start()?;
    cluster.wait_serving()?;
    s1.check_log()?;
    is_not_logged(w1, &token)
}
