//! One command upgrades a cluster that the previous release has set up, and another one rolls it back, while the
//! cluster serves requests and stores writes.

use std::fs;
use std::path::Path;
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
const HEALTHY: &str = "status --wait-healthy --timeout 2m";
/// Packages a release's program with that release's units. Its `build.sh` ends with its commit.
const PACKAGE_RELEASE: &str = r#"
fixtures=$1 program=$2 directory=$3
commit=$(awk 'END { print $NF }' "$fixtures/build.sh")
mkdir "$directory/source"
git -C "$fixtures/../../.." archive "$commit" packer/deb | tar -x -C "$directory/source"
DPKG_DEB_COMPRESSOR_TYPE=none "$directory/source/packer/deb/build.sh" "$program" "$directory"
"#;

#[test]
#[ignore = "takes minutes: make soak"]
fn hosts_of_the_previous_release_are_upgraded_and_rolled_back() -> Result<()> {
    if !is_possible() {
        return Ok(());
    }
    let phases = Phases::of("swarmer upgrade --agents upgrades a cluster of the previous release");
    let site = Site::new()?;
    let hosts = [
        site.boot("host1", &[])?,
        site.boot("host2", &[Trait::Resolved])?,
        site.boot("host3", &[])?,
    ];
    with_journals(run(&phases, &site, &hosts), &hosts)
}

fn run(phases: &Phases, site: &Site, hosts: &[BootedMachine]) -> Result<()> {
    phases.phase("the previous release sets up the hosts and deploys");
    let old = site.program().with_file_name("old");
    fs::copy(binary::previous_release()?, &old)?;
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
    let upgraded = under_load(site, hosts, "upgrade", &format!("{UPGRADE} --agents"))?;
    ensure_contains(&upgraded, &["done: 3 nodes upgraded"])?;
    for host in hosts {
        ensure_contains(&host.run("swarmer version")?, &[VERSION])?;
        host.run("grep registry.service.dc1.swarmer /etc/hosts")?;
    }
    ensure_contains(&site.run(&format!("{UPGRADE} --agents"))?, &["already run"])?;
    show(
        site,
        &format!("swarmer {HEALTHY} && cd notes && swarmer up"),
    )?;

    phases.phase("the rollback runs under requests and writes");
    let package = package_of_previous_release(site, &old)?;
    let undo = format!("swarmer upgrade undo --yes --bake 2s --deb {package}");
    under_load(site, hosts, "rollback", &undo)?;
    for host in hosts {
        ensure_contains(&host.run("swarmer version")?, &[binary::PREVIOUS_RELEASE])?;
    }
    show(site, &format!("old {HEALTHY} && cd notes && old up")).map(drop)
}

/// Returns the package's path.
fn package_of_previous_release(site: &Site, program: &Path) -> Result<String> {
    let mut build = process::child_command("sh");
    build.args(["-ec", PACKAGE_RELEASE, "sh"]);
    build.arg(binary::fixtures_of(binary::PREVIOUS_RELEASE));
    let path = process::run(build.arg(program).arg(site.home()))?;
    Ok(path.trim().to_owned())
}

/// Runs `command` while visitors store notes and a client stores keys, whose names begin with `name`. No request may
/// fail, and no write may be lost. Returns the command's output.
fn under_load(site: &Site, hosts: &[BootedMachine], name: &str, command: &str) -> Result<String> {
    let is_over = AtomicBool::new(false);
    let (output, written) = thread::scope(|scope| {
        let writer = scope.spawn(|| write(site, hosts, name, &is_over));
        let output = show(site, command);
        is_over.store(true, Ordering::Relaxed);
        (output, writer.join())
    });
    let output = output?;
    written
        .map_err(|_| anyhow!("panicked"))?
        .verify(site, &hosts[0])?;
    Ok(output)
}

/// The names of the acknowledged writes, and the errors of the visitors' requests.
#[derive(Default)]
struct Written {
    notes: Vec<String>,
    keys: Vec<String>,
    errors: Vec<String>,
}

fn write(site: &Site, hosts: &[BootedMachine], prefix: &str, is_over: &AtomicBool) -> Written {
    let mut written = Written::default();
    for (number, host) in hosts.iter().cycle().enumerate() {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("{prefix}-{number}");
        match notes::request(site, host, &name) {
            Ok(_) => written.notes.push(name.clone()),
            Err(error) => written.errors.push(error.to_string()),
        }
        if site.run(&format!("old kv put writes/{name} x")).is_ok() {
            written.keys.push(name);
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
        let expected = self.notes.iter().cloned();
        for line in expected.chain(self.keys.iter().map(|name| format!("writes/{name}"))) {
            ensure!(stored.lines().any(|found| found == line), "{line} was lost");
        }
        Ok(())
    }
}
