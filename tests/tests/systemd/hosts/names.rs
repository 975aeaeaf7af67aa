//! Hosts and their containers resolve both the cluster's names and outside names.

use anyhow::{Context, Result, ensure};
use harness::systemd::{BootedMachine, OUTSIDE_ADDRESS, OUTSIDE_NAME, Site};

use super::{ensure_contains, eventually};

const REGISTRY: &str = "registry.service.dc1.swarmer";

pub(crate) fn shop_image(server: &BootedMachine) -> Result<String> {
    let inspect =
        "docker service inspect shop_web --format {{.Spec.TaskTemplate.ContainerSpec.Image}}";
    Ok(server.run(inspect)?.trim().to_owned())
}

/// The host finds the registry at its own address, pulls the shop's image from it, and runs it on Docker's default bridge.
pub(crate) fn resolve_on(host: &BootedMachine, servers: &[BootedMachine]) -> Result<()> {
    let image = shop_image(&servers[0])?;
    check(host.name(), std::slice::from_ref(host), |name| {
        host.run(&format!("getent ahostsv4 {name}"))
    })?;
    check(
        &format!("a container on {}", host.name()),
        servers,
        |name| {
            let lookup = format!("docker run --rm {image} {}", nslookup(name));
            answer(&host.run(&lookup)?)
        },
    )
}

/// The shop's task is on an overlay network, so Docker's embedded DNS server forwards its queries.
pub(super) fn resolve_in_the_shop(site: &Site, servers: &[BootedMachine]) -> Result<()> {
    check("the shop", servers, |name| {
        answer(&site.run(&format!("swarmer exec shop_web {}", nslookup(name)))?)
    })
}

fn nslookup(name: &str) -> String {
    format!("/bin/busybox nslookup -type=a {name}.")
}

/// Leaves out the first lines of nslookup's output, which have the DNS server's own address.
fn answer(printed: &str) -> Result<String> {
    let (_, answer) = printed
        .split_once("Name:")
        .with_context(|| format!("no answer in:\n{printed}"))?;
    Ok(answer.to_owned())
}

fn check(
    client: &str,
    servers: &[BootedMachine],
    look_up: impl Fn(&str) -> Result<String>,
) -> Result<()> {
    eventually(&format!("{client} resolves both kinds of names"), || {
        ensure_contains(&look_up(OUTSIDE_NAME)?, &[&OUTSIDE_ADDRESS.to_string()])?;
        let found = look_up(REGISTRY)?;
        let is_found = |server: &BootedMachine| found.contains(&server.address().to_string());
        ensure!(servers.iter().any(is_found), "{REGISTRY} is {found}");
        Ok(())
    })
}

/// The host's own programs resolve the names that only the agent knows.
pub(crate) fn host_resolves_nodes(host: &BootedMachine) -> Result<()> {
    let lookup = "getent hosts host1.node.dc1.swarmer";
    host.eventually("the host resolves a node's name", lookup)
        .map(drop)
}

/// Docker has never failed to look up the registry, and no file of systemd-resolved was edited.
pub(super) fn no_lookup_has_failed(host: &BootedMachine) -> Result<()> {
    let log = host
        .run("journalctl -u docker -o cat; cat /run/systemd/resolve/*.conf 2>/dev/null || true")?;
    let wrong = log
        .lines()
        .find(|line| line.contains("lookup registry.") || line.contains("Swarmer keeps"));
    ensure!(wrong.is_none(), "on {}: {wrong:?}", host.name());
    Ok(())
}

/// cloud-init and configuration management rewrite /etc/hosts, sometimes in several steps.
pub(super) fn pull_survives_a_new_hosts_file(host: &BootedMachine, image: &str) -> Result<()> {
    host.run("{ echo 127.0.0.1 localhost; sleep 0.3; echo 10.9.9.9 printer; } >/etc/hosts")?;
    host.eventually(
        "the registry is back in /etc/hosts",
        &format!("grep {REGISTRY} /etc/hosts && grep printer /etc/hosts"),
    )?;
    host.eventually("the host pulls", &format!("docker pull {image}"))
        .map(drop)
}
