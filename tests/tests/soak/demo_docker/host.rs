//! The machine on which the demo runs: a lab's machine with a PID namespace, so that the real host is never changed.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{Engine, Lab};
use harness::process::{self, Process, child_command};
use harness::{binary, wait};
use swarmer_launcher::namespaces::{MACHINE, OWN_PROCESSES, PATH, READY};

/// The time limit for the host's setup, and for the kernel to release what a demo has used.
const WITHIN: Duration = Duration::from_secs(30);
/// The user and group ID of the user who runs sudo.
const USER: &str = "4747";
/// Makes the host as difficult as a developer's: its resolver is on loopback, a VPN has the demo's preferred subnet,
/// and its firewall has the default policies of ufw. `$0` is the program under test.
const SETUP: &str = "
mkdir /run/bin /run/home
chown 4747:4747 /run/home
touch /run/bin/swarmer
mount --bind $0 /run/bin/swarmer
mount -t tmpfs opt /opt
echo nameserver 127.0.0.53 >/etc/resolv.conf
dnsmasq --conf-file=/dev/null --pid-file= --no-resolv --no-hosts --bind-interfaces --listen-address 127.0.0.53 \
    --local /test/ --host-record outside.test,10.77.0.1
ip route add 192.168.77.0/24 via 10.77.0.1
echo 0 >/proc/sys/net/ipv4/ip_forward
iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables -P INPUT DROP
iptables -P FORWARD DROP
echo ready
sleep infinity &
wait
";
/// Prints the host's settings, which a running demo must not change. It omits the mounts in the tests' temporary
/// directories, because the host inherits the mounts of other tests, and loses them when such a test ends.
const SETTINGS: &str = "
iptables -S; iptables -t nat -S; nft list tables
grep . /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv4/conf/all/* /etc/resolv.conf /etc/hosts
awk '$5 !~ \"/swarmer-[0-9]+-\"' /proc/self/mountinfo
find /etc/docker /etc/swarmer /opt /run/home
ls /run /run/docker
docker info --format '{{.ID}} {{.Containers}} {{.Images}} {{.Swarm.LocalNodeState}}'
";
/// Prints what a running demo adds to the host.
const RESOURCES: &str = "
ip -brief link | cut -d' ' -f1; ip -4 route show table all
ls /var/lib
ps -e -o comm= | sort
";

pub(crate) struct Host {
    init: Process,
    engine: Engine,
    pub(crate) lab: Lab,
}

impl Host {
    /// Starts a host that runs a Docker Engine of its own.
    pub(crate) fn start() -> Result<Self> {
        let lab = Lab::new()?;
        let machine = lab.machine("laptop")?;
        let engine = Engine::start(&machine)?;
        let mut init = machine.command("unshare");
        init.args(OWN_PROCESSES)
            .args(["--mount-proc", "--", "sh", "-ec", SETUP]);
        init.arg(binary::swarmer()?);
        let init = Process::spawn("the host", init, &machine.folder().join("init.log"))?;
        wait::until("the host is set up", WITHIN, || {
            ensure!(init.log_end(1) == READY, "{}", init.log_end(10));
            Ok(())
        })?;
        Ok(Self { init, engine, lab })
    }

    /// A shell command of the user. As in a terminal, it runs as root if it begins with `sudo`.
    pub(super) fn command(&self, line: &str) -> Command {
        let pid = self.init.pid();
        let mut command = child_command("nsenter");
        command.env_clear().env("PATH", format!("/run/bin:{PATH}"));
        command.args(["--target", &pid.to_string()]).args(MACHINE);
        command.arg(format!("--pid=/proc/{pid}/ns/pid_for_children"));
        command.arg("--").env("HOME", "/run/home");
        match line.strip_prefix("sudo ") {
            Some(line) => command
                .envs([("SUDO_UID", USER), ("SUDO_GID", USER)])
                .args(["sh", "-ec", line]),
            None => command
                .args([
                    "setpriv",
                    "--reuid",
                    USER,
                    "--regid",
                    USER,
                    "--clear-groups",
                ])
                .args(["sh", "-ec", line]),
        };
        command
    }

    pub(crate) fn run(&self, line: &str) -> Result<String> {
        process::run(&mut self.command(line))
    }

    /// The command must fail, and print `expected`.
    pub(super) fn fails(&self, line: &str, expected: &str) -> Result<()> {
        let output = process::output(&mut self.command(line))?;
        let text = process::printed(&output);
        ensure!(
            !output.status.success() && text.contains(expected),
            "`{line}` does not fail with {expected:?}: {text}"
        );
        Ok(())
    }

    /// Starts a command that keeps running.
    pub(crate) fn spawn(&self, name: &str, line: &str) -> Result<Process> {
        let log = self.engine.machine().folder().join(format!("{name}.log"));
        Process::spawn(name, self.command(line), &log)
    }

    pub(super) fn settings(&self) -> Result<String> {
        self.run(&format!("sudo {SETTINGS}"))
    }

    /// The host's settings, processes, interfaces, routes and directories.
    pub(crate) fn state(&self) -> Result<String> {
        self.run(&format!("sudo {SETTINGS}{RESOURCES}"))
    }

    /// Waits until the host is in the state `before`, and has no control group of the demo with this ID.
    pub(crate) fn is_clean(&self, before: &str, id: &str) -> Result<()> {
        wait::until("the host is as it was before the demo", WITHIN, || {
            let now = self.state()?;
            ensure!(now == before, "before:\n{before}\nnow:\n{now}");
            Ok(())
        })?;
        let cgroups = self.cgroups(id)?;
        ensure!(
            cgroups.is_empty(),
            "these control groups are left: {cgroups}"
        );
        Ok(())
    }

    pub(super) fn cgroups(&self, id: &str) -> Result<String> {
        self.run(&format!(
            "sudo ls -d /sys/fs/cgroup/*{id}* /sys/fs/cgroup/*/*{id}* || true"
        ))
    }

    /// The ID of the demo in the default directory.
    pub(crate) fn demo_id(&self) -> Result<String> {
        let id = self.run("sudo jq -er .id /var/lib/swarmer-demo/docker-demo.json")?;
        Ok(id.trim().to_owned())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // After a failure, this removes the demo's control groups. All else ends with the host's namespaces.
        let _ = self.run("sudo swarmer demo stop --dir /var/lib/swarmer-demo");
    }
}
