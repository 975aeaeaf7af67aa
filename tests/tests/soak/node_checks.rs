//! Containers can use the agent's DNS, and `swarmer status` names the fix for a host on which they cannot.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::{Cluster, swarm};
use serde_json::Value;

const IMAGE: &str = "busybox:test";
/// A healthy node checks every two minutes, and needs two more rounds to confirm a problem.
const NOTICED_WITHIN: Duration = Duration::from_secs(240);
const SOON: Duration = Duration::from_secs(90);
/// The address of the switch, which serves as the provider's DNS server.
const UPSTREAM: &str = "10.77.0.1";

fn shell(cluster: &Cluster, node: &str, script: &str) -> Result<String> {
    process::run(cluster.node(node).command("sh").args(["-ec", script]))
}

fn container_resolves(cluster: &Cluster) -> Result<()> {
    for (name, address) in [
        ("outside.example.com.", "192.0.2.200".to_owned()),
        (
            "s1.node.dev.test.",
            cluster.node("s1").address().to_string(),
        ),
    ] {
        let lookup = ["run", "--rm", IMAGE, "nslookup", "-type=a", name];
        let answer = cluster.engine("w1").docker(&lookup)?;
        ensure!(answer.contains(&address), "{answer}");
    }
    Ok(())
}

fn findings(cluster: &Cluster) -> Result<Vec<Value>> {
    let status: Value = cluster.node("s1").http_get("/v1/swarmer/status")?.json()?;
    status["findings"]
        .as_array()
        .cloned()
        .context("no findings")
}

/// Waits for a warning about `node`, and returns its fix.
fn fix_for(cluster: &Cluster, node: &str, problem: &str) -> Result<String> {
    cluster.wait(&format!("{node} {problem}"), NOTICED_WITHIN, || {
        let all = findings(cluster)?;
        let found = all
            .iter()
            .find(|finding| finding["subject"] == node && finding["problem"] == problem);
        let found = found.with_context(|| format!("{all:#?}"))?;
        ensure!(found["severity"] == "warns", "{found}");
        Ok(found["next"].as_str().unwrap_or_default().to_owned())
    })
}

fn wait_without_findings(cluster: &Cluster) -> Result<()> {
    cluster.wait("there are no findings", SOON, || {
        let all = findings(cluster)?;
        ensure!(all.is_empty(), "{all:#?}");
        Ok(())
    })
}

/// A machine with an address from Docker's pool is not a container of the node.
fn an_outsider_is_refused(lab: &Lab, cluster: &Cluster) -> Result<()> {
    shell(cluster, "w1", "ip route add 172.31.0.1 via 10.77.0.1")?;
    let node = cluster.node("w1").address();
    let script =
        format!("ip addr add 172.31.0.1/32 dev br0; dig -b 172.31.0.1 @{node} outside.example.com");
    let answer = process::run(lab.command("sh").args(["-ec", &script]))?;
    ensure!(answer.contains("status: REFUSED"), "{answer}");
    Ok(())
}

fn break_and_repair_the_hosts(cluster: &Cluster, phases: &Phases) -> Result<()> {
    phases.phase("w1 gets another resolver and a firewall, and s1 loses a port");
    let firewall = "iptables -A INPUT -i lo -j ACCEPT
        iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT
        iptables -A INPUT -s 10.77.0.0/24 -p tcp -j ACCEPT
        iptables -P INPUT DROP";
    shell(
        cluster,
        "w1",
        &format!("echo nameserver {UPSTREAM} >/etc/resolv.conf\n{firewall}"),
    )?;
    let provider = "nft add table inet provider
        nft add chain inet provider in '{ type filter hook input priority 0; }'
        nft add rule inet provider in tcp dport 7946 drop";
    shell(cluster, "s1", provider)?;
    fix_for(cluster, "w1", "cannot resolve registry.service.dev.test")?;
    fix_for(
        cluster,
        "s1",
        "cannot be reached on the Swarm's port 7946/tcp",
    )?;
    let dns = fix_for(
        cluster,
        "w1",
        "does not give its containers the cluster's DNS",
    )?;
    let setting = format!(r#""dns": ["{}"]"#, cluster.node("w1").address());
    ensure!(dns.contains(&setting), "{dns}");
    let bridges = fix_for(
        cluster,
        "w1",
        "has a firewall that keeps its containers from DNS",
    )?;
    let ports = fix_for(
        cluster,
        "w1",
        "has a firewall that blocks ports of the Swarm",
    )?;
    process::run(&mut cluster.swarmer("s1", &["status", "--check"])?)?;

    phases.phase("the fixes work, also after a reboot in which the agent starts before Docker's bridge exists");
    for fix in [bridges, ports] {
        shell(cluster, "w1", fix.split('`').nth(1).context("no command")?)?;
    }
    shell(cluster, "s1", "nft delete table inet provider")?;
    cluster.engine("w1").kill()?;
    let reboot = r#"echo '{"dns": ["172.17.0.1"], "log-opts": {"max-size": "16m"}}' >/etc/docker/daemon.json
        sed -i '1i nameserver 127.0.0.1' /etc/resolv.conf
        ip link delete docker0"#;
    shell(cluster, "w1", reboot)?;
    cluster.node("w1").restart()?;
    cluster.wait_serving()?;
    cluster.engine("w1").resume()?;
    container_resolves(cluster)?;
    let api = [
        "run",
        "--rm",
        IMAGE,
        "wget",
        "-qO-",
        "172.17.0.1:8500/v1/status/leader",
    ];
    cluster.engine("w1").docker(&api)?;
    wait_without_findings(cluster)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn status_names_the_fix_for_a_misconfigured_host() -> Result<()> {
    let needed = [lab::ENGINE_NEEDS, &[Need::Program("dnsmasq")]].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases = Phases::of("each node checks its host");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1)
        .workers(1)
        .in_lab(&lab)
        .docker()
        .registry()
        .prepare()?;
    let mut dnsmasq = lab.command("dnsmasq");
    dnsmasq.args([
        "--no-daemon",
        "--conf-file=/dev/null",
        "--no-resolv",
        "--no-hosts",
    ]);
    dnsmasq.arg("--address=/outside.example.com/192.0.2.200");
    let _upstream = Process::spawn("dnsmasq", dnsmasq, &cluster.folder().join("dnsmasq.log"))?;
    let worker = cluster.node("w1");
    worker.reconfigure(|settings| settings.recursors = format!("[{UPSTREAM}]"));
    cluster.start_all()?;
    cluster.wait("the Swarm exists", SOON, || {
        swarm::has_managers(cluster.node("s1"), 1)
    })?;
    wait_without_findings(&cluster)?;

    phases.phase(
        "the node's address forwards the queries of its containers, but not those of others",
    );
    cluster.engine("w1").import_busybox(IMAGE)?;
    container_resolves(&cluster)?;
    an_outsider_is_refused(&lab, &cluster)?;

    break_and_repair_the_hosts(&cluster, &phases)?;
    cluster.wait("w1 has checked its host again", SOON, || {
        let status: Value = cluster.node("s1").http_get("/v1/swarmer/status")?.json()?;
        let members = status["members"].as_array().context("no members")?;
        let is_clean = |member: &Value| member["report"]["host_problems"] == "[]";
        ensure!(members.iter().all(is_clean), "{members:#?}");
        Ok(())
    })
}
