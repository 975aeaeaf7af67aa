//! `swarmer dns serve`: a cluster's names on an operator's machine.

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::dns::{self, Dig};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::place::{self, Place};
use harness::process::{self, Process, child_command};
use harness::{Cluster, binary, wait};

/// Until a change has reached every node.
const SPREADS_WITHIN: Duration = Duration::from_secs(30);
/// The machine's resolver answers every query with this.
const OTHER_NAMES: Ipv4Addr = Ipv4Addr::new(1, 2, 3, 4);

fn swarmer(arguments: &[&str]) -> Result<Command> {
    let mut command = child_command(binary::swarmer()?);
    command.args(arguments);
    Ok(command)
}

/// Starts the forwarder; returns its address.
fn serve(files: &Path, resolver: SocketAddr) -> Result<(Process, SocketAddr)> {
    let cluster = files.display().to_string();
    let resolver = resolver.to_string();
    let mut command = swarmer(&["dns", "serve", &cluster, "--json"])?;
    command.args(["--listen", "127.0.0.1:0", "--resolver", &resolver]);
    command.stdout(Stdio::piped());
    let mut process = Process::spawn_piped("swarmer dns serve", command)?;
    let output = process.child().stdout.take().context("no output")?;
    let mut printed = String::new();
    for line in BufReader::new(output).lines() {
        printed.push_str(&line?);
        if let Ok(printed) = serde_json::from_str::<serde_json::Value>(&printed) {
            let at = printed["listen"][0].as_str().context("no address")?;
            return Ok((process, at.parse()?));
        }
    }
    anyhow::bail!("it said {printed:?}")
}

#[test]
fn names_are_forwarded_from_an_operator_s_machine() -> Result<()> {
    let phases =
        Phases::of("`swarmer dns serve` answers a cluster's names on an operator's machine");
    let cluster = Cluster::of(3).workers(1).start()?;
    let w1 = cluster.node("w1");
    let s1 = cluster.node("s1");
    let web = r#"{"Name": "web", "Port": 80, "Tags": ["blue"]}"#;
    w1.http_put("/v1/agent/service/register", web)?.ok()?;
    let files = cluster.log_in()?;
    // Saves the DNS addresses of the nodes.
    process::run(&mut swarmer(&["status", &files.display().to_string()])?)?;
    let (_serving, at) = serve(&files, dns::upstream(OTHER_NAMES)?)?;
    let dig = |name: &str, kind: &str, options: &[&str]| {
        Dig::ask(&Place::Loopback, at, name, kind, options)
    };
    let own = w1.address().to_string();

    phases.phase("every form of a name");
    cluster.wait("the service is known", SPREADS_WITHIN, || {
        let found = dig("web.service.dev.test", "A", &[])?;
        ensure!(found.data("A") == [own.clone()], "{}", found.text);
        Ok(())
    })?;
    for name in [
        "web.service.test",
        "web.service.dev",
        "web.service.consul",
        "web.service.dev.consul",
        "blue.web.service.dev.test",
        "w1.node.dev.test",
        "w1.node.dev",
    ] {
        for options in [&[][..], &["+tcp"]] {
            let found = dig(name, "A", options)?;
            ensure!(found.data("A") == [own.clone()], "{name}:\n{}", found.text);
        }
    }
    let found = dig("_web._blue.service.dev.test", "SRV", &[])?;
    ensure!(found.data("SRV").len() == 1, "{}", found.text);
    let found = dig(&own, "PTR", &[])?;
    ensure!(found.data("PTR") == ["w1.node.dev.test."], "{}", found.text);
    let found = dig("nosuch.service.dev.test", "A", &[])?;
    ensure!(found.status == "NXDOMAIN", "{}", found.text);

    phases.phase("other names go to this machine's resolver");
    for name in ["example.org", "go.dev", "www.test"] {
        let found = dig(name, "A", &[])?;
        ensure!(found.data("A") == ["1.2.3.4"], "{name}:\n{}", found.text);
    }

    phases.phase("one node dies and one hangs: the others answer before dig gives up");
    s1.kill()?;
    cluster.node("s2").pause()?;
    for _ in 0..3 {
        let (took, found) = wait::timed(|| dig("w1.node.dev.test", "A", &[]));
        let found = found?;
        ensure!(found.data("A") == [own.clone()], "{}", found.text);
        eprintln!("    answered after {} ms", took.as_millis());
    }
    cluster.node("s2").resume()
}

#[test]
fn dnsmasq_accepts_the_snippet() -> Result<()> {
    if !needs::met(&[Need::Program("dnsmasq")]) {
        return Ok(());
    }
    let phases = Phases::of("dnsmasq with the snippet sends the cluster's names to the forwarder");
    let cluster = Cluster::of(1).start()?;
    let own = cluster.node("s1").address().to_string();
    let files = cluster.log_in()?;
    // Saves the DNS addresses of the nodes.
    process::run(&mut swarmer(&["status", &files.display().to_string()])?)?;
    let (_serving, at) = serve(&files, dns::upstream(OTHER_NAMES)?)?;
    let mut snippet = swarmer(&["dns", "snippet", &files.display().to_string()])?;
    snippet.args(["--for", "dnsmasq", "--listen", &at.to_string()]);
    let config = cluster.folder().join("dnsmasq.conf");
    std::fs::write(&config, process::run(&mut snippet)?)?;

    phases.phase("dnsmasq runs with it, and with another resolver for other names");
    let other = dns::upstream(OTHER_NAMES)?;
    // On its own address: on 127.0.0.1 the port might be in use.
    let block = place::loopback(1)?;
    let through = SocketAddr::from((block.address(1), 5300));
    let mut dnsmasq = child_command(binary::on_path("dnsmasq").context("no dnsmasq")?);
    dnsmasq.args([
        "--keep-in-foreground",
        "--no-resolv",
        "--no-hosts",
        "--bind-interfaces",
    ]);
    dnsmasq.args(["--stop-dns-rebind", "--pid-file"]);
    dnsmasq.args([
        format!("--listen-address={}", through.ip()),
        format!("--port={}", through.port()),
        format!("--server=127.0.0.1#{}", other.port()),
    ]);
    dnsmasq.arg(format!("--conf-file={}", config.display()));
    let log = cluster.folder().join("dnsmasq.log");
    let _running = Process::spawn("dnsmasq", dnsmasq, &log)?;
    let dig = |name: &str| Dig::ask(&Place::Loopback, through, name, "A", &[]);
    cluster.wait("dnsmasq answers", SPREADS_WITHIN, || {
        dig("example.org").map(drop)
    })?;
    for name in [
        "s1.node.dev.test",
        "s1.node.test",
        "s1.node.dev",
        "s1.node.consul",
    ] {
        let found = dig(name)?;
        ensure!(found.data("A") == [own.clone()], "{name}:\n{}", found.text);
    }
    for name in ["example.org", "go.dev", "www.test"] {
        let found = dig(name)?;
        ensure!(found.data("A") == ["1.2.3.4"], "{name}:\n{}", found.text);
    }
    Ok(())
}

#[test]
fn the_error_names_a_port_in_use() -> Result<()> {
    let _phases = Phases::of("the error names a port in use");
    let files = tempfile::tempdir()?;
    let cluster = r#"{"version":1,"stack":"test","dc":"dev","servers":["127.0.0.1:1"]}"#;
    std::fs::write(files.path().join("cluster.json"), cluster)?;
    let taken = std::net::TcpListener::bind("127.0.0.1:0")?;
    let at = taken.local_addr()?.to_string();
    let folder = files.path().display().to_string();
    let output = swarmer(&["dns", "serve", &folder, "--listen", &at])?.output()?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.code() == Some(1), "{text}");
    ensure!(
        text.contains(&format!("another program is already listening on {at}")),
        "{text}"
    );
    ensure!(text.contains("--listen"), "{text}");
    Ok(())
}
