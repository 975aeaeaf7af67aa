//! Blank machines as a hosting provider rents them out: each has a public address in a subnet of its own, and all
//! traffic between them passes a router. The addresses are from the documentation ranges, and the router is
//! connected to nothing else.

use std::ffi::OsStr;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::machine::{BootedMachine, Uplink, copy_agent};
use crate::binary;
use crate::lab::{Docker, Holder};
use crate::process::{self, Process};
use crate::scratch::Scratch;

/// The directory below cargo's target directory with the machines' apt repository, which `tests/setup.sh` fills.
pub(super) const PACKAGES: &str = "host-packages";
/// A name that only the upstream DNS server knows.
pub const OUTSIDE_NAME: &str = "outside.example.com";
pub const OUTSIDE_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 200);
/// The upstream DNS server resolves this name to `host1`.
pub const SHOP_NAME: &str = "shop.example.com";
pub const OPERATOR_ADDRESS: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 242);
/// The upstream DNS server, which runs on the router.
pub const RESOLVER: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 253);
const HOST1_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
const HOSTS: [(&str, Ipv4Addr); 6] = [
    ("host1", HOST1_ADDRESS),
    ("host2", Ipv4Addr::new(198, 51, 100, 2)),
    ("host3", Ipv4Addr::new(203, 0, 113, 2)),
    ("host4", Ipv4Addr::new(192, 0, 2, 18)),
    ("host5", Ipv4Addr::new(198, 51, 100, 18)),
    ("host6", Ipv4Addr::new(203, 0, 113, 18)),
];
const BLANK: &str = include_str!("blank.sh");
const OPERATOR: &str = include_str!("operator.sh");

/// How a machine differs from one that has Docker and accepts root over SSH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// systemd-resolved runs, and `/etc/resolv.conf` is a link to its stub file.
    Resolved,
    /// With [`Self::Resolved`]: the DNS server is a global setting, as at DigitalOcean.
    GlobalDns,
    /// A program restores its own `/etc/resolv.conf` after each change, as tailscaled does.
    Rewriter,
    /// Only the user `admin` can log in, and may use `sudo` without a password.
    SudoUser,
    /// ufw is installed, but not enabled.
    Ufw,
    /// Docker is not installed. The apt repository has it.
    NoDocker,
}

impl Trait {
    pub const ALL: [Self; 6] = [
        Self::Resolved,
        Self::GlobalDns,
        Self::Rewriter,
        Self::SudoUser,
        Self::Ufw,
        Self::NoDocker,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Resolved => "resolved",
            Self::GlobalDns => "global-dns",
            Self::Rewriter => "rewriter",
            Self::SudoUser => "sudo",
            Self::Ufw => "ufw",
            Self::NoDocker => "no-docker",
        }
    }
}

/// The router, the upstream DNS server, and the operator's machine, which is never a member of a cluster.
#[derive(Debug)]
pub struct Site {
    _resolver: Process,
    operator: Holder,
    router: Holder,
    directory: Scratch,
}

impl Site {
    pub fn new() -> Result<Self> {
        let directory = Scratch::new("site")?;
        let path = directory.path().display();
        let router = Holder::start(
            "router",
            &format!(
                "set -e; ip link set lo up; ip address add {RESOLVER}/32 dev lo
                 echo 1 >/proc/sys/net/ipv4/ip_forward"
            ),
        )?;
        fs::create_dir(directory.path().join("bin"))?;
        copy_agent(&directory.path().join("bin/swarmer"))?;
        let plugins = binary::target_directory()?.join("compose/bin");
        let operator = Holder::start(
            "operator",
            &format!(
                "directory='{path}' plugins='{}' router={} resolver={RESOLVER} \
                 address={OPERATOR_ADDRESS} gateway={}\n{OPERATOR}",
                plugins.display(),
                router.pid(),
                gateway_of(OPERATOR_ADDRESS)
            ),
        )?;
        Ok(Self {
            _resolver: start_resolver(&router, directory.path())?,
            operator,
            router,
            directory,
        })
    }

    /// Starts a blank machine, and does not wait for it. The names are `host1` to `host6`.
    pub fn boot(&self, name: &str, traits: &[Trait]) -> Result<BootedMachine> {
        let known = HOSTS.iter().find(|(known, _)| *known == name);
        let &(_, address) = known.with_context(|| format!("the site has no address for {name}"))?;
        let uplink = Uplink {
            router: self.router.pid(),
            gateway: gateway_of(address),
        };
        let mut layers = vec![binary::target_directory()?.join(PACKAGES).join("usr")];
        if !traits.contains(&Trait::NoDocker) {
            layers.extend(Docker::Image.programs());
        }
        let mut machine =
            BootedMachine::with_installer(name, address, Some(uplink), layers, BLANK)?;
        let seed = machine.seed();
        for one in traits {
            fs::write(seed.join(format!("trait-{}", one.name())), "")?;
        }
        fs::write(seed.join("resolver"), RESOLVER.to_string())?;
        let key = self.home().join(".ssh/id_ed25519.pub");
        fs::copy(key, seed.join("authorized_keys"))?;
        let mut generate = Command::new("ssh-keygen");
        generate.args(["-q", "-t", "ed25519", "-N", "", "-f"]);
        process::run(generate.arg(seed.join("host_key")))?;
        machine.power_on()?;
        Ok(machine)
    }

    /// Waits until a machine has started all of its services, including the SSH server.
    pub fn wait_for(machine: &BootedMachine) -> Result<()> {
        let booted = "systemctl is-active multi-user.target && systemctl is-active ssh";
        machine
            .eventually(&format!("{} has booted", machine.name()), booted)
            .with_context(|| machine.boot_log())
            .map(drop)
    }

    /// Disconnects a machine until its next boot. Packets to it are lost without an answer.
    pub fn unplug(&self, machine: &BootedMachine) -> Result<()> {
        let mut forget = self.on_router("ip");
        forget.args(["neighbour", "replace", &machine.address().to_string()]);
        forget.args(["lladdr", "02:00:00:00:00:01", "dev", machine.name()]);
        process::run(&mut forget)?;
        let down = ["link", "set", "eth0", "down"];
        process::run(machine.command("ip")?.args(down)).map(drop)
    }

    /// A command on the router, as root.
    pub fn on_router(&self, program: impl AsRef<OsStr>) -> Command {
        self.router.command(program)
    }

    /// The operator's home directory. `ssh.log` in it has the arguments of every `ssh` that the operator has run.
    pub fn home(&self) -> PathBuf {
        self.directory.path().join("home")
    }

    /// The operator's `swarmer`.
    pub fn program(&self) -> PathBuf {
        self.directory.path().join("bin/swarmer")
    }

    /// A command in the operator's home directory. The operator is not root.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let directory = self.directory.path().display();
        let home = self.home();
        let mut command = self.operator.command("setpriv");
        command.args(["--reuid=4711", "--regid=4711", "--clear-groups"]);
        command
            .args(["--pdeathsig=KILL", "env", "-i", "-C"])
            .arg(&home);
        command
            .arg(format!("HOME={}", home.display()))
            .arg("USER=ann");
        command.arg(format!("PATH={directory}/bin:/usr/bin:/bin"));
        command.arg(program);
        command
    }

    /// Runs a shell command as the operator, and returns its standard output and standard error.
    pub fn run(&self, line: &str) -> Result<String> {
        let (has_succeeded, printed) = self.attempt(line)?;
        ensure!(has_succeeded, "`{line}` has failed:\n{printed}");
        Ok(printed)
    }

    /// Like [`Self::run`], for a command that must fail.
    pub fn fails(&self, line: &str) -> Result<String> {
        let (has_succeeded, printed) = self.attempt(line)?;
        ensure!(!has_succeeded, "`{line}` has succeeded:\n{printed}");
        Ok(printed)
    }

    fn attempt(&self, line: &str) -> Result<(bool, String)> {
        let output = process::output(self.command("sh").args(["-ec", line]))?;
        Ok((output.status.success(), process::printed(&output)))
    }
}

/// Each machine has the second address of its subnet, and the router has the first.
fn gateway_of(address: Ipv4Addr) -> Ipv4Addr {
    Ipv4Addr::from_bits(address.to_bits() - 1)
}

fn start_resolver(router: &Holder, directory: &Path) -> Result<Process> {
    let mut dnsmasq = router.command("dnsmasq");
    dnsmasq.args(["--no-daemon", "--conf-file=/dev/null", "--no-hosts"]);
    dnsmasq.args(["--no-resolv", "--local=/#/", "--bind-interfaces"]);
    dnsmasq.arg(format!("--listen-address={RESOLVER}"));
    let others = [(OUTSIDE_NAME, OUTSIDE_ADDRESS), (SHOP_NAME, HOST1_ADDRESS)];
    for (name, address) in HOSTS.iter().chain(&others) {
        dnsmasq.arg(format!("--host-record={name},{address}"));
    }
    Process::spawn("dnsmasq", dnsmasq, &directory.join("dnsmasq.log"))
}
