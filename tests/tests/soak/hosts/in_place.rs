//! `swarmer upgrade --in-place` with real reboots.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::phases::Phases;
use harness::systemd::{BootedMachine, SHOP_NAME, Site};
use harness::wait;

use crate::systemd::hosts::{INIT, ensure_contains, show};

const UPGRADE: &str = "swarmer upgrade --yes --bake 1s";
const HEALTHY: &str = "swarmer status --wait-healthy --timeout 3m";
/// A node that is unreachable for 25 s would be removed.
const SHORT_REAP: &str = "
echo 'timing: { grace: 15s, reap: 25s }' >>/etc/swarmer/swarmer.yaml
systemctl restart swarmer
";
const WITH_VOLUME: &str = "
cd shop
echo '{ services: { web: { volumes: [\"data:/data\"] } }, volumes: { data: {} } }' >compose.override.yaml
";
const DATA: &str = "cd shop && swarmer exec web /bin/busybox";
/// Each host reboots in another way: a minute after the command has ended, with a command that hangs, or not at all.
const ODD_REBOOTS: &str = r#"
cat >update <<'END'
echo "$1" >>runs
case $1 in
host1) ssh root@$1 shutdown -r +1 ;;
host2) ssh root@$1 reboot; sleep 900 ;;
host3) ssh root@$1 systemctl restart swarmer ;;
esac
END
"#;

#[test]
#[ignore = "takes minutes: make soak"]
fn hosts_are_updated_and_rebooted_one_after_the_other() -> Result<()> {
    if !crate::systemd::hosts::is_possible() {
        return Ok(());
    }
    let phases = Phases::of("swarmer upgrade --in-place reboots every host of a cluster");
    let site = Site::new()?;
    let mut hosts = [
        site.boot("host1", &[])?,
        site.boot("host2", &[])?,
        site.boot("host3", &[])?,
    ];
    let result = run(&phases, &site, &mut hosts);
    crate::systemd::hosts::with_journals(result, &hosts)
}

fn run(phases: &Phases, site: &Site, hosts: &mut [BootedMachine]) -> Result<()> {
    set_up(site, hosts)?;
    let before = (nodes(&hosts[0])?, member_ids(site)?);

    phases.phase("a failed login stops the upgrade, and an abort activates the node again");
    let printed = site.fails(&format!(
        "{UPGRADE} --in-place 'ssh nobody@{{name}} reboot'"
    ))?;
    ensure_contains(&printed, &["255", "did not reboot", "resume --in-place"])?;
    site.run("swarmer upgrade abort")?;
    ensure!(nodes(&hosts[0])? == before.0, "{}", nodes(&hosts[0])?);

    phases.phase("a failed apt stops it, and so does a host that stays off");
    let printed = site.fails(&format!(
        "{UPGRADE} --in-place 'ssh root@{{name}} exit 100'"
    ))?;
    ensure_contains(&printed, &["exit status: 100"])?;
    let logged =
        |action: &str| format!("--in-place 'echo {{name}} >>runs; ssh root@{{name}} {action}'");
    let printed = site.fails(&format!("{UPGRADE} --timeout 40s {}", logged("poweroff")))?;
    ensure_contains(&printed, &["timed out", "swarmer members remove"])?;

    phases.phase(
        "the same node returns after longer than `reap`, and the command runs once for each host",
    );
    let first = site.run("cat runs")?;
    let off = hosts.iter_mut().find(|host| host.name() == first.trim());
    let off = off.context("the command has not run for exactly one host")?;
    off.power_on()?;
    Site::wait_for(off)?;
    let boots = boot_ids(hosts)?;
    let printed = show(site, &format!("{UPGRADE} {}", logged("reboot")))?;
    ensure_contains(&printed, &["resuming", "done: 3 nodes upgraded"])?;
    ensure!(rebooted(&boots, hosts)?.len() == 2);
    is_as_before(site, hosts, &before)?;

    phases.phase("the next upgrade runs on all hosts again, and leaves the volume on its node");
    let owner = owner_since(site)?;
    site.run(ODD_REBOOTS)?;
    let boots = boot_ids(hosts)?;
    let upgrade = format!("{UPGRADE} --keep-volumes --in-place 'sh update {{name}}'");
    let printed = show(site, &upgrade)?;
    let expected = [
        "host1: the host has rebooted",
        "host2: the host has rebooted",
        "host3: the host did not reboot",
    ];
    ensure_contains(&printed, &expected)?;
    ensure!(rebooted(&boots, hosts)? == ["host1", "host2"]);
    ensure!(owner_since(site)? == owner);
    is_as_before(site, hosts, &before)
}

/// The node of the pinned volume, and since when the volume is there.
fn owner_since(site: &Site) -> Result<(String, u64)> {
    let volumes: serde_json::Value = serde_json::from_str(&site.run("swarmer volume ls --json")?)?;
    let owner = volumes[0]["home"].as_str().context("no owner")?;
    let since = volumes[0]["since"].as_u64().context("no time")?;
    Ok((owner.to_owned(), since))
}

/// Three servers, of which the operator has drained one, and a service with data in a pinned volume.
fn set_up(site: &Site, hosts: &[BootedMachine]) -> Result<()> {
    hosts.iter().try_for_each(Site::wait_for)?;
    site.run(&format!("{INIT} root@host1 root@host2 root@host3"))?;
    for host in hosts {
        host.run(SHORT_REAP)?;
        site.run(HEALTHY)?;
    }
    hosts[0].run("docker node update --availability drain host3")?;
    crate::systemd::hosts::deploy_shop(site)?;
    site.run(&format!(
        "{WITH_VOLUME}swarmer up --yes --host web={SHOP_NAME} --ca cluster"
    ))?;
    site.run(&format!("{DATA} touch /data/kept"))?;
    site.run(HEALTHY).map(drop)
}

fn is_as_before(
    site: &Site,
    hosts: &[BootedMachine],
    before: &(String, Vec<String>),
) -> Result<()> {
    let runs = site.run("sort runs && rm runs")?;
    ensure!(runs.lines().eq(["host1", "host2", "host3"]), "{runs}");
    wait::until("the nodes are the same", Duration::from_secs(30), || {
        let now = (nodes(&hosts[0])?, member_ids(site)?);
        ensure!(now == *before, "before: {before:?}\nnow: {now:?}");
        Ok(())
    })?;
    site.run(&format!("{DATA} ls /data/kept"))?;
    crate::systemd::hosts::wait_for_shop(site, hosts)
}

fn nodes(manager: &BootedMachine) -> Result<String> {
    manager.run("docker node ls --format '{{.ID}} {{.Hostname}} {{.Status}} {{.Availability}}'")
}

fn member_ids(site: &Site) -> Result<Vec<String>> {
    let status: serde_json::Value = serde_json::from_str(&site.run("swarmer status --json")?)?;
    let members = status["members"]
        .as_array()
        .context("the status has no members")?;
    Ok(members
        .iter()
        .map(|member| member["id"].to_string())
        .collect())
}

fn boot_ids(hosts: &[BootedMachine]) -> Result<Vec<String>> {
    let read = |host: &BootedMachine| host.run("cat /proc/sys/kernel/random/boot_id");
    hosts.iter().map(read).collect()
}

fn rebooted<'h>(before: &[String], hosts: &'h [BootedMachine]) -> Result<Vec<&'h str>> {
    let now = boot_ids(hosts)?;
    let changed = (0..hosts.len()).filter(|index| now[*index] != before[*index]);
    Ok(changed.map(|index| hosts[index].name()).collect())
}
