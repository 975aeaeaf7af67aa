//! Machines with a kernel of their own, for what the host's kernel may lack: IPVS, ESP, DRBD and a real power cut.
//!
//! Debian's User-mode Linux needs no KVM. It runs on a machine of a [`Lab`], and takes over that machine's address,
//! programs and port on the switch. Its system calls are slow, so keep clients on ordinary machines.

mod nodes;
mod operator;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use swarmer_launcher::namespaces::OWN_PROCESSES;

use crate::lab::{Lab, Machine, SUBNET};
use crate::needs::Need;
use crate::process::{self, Process};
use crate::{binary, wait};

pub use nodes::{start_cluster, start_cluster_of, start_workers, wait_for_swarm};
pub use operator::Operator;

/// In addition to [`crate::lab::ENGINE_NEEDS`].
pub const NEEDS: &[Need] = &[
    Need::Program("linux.uml"),
    Need::Program("modprobe"),
    Need::Program("mkfs.ext4"),
    Need::Program("socat"),
    Need::File("/dev/net/tun"),
    Need::Target(LIBRARY),
];

/// Machines get these modules if `tests/setup.sh soak` has built them. Otherwise they cannot load the agent's tables.
pub const NFTABLES: Need = Need::Target(MODULES);
const MODULES: &str = "uml-nftables";
/// `xstate.c` explains this library.
const LIBRARY: &str = "uml/xstate.so";
const INIT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/uml/init.sh");
const BOOTS_WITHIN: Duration = Duration::from_secs(120);
/// Connects `tap0` to the switch, and makes the disk `$0`.
const PREPARE: &str = "
ip addr flush dev eth0
ip tuntap add tap0 mode tap
ip link add br0 up type bridge
for link in eth0 tap0; do ip link set $link master br0 up; done
mkfs.ext4 -q -m 0 -E assume_storage_prezeroed=1 $0 16G
";
/// The last line of a script's output if the script has succeeded.
const SUCCESS: &str = "the script has succeeded\n";

#[derive(Debug)]
pub struct Guest {
    kernel: Option<Process>,
    /// The program that the node runs after its next boot.
    pub program: PathBuf,
    boot_script: &'static str,
    machine: Arc<Machine>,
    lab: Arc<Lab>,
}

impl Guest {
    /// Adds a machine with an empty disk to the lab, and waits until it has booted.
    pub fn start(lab: &Arc<Lab>, name: &str) -> Result<Self> {
        let mut guest = Self {
            kernel: None,
            program: binary::swarmer()?,
            boot_script: "",
            machine: lab.machine(name)?,
            lab: lab.clone(),
        };
        let mut prepare = guest.machine.command("sh");
        process::run(prepare.args(["-ec", PREPARE]).arg(guest.file("disk")))?;
        guest.power_on()?;
        Ok(guest)
    }

    /// Boots from the machine's disk, and waits until the machine runs scripts.
    pub fn power_on(&mut self) -> Result<()> {
        let address = self.address();
        let gateway = SUBNET.gateway();
        let mut kernel = self.machine.command("unshare");
        kernel.args(OWN_PROCESSES).args(["--", "linux.uml"]);
        kernel.args(["mem=1536M", "rootfstype=hostfs", "rootflags=/", "ro"]);
        kernel.args(["con=null", "con0=null,fd:1", "uml_dir=/run"]);
        // With its one-shot timer, this kernel sometimes stops all its timers for good, which stalls a resync.
        kernel.args(["highres=off", "nohz=off"]);
        kernel.args([
            format!("init={INIT}"),
            format!("ubda={}", self.file("disk").display()),
            format!(
                "eth0=tuntap,tap0,02:00:00:00:00:{:02x}",
                address.octets()[3]
            ),
            format!("ADDRESS={address}"),
            format!("GATEWAY={gateway}"),
        ]);
        let modules = Some(binary::target_directory()?.join(MODULES)).filter(|path| path.exists());
        kernel.args(modules.map(|path| format!("NFTABLES={}", path.display())));
        // The machine's memory is a file in this directory.
        kernel.env("TMPDIR", "/run");
        kernel.env("LD_PRELOAD", binary::target_directory()?.join(LIBRARY));
        let name = self.name().to_owned();
        let log = self.file("console.log");
        self.kernel = Some(Process::spawn(&name, kernel, &log)?);
        let booted = wait::until(&format!("{name} has booted"), BOOTS_WITHIN, || self.sh(":"));
        let console = || format!("the console ends:\n{}", process::tail(&log, 15));
        booted.map(drop).with_context(console)
    }

    /// A power cut: what the machine has not written to its disk is lost.
    pub fn power_off(&mut self) -> Result<()> {
        let kernel = self.kernel.take();
        kernel.map_or(Ok(()), |mut kernel| kernel.kill_group())
    }

    /// Runs a script as root, and returns its standard output and standard error. The script can read the host's
    /// files at their usual paths, and fails at its first error.
    pub fn sh(&self, script: &str) -> Result<String> {
        let mut socat = self.lab.command("socat");
        let port = format!("TCP:{}:23,connect-timeout=5,shut-none", self.address());
        socat.args(["-t", "600", "-", &port]);
        let input = format!("set -e; (\n{script}\n) </dev/null; echo {SUCCESS}exit\n");
        let output = process::printed(&process::with_input(&mut socat, input.as_bytes())?);
        ensure!(
            output.ends_with(SUCCESS),
            "on {}: {script}\n{output}",
            self.name()
        );
        Ok(output.trim_end_matches(SUCCESS).to_owned())
    }

    pub fn name(&self) -> &str {
        self.machine.name()
    }

    pub fn address(&self) -> Ipv4Addr {
        self.machine.address()
    }

    fn file(&self, name: &str) -> PathBuf {
        self.machine.folder().join(name)
    }
}
