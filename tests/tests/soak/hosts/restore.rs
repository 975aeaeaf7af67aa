//! A cluster loses all its hosts, and comes back on blank ones, with commands on the operator's machine.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::binary;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::scratch::Scratch;
use harness::systemd::{BootedMachine, RESOLVER, Site, Trait};

use super::notes;
use crate::systemd::hosts::{
    INIT, ensure_contains, eventually, is_possible, secrets, show, with_journals,
};

const S3: &str = "versitygw/versitygw";
const CREDENTIALS: &str = "export AWS_ACCESS_KEY_ID=ann AWS_SECRET_ACCESS_KEY='p$ss word'";

#[test]
#[ignore = "takes minutes: make soak"]
fn a_lost_cluster_is_restored_on_blank_hosts() -> Result<()> {
    if !is_possible() || !needs::met(&[Need::Target(S3)]) {
        return Ok(());
    }
    let phases = Phases::of("all hosts are lost, and swarmer restore brings the application back");
    let site = Site::new()?;
    let storage = Scratch::new("s3")?;
    let _s3 = serve_s3(&site, storage.path())?;
    let mut hosts = Vec::new();
    let result = run(&phases, &site, &mut hosts);
    with_journals(result, &hosts)
}

fn serve_s3(site: &Site, directory: &Path) -> Result<Process> {
    fs::create_dir_all(directory.join("buckets/backups"))?;
    let mut command = site.on_router(binary::target_directory()?.join(S3));
    command.args([
        "--port",
        &format!("{RESOLVER}:9000"),
        "--access",
        "ann",
        "--secret",
        "p$ss word",
    ]);
    command.arg("posix").arg(directory.join("buckets"));
    Process::spawn("s3", command, &directory.join("log"))
}

fn url() -> String {
    format!("s3:http://{RESOLVER}:9000/backups/prod")
}

fn restore(hosts: &str) -> String {
    format!(
        "{CREDENTIALS}; exec swarmer restore {} --key-file recovery.key --yes {hosts}",
        url()
    )
}

/// Destroys all hosts, and starts blank ones.
fn replace(site: &Site, hosts: &mut Vec<BootedMachine>, new: &[(&str, &[Trait])]) -> Result<()> {
    hosts.iter().try_for_each(|host| site.unplug(host))?;
    hosts.clear();
    site.run("rm -f .ssh/known_hosts")?;
    for (name, traits) in new {
        hosts.push(site.boot(name, traits)?);
    }
    hosts.iter().try_for_each(Site::wait_for)
}

fn run(phases: &Phases, site: &Site, hosts: &mut Vec<BootedMachine>) -> Result<()> {
    phases.phase("three hosts become a cluster with an application and a backup");
    replace(
        site,
        hosts,
        &[("host1", &[]), ("host2", &[]), ("host3", &[])],
    )?;
    show(site, &format!("{INIT} root@host1 root@host2 root@host3"))?;
    notes::deploy(site, "swarmer")?;
    eventually("a note is stored", || {
        notes::request(site, &hosts[0], "first")
    })?;
    let options = "--env AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY";
    let printed = site.run(&format!(
        "{CREDENTIALS}; swarmer backup to {} {options}",
        url()
    ))?;
    let key = printed
        .lines()
        .find(|line| line.starts_with("Recovery key: "));
    fs::write(
        site.home().join("recovery.key"),
        key.context("no key was printed")?,
    )?;
    back_up(site)?;
    mistakes_are_refused(site)?;

    phases.phase("all hosts are lost, and blank ones have new addresses");
    let rented = [Trait::Resolved, Trait::GlobalDns, Trait::NoDocker];
    replace(
        site,
        hosts,
        &[
            ("host4", &rented),
            ("host5", &[]),
            ("host6", &[Trait::SudoUser]),
        ],
    )?;
    let printed = secrets::watch(site, hosts, &restore("root@host4 root@host5 admin@host6"))?;
    ensure_contains(&printed, &["is restored", "Volume notes_data", "Logged in"])?;
    is_served(site, hosts, "first\n")?;
    show(site, "swarmer status --check")?;
    // An engine that has looked for the gossip at a lost address may stay cut off from the overlay networks.
    for host in hosts.iter() {
        host.run("! journalctl -u docker | grep 'Error in joining gossip cluster'")?;
    }
    phases.phase(
        "they are lost again, come back at the same addresses, and the restore is interrupted",
    );
    notes::request(site, &hosts[0], "second")?;
    back_up(site)?;
    replace(
        site,
        hosts,
        &[("host4", &[]), ("host5", &[]), ("host6", &[])],
    )?;
    let again = restore("root@host6 root@host5 root@host4");
    for step in ["Recovering the Swarm", "Waiting until all nodes"] {
        site.run(&format!(
            "({again}) >interrupted.log 2>&1 &
             until grep -q '{step}' interrupted.log; do kill -0 $! || {{ cat interrupted.log; exit 1; }}; sleep 0.1; done
             kill -9 $!"
        ))?;
    }
    ensure_contains(&show(site, &again)?, &["continues an interrupted restore"])?;
    is_served(site, hosts, "first\nsecond\n")?;
    ensure_contains(&site.fails(&again)?, &["already a node"])?;

    phases
        .phase("the form without hosts sets up its machine, and names a service that does not run");
    on_the_host(site, hosts)
}

fn back_up(site: &Site) -> Result<()> {
    show(
        site,
        "swarmer volume backup notes_data && swarmer backup now",
    )
    .map(drop)
}

/// The application is served as soon as the command has ended, by every server.
fn is_served(site: &Site, hosts: &[BootedMachine], expected: &str) -> Result<()> {
    for host in hosts {
        let found = notes::request(site, host, "")?;
        ensure!(found == expected, "{} serves {found:?}", host.name());
    }
    Ok(())
}

fn mistakes_are_refused(site: &Site) -> Result<()> {
    let blank = site.boot("host4", &[])?;
    Site::wait_for(&blank)?;
    let command = restore("root@host4");
    ensure_contains(&site.fails(&command)?, &["still answers"])?;
    site.run("echo wrong >wrong.key")?;
    ensure_contains(
        &site.fails(&command.replace("recovery.key", "wrong.key"))?,
        &["key"],
    )?;
    ensure_contains(&site.fails(&restore("root@host1"))?, &["already a node"])?;
    blank
        .run("! test -e /usr/bin/swarmer && ! test -e /var/lib/swarmer")
        .map(drop)
}

fn on_the_host(site: &Site, hosts: &mut Vec<BootedMachine>) -> Result<()> {
    // The service needs a file that only the lost hosts had.
    for host in hosts.iter() {
        host.run("touch /srv/licence")?;
    }
    let licensed = r#"{ services: { licensed: { build: ., volumes: ["/srv/licence:/licence:ro"], restart: always } } }"#;
    show(
        site,
        &format!("cd notes; echo '{licensed}' >compose.override.yaml; swarmer up"),
    )?;
    back_up(site)?;
    replace(site, hosts, &[("host1", &[])])?;
    let mut build = process::child_command(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../packer/deb/build.sh"
    ));
    let package = process::run(
        build
            .arg(site.program())
            .arg(site.home())
            .env("DPKG_DEB_COMPRESSOR_TYPE", "none"),
    )?;
    site.run(&format!(
        "scp -q {} recovery.key root@host1:",
        package.trim()
    ))?;
    let on_host = format!(
        "cd; dpkg -i swarmer_*.deb >/dev/null; {} 2>&1; true",
        restore("").replace("exec ", "")
    );
    let printed = hosts[0].run(&on_host)?;
    eprintln!("{printed}");
    ensure_contains(
        &printed,
        &[
            "should run, but do not:\n  notes_licensed:",
            "not all services run: notes_licensed\n",
        ],
    )?;
    is_served(site, hosts, "first\nsecond\n")
}
