//! One machine of a lab. A sleeping process keeps its namespaces alive.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Context, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use swarmer_launcher::machine;
use swarmer_launcher::namespaces::{self, MACHINE, PATH, READY};
use swarmer_launcher::switch::Subnet;

use super::docker::Docker;
use super::unit::Unit;
use crate::process::{self, Process, child_command};

/// The network of every lab.
pub(crate) const SUBNET: Subnet = Subnet([10, 77, 0]);

/// The process that keeps a set of namespaces alive.
#[derive(Debug)]
pub struct Holder {
    process: Process,
}

impl Holder {
    /// Makes the namespaces, runs `script` in them, and sleeps.
    pub fn start(name: &str, script: &str) -> Result<Self> {
        let mut command = child_command("unshare");
        command
            .args(MACHINE)
            .args(["--propagation", "private", "--"]);
        command.args([
            "sh",
            "-c",
            &format!("{script}\necho {READY}; exec sleep infinity"),
        ]);
        command.env("PATH", PATH);
        let mut process = Process::spawn_piped(name, command)?;
        let line = first_line(process.child())?;
        ensure!(
            line == READY,
            "the setup of {name} failed (it printed {line:?})"
        );
        Ok(Self { process })
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Returns a command that runs in the namespaces.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        namespaces::enter(self.pid(), program)
    }
}

/// Gives a user the Compose and buildx plugins that `tests/setup.sh` has installed.
pub(crate) fn link_docker_plugins(home: &Path) -> Result<()> {
    let programs = crate::binary::target_directory()?.join("compose/bin");
    let plugins = home.join(".docker/cli-plugins");
    fs::create_dir_all(&plugins)?;
    for name in ["docker-buildx", "docker-compose"] {
        if programs.join(name).exists() && !plugins.join(name).exists() {
            std::os::unix::fs::symlink(programs.join(name), plugins.join(name))?;
        }
    }
    Ok(())
}

fn first_line(child: &mut Child) -> Result<String> {
    let output = child
        .stdout
        .take()
        .context("the holder has no standard output")?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line)?;
    Ok(line.trim_end().to_owned())
}

/// A machine on the lab's switch.
#[derive(Debug)]
pub struct Machine {
    name: String,
    address: Ipv4Addr,
    port: String,
    slice: String,
    folder: PathBuf,
    docker: Mutex<Docker>,
    holder: Holder,
}

impl Machine {
    pub(super) fn start(
        name: &str,
        address: Ipv4Addr,
        port: &str,
        slice: &str,
        folder: &Path,
    ) -> Result<Self> {
        let script = machine::prepare(name, address, folder)?;
        link_docker_plugins(&folder.join("home"))?;
        Ok(Self {
            name: name.to_owned(),
            address,
            port: port.to_owned(),
            slice: slice.to_owned(),
            folder: folder.to_owned(),
            docker: Mutex::new(Docker::Host),
            holder: Holder::start(name, &script)?,
        })
    }

    /// Configures the network interface.
    pub(super) fn connect(&self) -> Result<()> {
        self.set_address(self.address)?;
        process::run(self.command("iptables").args(["-P", "FORWARD", "ACCEPT"])).map(drop)
    }

    /// Gives Docker a disk of its own. The loop device is released with the machine's mounts.
    pub(super) fn add_disk(&self, kind: &str) -> Result<()> {
        let script = "truncate -s 16G $1; mkfs.$0 -q $1; mount -o loop $1 /var/lib/docker";
        process::run(
            self.command("sh")
                .args(["-ec", script, kind])
                .arg(self.folder.join("disk")),
        )
        .map(drop)
    }

    /// Installs a Docker Engine. Running processes keep their programs and libraries.
    pub(super) fn install(&self, docker: Docker) -> Result<()> {
        let mut installed = self.docker.lock().unwrap_or_else(PoisonError::into_inner);
        if installed.programs().is_some() {
            process::run(self.command("umount").args(["--lazy", "/usr"]))?;
        }
        *installed = Docker::Host;
        if let Some(programs) = docker.programs() {
            let layers = format!("ro,lowerdir={}:/usr", programs.display());
            let mut mount = self.command("mount");
            process::run(mount.args(["-t", "overlay", "engine", "-o", &layers, "/usr"]))?;
        }
        *installed = docker;
        Ok(())
    }

    /// Gives the machine another address, as DHCP may do after a reboot.
    pub(super) fn set_address(&self, address: Ipv4Addr) -> Result<()> {
        let script = machine::set_address(address, SUBNET.gateway());
        process::run(self.command("sh").args(["-c", &script])).map(drop)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The machine's initial address.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// The path on the host of a file in the machine.
    pub fn path(&self, inside: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root{inside}", self.pid()))
    }

    /// The machine's directory on the host.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// A command that runs on the machine as root, and dies with the test.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.holder.command(program);
        command.env("HOME", self.folder.join("home"));
        command
    }

    /// Like [`Machine::command`], with the capabilities and mounts of the agent's systemd unit.
    pub fn confined(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        let mut command = self.command("unshare");
        Unit::installed()?.confine(&mut command);
        command.arg(program);
        Ok(command)
    }

    /// Runs `act` in the machine's network namespace, on a thread of its own.
    pub fn inside<T: Send>(&self, act: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        let network = File::open(format!("/proc/{}/ns/net", self.pid()))?;
        thread::scope(|scope| {
            let there = scope.spawn(move || {
                let network = std::os::fd::AsFd::as_fd(&network);
                move_into_link_name_space(network, Some(LinkNameSpaceType::Network))?;
                act()
            });
            there
                .join()
                .unwrap_or_else(|_| Err(io::Error::other("a panic inside the machine")))
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.holder.pid()
    }

    pub(super) fn port(&self) -> &str {
        &self.port
    }

    pub(super) fn slice(&self) -> &str {
        &self.slice
    }
}
