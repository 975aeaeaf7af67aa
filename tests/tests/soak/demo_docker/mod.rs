//! `sudo swarmer demo --docker`, as the user who has run sudo sees it.

mod host;
mod mishaps;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::Process;
use harness::{lab, wait};

use host::Host;

/// The time limit for a step of the demo while other tests keep both cores busy.
const WITHIN: Duration = Duration::from_secs(240);
const NEEDS: &[Need] = &[
    Need::Program("curl"),
    Need::Program("dig"),
    Need::Program("dnsmasq"),
    Need::Program("jq"),
    Need::Program("restic"),
    Need::Program("slirp4netns"),
    Need::File("/dev/net/tun"),
];
const CLUSTER: &str = "--cluster /var/lib/swarmer-demo/operator";
/// For each printed command in its order: a part of the command, and a part of its output.
const GUIDE: [(&str, &str); 15] = [
    ("swarmer ui", "<html"),
    ("curl", "20% off today"),
    ("swarmer ps", "https://shop.example.com"),
    ("sudo swarmer demo kill", "was killed"),
    ("curl", "20% off today"),
    ("swarmer members", "server-3"),
    ("sudo swarmer demo start", "is starting"),
    ("swarmer status --wait-healthy", "healthy"),
    ("swarmer volume move", "shop_data is on"),
    ("curl", "20% off today"),
    ("swarmer stack history", "succeeded"),
    ("swarmer stack rollback", "Rollback of shop to deploy 1"),
    ("curl", "We sell tea"),
    ("swarmer up", "shop is up"),
    ("dig", "192.168.78.1"),
];

fn is_possible() -> bool {
    needs::met(&[lab::ENGINE_NEEDS, NEEDS].concat())
}

#[test]
#[ignore = "make release-check"]
fn every_printed_command_works_and_nothing_is_left() -> Result<()> {
    if !is_possible() {
        return Ok(());
    }
    let phases = Phases::of("the demo's commands work as printed, and it leaves nothing behind");
    let host = Host::start()?;
    let settings = host.settings()?;
    let before = host.state()?;
    host.fails("swarmer demo --docker", "repeat the command with sudo")?;

    phases.phase("the demo starts, and leaves the host's settings alone");
    let guide = host.run("sudo swarmer demo --docker --detach")?;
    eprintln!("{guide}");
    let id = host.demo_id()?;
    ensure!(
        !host.cgroups(&id)?.is_empty(),
        "the demo has no control groups"
    );
    host.fails("sudo swarmer demo --docker", "sudo swarmer demo stop")?;
    host.fails("swarmer demo stop", "repeat the command with sudo")?;
    host.fails(
        "sudo swarmer demo kill server1",
        "server-1, server-2, server-3",
    )?;
    containers_reach_the_host_s_network(&host)?;

    let commands: Vec<&str> = guide
        .lines()
        .filter_map(|line| line.strip_prefix("  "))
        .collect();
    let (stop, commands) = commands.split_last().context("no command was printed")?;
    ensure!(
        commands.len() == GUIDE.len(),
        "the guide has other commands: {commands:#?}"
    );
    try_commands(&phases, &host, commands)?;
    let now = host.settings()?;
    ensure!(now == settings, "before:\n{settings}\nnow:\n{now}");

    phases.phase(stop);
    host.run(stop)?;
    host.is_clean(&before, &id)
}

fn try_commands(phases: &Phases, host: &Host, commands: &[&str]) -> Result<()> {
    let mut visits = 0;
    for (command, (start, expected)) in commands.iter().zip(GUIDE) {
        phases.phase(command);
        ensure!(
            command.starts_with(start),
            "expected `{start}`, not `{command}`"
        );
        let output = match start {
            "swarmer ui" => open_web_ui(host, command)?,
            _ => host.run(command)?,
        };
        ensure!(
            output.contains(expected),
            "`{command}` does not print {expected:?}: {output}"
        );
        if start == "curl" {
            let (_, rest) = output.split_once("This is visit ").context("no count")?;
            let count: u32 = rest.split(',').next().unwrap_or_default().parse()?;
            ensure!(count > visits, "the count was {visits} before: {output}");
            visits = count;
        }
    }
    Ok(())
}

/// The name is known only to the host's resolver at 127.0.0.53, and the host does not forward packets.
fn containers_reach_the_host_s_network(host: &Host) -> Result<()> {
    let mut server = host.lab.command("sh");
    server.args([
        "-ec",
        "echo outside >/run/index.html; exec busybox httpd -f -p 80 -h /run",
    ]);
    let log = tempfile::NamedTempFile::new()?;
    let _server = Process::spawn("the outside server", server, log.path())?;
    wait::until("a container reaches a server outside", WITHIN, || {
        let page = host.run(&format!(
            "swarmer exec {CLUSTER} shop_db timeout 5 wget -q -O - http://outside.test/"
        ))?;
        ensure!(page.trim() == "outside", "{page}");
        Ok(())
    })
}

/// Runs the command, and returns the page at the address that it prints.
fn open_web_ui(host: &Host, command: &str) -> Result<String> {
    let ui = host.spawn("ui", &format!("exec {command}"))?;
    let address = wait::until("the web UI's address is printed", WITHIN, || {
        let printed = ui.log_end(10);
        let address = printed.lines().find(|line| line.starts_with("http://"));
        Ok(address.with_context(|| printed.clone())?.to_owned())
    })?;
    host.run(&format!("curl -sS --fail --compressed '{address}'"))
}
