//! A failure of `swarmer init` names the host and the cause.

use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::systemd::{BootedMachine, Site};
use harness::wait;

use super::{INIT, ensure_contains};

/// Makes a machine report another architecture than its own.
const OTHER_ARCHITECTURE: &str = r#"
set -e
cd /usr/local/bin
printf '#!/bin/sh\n[ "$1" != -m ] || exec echo s390x\nexec /usr/bin/uname "$@"\n' >uname
printf '#!/bin/sh\n[ "$1" != --print-architecture ] || exec echo s390x\nexec /usr/bin/dpkg "$@"\n' >dpkg
chmod 755 uname dpkg
"#;
/// A package runs this hook before it starts a service. The hook blocks once, so dpkg is half-way through.
const BLOCK_INSTALLATION: &str = r"
printf '#!/bin/sh\nrm $0\ntouch /run/installing\nexec sleep 600\n' >/usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
";
const INSTALLS_WITHIN: Duration = Duration::from_secs(300);

/// `arguments` names all three hosts, of which the third has the user `admin`.
pub(super) fn checks_fail_before_any_change(
    site: &Site,
    hosts: &[BootedMachine],
    arguments: &str,
) -> Result<()> {
    let refused = |arguments: &str, parts: &[&str]| {
        let (took, printed) = wait::timed(|| site.fails(&format!("{INIT} {arguments}")));
        let printed = printed?;
        eprintln!("{printed}({:.1} s)", took.as_secs_f64());
        ensure_contains(&printed, parts)?;
        ensure_contains(&printed, &["Nothing was changed."])
    };
    hosts[2].run("cd ~admin/.ssh && mv authorized_keys other_keys")?;
    refused(arguments, &["admin@host3", "Permission denied"])?;
    hosts[2].run("cd ~admin/.ssh && mv other_keys authorized_keys")?;

    hosts[1].run(OTHER_ARCHITECTURE)?;
    refused("root@host2", &["root@host2", "s390x", "--deb"])?;
    hosts[1].run("rm /usr/local/bin/uname /usr/local/bin/dpkg")?;

    hosts[0].run("systemd-run --unit other --property Type=forking busybox httpd -p 8300")?;
    refused("root@host1", &["root@host1", "8300", "in use"])?;
    hosts[0].run("systemctl stop other")?;

    for host in hosts {
        host.run("! test -e /usr/bin/swarmer && ! test -e /etc/swarmer")?;
    }
    Ok(())
}

/// Runs the operator's `command`, and calls `die` while the command installs the package on `host`. Returns what
/// the command has printed, once the host has booted again.
pub(crate) fn host_dies_half_way(
    site: &Site,
    host: &mut BootedMachine,
    command: &str,
    die: impl FnOnce(&mut BootedMachine) -> Result<()>,
) -> Result<String> {
    host.run(BLOCK_INSTALLATION)?;
    let (took, printed) = wait::timed(|| {
        thread::scope(|scope| {
            let running = scope.spawn(|| site.fails(command));
            let reached = wait::until("the package is being installed", INSTALLS_WITHIN, || {
                wait::briefly(Duration::from_millis(100));
                let is_installing = host.run("test -e /run/installing").is_ok();
                ensure!(is_installing || running.is_finished(), "the command runs");
                Ok(is_installing)
            });
            die(host)?;
            let printed = running.join().map_err(|_| anyhow!("panicked"))??;
            ensure!(reached?, "`{command}` has failed too early:\n{printed}");
            anyhow::Ok(printed)
        })
    });
    let printed = printed?;
    eprintln!("$ {command}\n{printed}({:.1} s)", took.as_secs_f64());
    ensure_contains(&printed, &[host.name(), "lost the connection"])?;
    host.power_on()?;
    Site::wait_for(host)?;
    Ok(printed)
}

/// As on Oracle's images, the host rejects everything but SSH. The printed commands are all that it needs.
pub(super) fn iptables_rules_are_printed(
    site: &Site,
    host: &BootedMachine,
    init: &str,
) -> Result<()> {
    host.run(
        "set -e; iptables -A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT; iptables -A INPUT -i lo -j ACCEPT
         iptables -A INPUT -p tcp --dport 22 -j ACCEPT; iptables -A INPUT -j REJECT",
    )?;
    let printed = site.fails(init)?;
    ensure_contains(&printed, &["iptables rules drop", "Nothing was changed."])?;
    for command in printed
        .lines()
        .filter(|line| line.trim().starts_with("iptables "))
    {
        host.run(command)?;
    }
    Ok(())
}
