//! The commands of a deployer and a viewer.

use anyhow::{Result, ensure};

use super::User;
use crate::docker::up::BASE;

const COMPOSE: &str = "
services:
  web:
    build: { context: ., network: none }
    command: sh -c 'cat /version; touch /data/used; exec sleep 1000'
    stop_signal: SIGKILL
    volumes: [data:/data]
volumes:
  data:
";

/// Leaves the stack `shop` running, with version 1 of its service `web`.
pub(super) fn deploys(ci: &User<'_>) -> Result<()> {
    ci.write("compose.yaml", COMPOSE)?;
    ci.write(".dockerignore", "*\n!version")?;
    ci.write("Dockerfile", &format!("FROM {BASE}\nCOPY version /\n"))?;
    ci.write("version", "version 1\n")?;
    ci.prints("swarmer up", "on this machine")?;
    let again = ci.prints("swarmer up", "nothing has changed")?;
    ensure!(!again.contains("Building"), "{again}");
    ci.prints("swarmer logs web", "web-1 | version 1")?;
    ci.write("version", "version 2\n")?;
    ci.prints("swarmer up", "shop is up")?;
    ci.prints("swarmer logs --tail 1", "version 2")?;
    ci.prints("swarmer stack rollback shop --yes", "to deploy 1")?;
    ci.prints("swarmer stack history shop", "rollback to 1")?;
    ci.prints("swarmer ps shop_web", "healthy")?;
    ci.prints("swarmer status --json", "s1")?;
    for command in [
        "exec web true",
        "docker ps",
        "restart web",
        "up --copy-data",
    ] {
        ci.fails(&format!("swarmer {command}"), "you use a deployer token")?;
    }
    Ok(())
}

pub(super) fn views(viewer: &User<'_>) -> Result<()> {
    let address = |name| viewer.cluster.node(name).address();
    let server = address("s1");
    let worker = address("w1");
    let at = |address: &str| format!("SWARMER_HTTP={address} swarmer ps");
    viewer.fails(&at(&format!("http://{server}")), "needs the HTTPS address")?;
    viewer.fails(&at(&format!("https://{worker}")), "The token was not sent")?;
    viewer.prints(&at(&format!("https://{server}:1,{server}")), "shop_web")?;

    viewer.prints(&format!("swarmer login {server}"), "as a viewer")?;
    let logged_in =
        |line: &str| format!("unset SWARMER_HTTP SWARMER_TOKEN; swarmer --cluster test:dev {line}");
    viewer.prints(&logged_in("logs shop"), "version 1")?;
    viewer.fails(&logged_in("docker ps"), "you use a viewer token")?;
    viewer.fails(&logged_in("stack rm shop --yes"), "viewer")?;
    Ok(())
}
