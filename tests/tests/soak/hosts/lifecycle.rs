//! The life of a cluster after `swarmer init`: hosts are added, rebooted, updated and removed.

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::systemd::{BootedMachine, OUTSIDE_NAME, Site, Trait};
use harness::{process, wait};

use crate::systemd::hosts::{
    INIT, ensure_contains, eventually, failures, firewall, names, ports, secrets, show,
};

const SERVERS: &str = "admin@host1 admin@host2 admin@host3";
const HEALTHY: &str = "swarmer status --wait-healthy --timeout 3m";
/// The fourth host is reached by an alias, through a jump host.
const SSH_CONFIG: &str = "
cat >>.ssh/config <<END
    User admin
Host spare
    HostName host4
    ProxyJump host3
END
";
/// Prints what `swarmer uninstall` must put back.
const SETTINGS: &str = "
cat /etc/docker/daemon.json /etc/hosts /etc/resolv.conf /etc/systemd/resolved.conf.d/* 2>/dev/null
readlink /etc/resolv.conf
ufw status 2>/dev/null
nft list tables | grep swarmer
ls /usr/bin/swarmer /etc/swarmer/swarmer.yaml 2>/dev/null
true
";
const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";

#[test]
#[ignore = "takes minutes: make soak"]
fn hosts_are_added_rebooted_and_removed() -> Result<()> {
    if !crate::systemd::hosts::is_possible() {
        return Ok(());
    }
    let phases = Phases::of("a cluster of rented hosts grows, reboots and is taken apart");
    let site = Site::new()?;
    let mut hosts = [
        site.boot("host1", &[Trait::SudoUser, Trait::Ufw])?,
        site.boot("host2", &[Trait::SudoUser, Trait::Resolved])?,
        site.boot(
            "host3",
            &[Trait::SudoUser, Trait::Resolved, Trait::GlobalDns],
        )?,
        site.boot("host4", &[Trait::SudoUser, Trait::NoDocker])?,
    ];
    let result = run(&phases, &site, &mut hosts);
    phases.phase("the test has ended");
    crate::systemd::hosts::with_journals(result, &hosts)
}

fn run(phases: &Phases, site: &Site, hosts: &mut [BootedMachine; 4]) -> Result<()> {
    hosts.iter().try_for_each(Site::wait_for)?;
    site.run(SSH_CONFIG)?;
    hosts[0].run("ufw allow 22/tcp && ufw --force enable")?;
    let before = settings(hosts)?;
    let [servers @ .., spare] = &mut *hosts;

    phases.phase("three hosts, one of them with ufw, become a cluster that serves a shop");
    let (took, served) = wait::timed(|| {
        show(site, &format!("{INIT} {SERVERS}"))?;
        crate::systemd::hosts::deploy_shop(site)?;
        crate::systemd::hosts::wait_for_shop(site, servers)
    });
    served?;
    eprintln!("    From init to HTTPS: {:.1} s", took.as_secs_f64());
    a_second_init_changes_nothing(site, servers)?;

    phases.phase("the host with ufw reboots, and keeps its rules and its DNS");
    reboot(site, &servers[0])?;
    ports::member_reaches_through_ufw(&servers[1], &servers[0])?;
    ports::operator_reaches_only_public_ports(site, &servers[0])?;
    names::resolve_on(&servers[0], servers)?;
    ensure_contains(&servers[0].run("ufw status")?, &["Status: active"])?;

    phases.phase(
        "the firewall survives a flush and a typo, admits an address, and can be turned off",
    );
    firewall::survives_mistakes(site, &servers[2], &servers[1])?;

    phases.phase("members add installs Docker on a fourth host, which dies half-way once");
    add_and_remove(site, servers, spare)?;
    phases.phase("the fourth host joins by itself");
    join(site, servers, spare)?;

    phases.phase("uninstall puts the hosts' settings back");
    show(site, "swarmer uninstall --yes spare")?;
    show(site, &format!("swarmer uninstall --yes {SERVERS}"))?;
    let after = settings(hosts)?;
    ensure!(after == before, "before: {before:#?}\nafter: {after:#?}");
    for host in hosts.iter() {
        host.run("test -d /var/lib/swarmer && docker info")?;
        host.run(&format!("getent hosts {OUTSIDE_NAME}"))?;
    }

    phases.phase("one host becomes a cluster by itself");
    init_alone(site, &hosts[2])
}

fn settings(hosts: &[BootedMachine]) -> Result<Vec<String>> {
    hosts.iter().map(|host| host.run(SETTINGS)).collect()
}

fn a_second_init_changes_nothing(site: &Site, servers: &[BootedMachine]) -> Result<()> {
    let processes = || -> Result<Vec<String>> {
        let list = "systemctl show -P MainPID swarmer docker; cksum /etc/swarmer/*";
        servers.iter().map(|server| server.run(list)).collect()
    };
    let before = processes()?;
    show(site, &format!("{INIT} {SERVERS}"))?;
    let after = processes()?;
    ensure!(after == before, "before: {before:?}\nafter: {after:?}");
    Ok(())
}

fn reboot(site: &Site, host: &BootedMachine) -> Result<()> {
    let before = host.run(BOOT_ID)?;
    host.run("systemctl --no-block reboot")?;
    eventually("the host boots again", || {
        ensure!(host.run(BOOT_ID)? != before, "it is still shutting down");
        Ok(())
    })?;
    Site::wait_for(host)?;
    show(site, HEALTHY).map(drop)
}

fn add_and_remove(site: &Site, servers: &[BootedMachine], spare: &mut BootedMachine) -> Result<()> {
    ports::other_host_is_kept_out(spare, &servers[0])?;
    let add = "swarmer members add --yes admin@host4 --role worker";
    failures::host_dies_half_way(site, spare, add, |host| {
        site.unplug(host)?;
        host.cut_power()
    })?;
    let add = "swarmer members add --yes spare --role worker";
    let printed = secrets::watch(site, std::slice::from_ref(spare), add)?;
    ensure!(!printed.contains("not checked"), "{printed}");
    spare.run(&format!("docker pull {}", names::shop_image(&servers[0])?))?;
    is_a_member(site, servers, spare)?;

    show(site, "swarmer uninstall --yes spare")?;
    let members = site.run("swarmer members")?;
    ensure!(!members.contains(spare.name()), "{members}");
    ports::other_host_is_kept_out(spare, &servers[0])
}

fn is_a_member(site: &Site, servers: &[BootedMachine], host: &BootedMachine) -> Result<()> {
    ensure_contains(&site.run("swarmer members")?, &[host.name()])?;
    ports::member_reaches_through_ufw(host, &servers[0])?;
    ports::member_reaches(host, &servers[1])?;
    ports::operators_datagrams_are_dropped(site, host)?;
    names::resolve_on(host, servers)?;
    show(site, HEALTHY).map(drop)
}

/// Puts the program into the home directory of `admin`, as `cargo install` or `scp` would.
fn copy_program(site: &Site, host: &BootedMachine) -> Result<()> {
    let copy = format!(
        "ssh {} 'cat >swarmer && chmod 755 swarmer' <'{}'",
        host.name(),
        site.program().display()
    );
    site.run(&copy).map(drop)
}

fn join(site: &Site, servers: &[BootedMachine], spare: &BootedMachine) -> Result<()> {
    copy_program(site, spare)?;
    let mut create = site.command("swarmer");
    let token = process::run(create.args(["token", "create", "worker"]))?;
    let mut store = spare.command("sh")?;
    store.args(["-c", "umask 77; cat >/root/token"]);
    process::with_input(&mut store, token.as_bytes())?;
    let join = "ssh host4 sudo ./swarmer join host1 --token-file /root/token --yes";
    secrets::watch(site, std::slice::from_ref(spare), join)?;
    is_a_member(site, servers, spare)
}

fn init_alone(site: &Site, host: &BootedMachine) -> Result<()> {
    copy_program(site, host)?;
    eventually("the kernel has removed the former overlay networks", || {
        let left = host.run("ss -Hlun sport = :4789 | grep . && ls /run/docker/netns; true")?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })?;
    show(site, "ssh host3 sudo ./swarmer init --yes --no-encryption")?;
    // The host was a server of the former cluster, whose data is set aside.
    host.run("test -d /var/lib/swarmer.old-*")?;
    // The user who ran sudo is logged in.
    show(site, &format!("ssh host3 {HEALTHY}"))?;
    host.run("getent hosts registry.service.dc1.swarmer")?;
    ports::operators_datagrams_are_dropped(site, host)
}
