//! One command upgrades a cluster that version 0.3.0 has set up, while it serves requests and stores writes.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::phases::Phases;
use harness::systemd::{BootedMachine, Site, Trait};
use harness::{binary, process, wait};

use super::notes;
use crate::systemd::hosts::{ensure_contains, eventually, is_possible, show, with_journals};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const UPGRADE: &str = "swarmer upgrade --yes --bake 2s";

#[test]
#[ignore = "takes minutes: make soak"]
fn one_command_upgrades_the_hosts_of_an_older_init() -> Result<()> {
    if !is_possible() {
        return Ok(());
    }
    let phases = Phases::of("swarmer upgrade --agents upgrades a cluster of 0.3.0");
    let site = Site::new()?;
    let hosts = [
        site.boot("host1", &[])?,
        site.boot("host2", &[Trait::Resolved])?,
        site.boot("host3", &[])?,
    ];
    with_journals(run(&phases, &site, &hosts), &hosts)
}

fn run(phases: &Phases, site: &Site, hosts: &[BootedMachine]) -> Result<()> {
    phases.phase("version 0.3.0 sets up the hosts and deploys");
    fs::copy(
        binary::swarmer_0_3_0()?,
        site.program().with_file_name("old"),
    )?;
    hosts.iter().try_for_each(Site::wait_for)?;
    show(
        site,
        "old init --yes --no-encryption root@host1 root@host2 root@host3",
    )?;
    notes::deploy(site, "old")?;
    for host in hosts {
        eventually("a note is stored", || notes::request(site, host, "before"))?;
    }

    phases.phase("the plain command names the option, and a wrong package changes nothing");
    ensure_contains(
        &site.fails("swarmer upgrade")?,
        &["`swarmer upgrade --agents`"],
    )?;
    let mut build = process::child_command(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../packer/deb/build.sh"
    ));
    build
        .arg(site.program())
        .arg(site.home())
        .env("ARCH", "s390x");
    let wrong = process::run(build.env("DPKG_DEB_COMPRESSOR_TYPE", "none"))?;
    ensure_contains(
        &site.fails(&format!("{UPGRADE} --deb {}", wrong.trim()))?,
        &["only packages for s390x"],
    )?;
    ensure_contains(
        &site.fails("swarmer upgrade status")?,
        &["no upgrade has been started"],
    )?;

    phases.phase("the upgrade runs under requests and writes");
    let is_over = AtomicBool::new(false);
    let (upgraded, written) = thread::scope(|scope| {
        let writer = scope.spawn(|| write(site, hosts, &is_over));
        let upgraded = show(site, &format!("{UPGRADE} --agents"));
        is_over.store(true, Ordering::Relaxed);
        (upgraded, writer.join())
    });
    ensure_contains(&upgraded?, &["done: 3 nodes upgraded"])?;
    written
        .map_err(|_| anyhow!("panicked"))?
        .verify(site, &hosts[0])?;
    for host in hosts {
        ensure_contains(&host.run("swarmer version")?, &[VERSION])?;
        host.run("grep registry.service.dc1.swarmer /etc/hosts")?;
    }
    ensure_contains(&site.run(&format!("{UPGRADE} --agents"))?, &["already run"])?;
    show(
        site,
        "swarmer status --wait-healthy --timeout 2m && cd notes && swarmer up",
    )
    .map(drop)
}

/// The numbers of the acknowledged writes, and the errors of the visitors' requests.
#[derive(Default)]
struct Written {
    notes: Vec<usize>,
    keys: Vec<usize>,
    errors: Vec<String>,
}

fn write(site: &Site, hosts: &[BootedMachine], is_over: &AtomicBool) -> Written {
    let mut written = Written::default();
    for (number, host) in hosts.iter().cycle().enumerate() {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        match notes::request(site, host, &number.to_string()) {
            Ok(_) => written.notes.push(number),
            Err(error) => written.errors.push(error.to_string()),
        }
        if site.run(&format!("old kv put writes/{number} x")).is_ok() {
            written.keys.push(number);
        }
        wait::briefly(Duration::from_millis(50));
    }
    written
}

impl Written {
    fn verify(&self, site: &Site, server: &BootedMachine) -> Result<()> {
        let notes = self.notes.len();
        let keys = self.keys.len();
        let errors = &self.errors;
        eprintln!(
            "    {notes} notes and {keys} keys were stored, and {} requests failed",
            errors.len()
        );
        ensure!(notes > 20 && keys > 20 && errors.is_empty(), "{errors:#?}");
        let stored =
            notes::request(site, server, "")? + &site.run("swarmer kv get --keys writes/")?;
        let expected = self.notes.iter().map(ToString::to_string);
        for line in expected.chain(self.keys.iter().map(|number| format!("writes/{number}"))) {
            ensure!(stored.lines().any(|found| found == line), "{line} was lost");
        }
        Ok(())
    }
}
