//! One emulated machine, which can be booted several times.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::seed::{Seed, USER};
use super::{BOOTS_WITHIN, DataDisk, PROCESSOR, STOPS_WITHIN};
use crate::lab::busybox_tar;
use crate::process::{self, Process, child_command};
use crate::scratch::Scratch;
use crate::wait;

/// For ssh.
const CONNECT: &str = "ConnectTimeout=10";

/// What a machine boots from.
#[derive(Clone, Debug)]
pub enum Boot {
    /// The disk image; writes to it are discarded.
    Image(PathBuf),
    /// The ISO, in a CD drive.
    Iso(PathBuf),
}

#[derive(Debug)]
pub struct Vm {
    name: String,
    folder: Scratch,
    process: Option<Process>,
    key: PathBuf,
    ports: Ports,
    options: Vec<String>,
    boots: u32,
}

/// Ports of the host's loopback that are forwarded into the machine.
#[derive(Clone, Copy, Debug)]
struct Ports {
    ssh: u16,
    dns: u16,
    engine: u16,
}

impl Vm {
    pub fn new(name: &str) -> Result<Self> {
        let folder = Scratch::new("vm")?;
        let key = folder.path().join("key");
        let mut make = Command::new("ssh-keygen");
        make.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key);
        process::run(&mut make)?;
        Ok(Self {
            name: name.to_owned(),
            folder,
            process: None,
            key,
            ports: Ports {
                ssh: free_port()?,
                dns: free_port()?,
                engine: free_port()?,
            },
            options: Vec::new(),
            boots: 0,
        })
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Adds options for QEMU, from the next boot on.
    pub fn add_options(&mut self, options: &[&str]) {
        self.options.extend(options.iter().map(ToString::to_string));
    }

    pub fn boot(
        &mut self,
        from: &Boot,
        seed: Option<&Seed>,
        data: Option<&DataDisk>,
    ) -> Result<()> {
        self.boots += 1;
        let mut command = child_command("qemu-system-x86_64");
        // One processor: two emulated ones were seen to deadlock.
        command.args("-machine pc -accel tcg -smp 1 -m 1024 -display none".split(' '));
        command.args(["-cpu", PROCESSOR]);
        command.args(["-device", "virtio-rng-pci"]);
        match from {
            Boot::Image(image) => {
                let layer = self.folder().join("root.qcow2");
                let mut make = Command::new("qemu-img");
                make.args(["create", "-q", "-f", "qcow2", "-F", "qcow2", "-b"])
                    .arg(image)
                    .arg(&layer);
                process::run(&mut make)?;
                let drive = format!("file={},if=virtio,cache=unsafe", layer.display());
                command.args(["-drive", &drive]);
            }
            Boot::Iso(iso) => {
                command.args(["-boot", "d", "-cdrom"]).arg(iso);
            }
        }
        if let Some(seed) = seed {
            let public = fs::read_to_string(self.key.with_extension("pub"))?;
            let iso = seed.write(self.folder(), &public)?;
            let drive = format!("file={},media=cdrom,index=3", iso.display());
            command.args(["-drive", &drive]);
        }
        if let Some(disk) = data {
            let path = disk.path().display();
            let drive = format!("file={path},if=virtio,format=raw,cache=unsafe,discard=unmap");
            command.args(["-drive", &drive]);
        }
        let Ports { ssh, dns, engine } = self.ports;
        // restrict: the machine can't connect to anything, not even to this host. It also drops UDP answers, so
        // DNS is queried over TCP.
        let network = format!(
            "user,id=n0,restrict=on,hostfwd=tcp:127.0.0.1:{ssh}-:22,hostfwd=tcp:127.0.0.1:{dns}-:53,\
             hostfwd=tcp:127.0.0.1:{engine}-:2376"
        );
        command.args(["-netdev", &network]);
        command.args(["-device", "virtio-net-pci,netdev=n0"]);
        command.args(&self.options);
        let console = format!("file:{}", self.console_file().display());
        command.args(["-serial", &console]);
        let log = self.folder().join("qemu.log");
        self.process = Some(Process::spawn(&self.name, command, &log)?);
        Ok(())
    }

    /// Waits until ssh works.
    pub fn wait_reachable(&mut self) -> Result<()> {
        self.wait("ssh works", BOOTS_WITHIN, |vm| vm.run("true").map(drop))
    }

    /// Waits for a condition of this machine. Fails at once if the machine is off. The error has the end of the
    /// console.
    pub fn wait<T>(
        &mut self,
        fact: &str,
        within: Duration,
        mut look: impl FnMut(&Self) -> Result<T>,
    ) -> Result<T> {
        let mut dead = false;
        let fact = format!("{}: {fact}", self.name);
        let found = wait::until(&fact, within, || {
            if !self.process.as_mut().is_some_and(Process::is_running) {
                dead = true;
                return Ok(None);
            }
            wait::briefly(Duration::from_millis(100));
            look(self).map(Some)
        });
        let found = found.with_context(|| self.console_end())?;
        ensure!(!dead, "{fact}: the machine is off; {}", self.console_end());
        found.context("nothing was found")
    }

    /// Runs a shell command as root in it.
    pub fn run(&self, script: &str) -> Result<String> {
        process::run(self.ssh().arg(format!("sudo sh -c {}", quoted(script))))
    }

    /// Writes a file in it.
    pub fn put(&self, path: &str, bytes: &[u8]) -> Result<()> {
        self.feed(&format!("cat >{path}"), bytes)
    }

    /// Runs a shell command as root in it, with this input.
    pub fn feed(&self, script: &str, input: &[u8]) -> Result<()> {
        let mut command = self.ssh();
        command.arg(format!("sudo sh -c {}", quoted(script)));
        let output = process::with_input(&mut command, input)?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{script}: {error}");
        Ok(())
    }

    /// Imports an image of busybox into its Docker Engine.
    pub fn import_busybox(&self, tag: &str) -> Result<()> {
        self.feed(
            &format!("docker import -c 'CMD [\"sh\"]' - {tag}"),
            &busybox_tar()?,
        )
    }

    pub fn power_off(&mut self) -> Result<()> {
        // The connection may end before the command says so.
        let _ = self.run("systemctl poweroff");
        let console = self.console_end();
        match self.process.as_mut() {
            Some(process) => process.exit(STOPS_WITHIN).map(drop).context(console),
            None => Ok(()),
        }
    }

    /// The serial console of this boot, without escape sequences.
    pub fn console(&self) -> String {
        let bytes = fs::read(self.console_file()).unwrap_or_default();
        plain(&String::from_utf8_lossy(&bytes))
    }

    /// Its DNS, forwarded to this host over TCP.
    pub fn dns(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.dns).into()
    }

    /// Its Docker Engine's TLS port, forwarded to this host.
    pub fn engine(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.engine).into()
    }

    fn console_file(&self) -> PathBuf {
        self.folder().join(format!("console-{}", self.boots))
    }

    fn console_end(&self) -> String {
        let console = self.console();
        let lines: Vec<&str> = console
            .lines()
            .filter(|line| !line.trim().is_empty())
            .collect();
        let end = lines[lines.len().saturating_sub(25)..].join("\n");
        format!("the console ends with:\n{end}")
    }

    fn ssh(&self) -> Command {
        let mut command = Command::new("ssh");
        command.args(["-q", "-i"]).arg(&self.key);
        // One connection for all commands: a handshake takes a second in an emulated machine.
        let socket = format!("ControlPath={}/ssh-%C", self.folder().display());
        for option in [
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
            "BatchMode=yes",
            "ControlMaster=auto",
            "ControlPersist=30",
            "ServerAliveInterval=15",
            CONNECT,
            &socket,
        ] {
            command.args(["-o", option]);
        }
        command.args(["-p", &self.ports.ssh.to_string()]);
        command.arg(format!("{USER}@{}", Ipv4Addr::LOCALHOST));
        command
    }
}

fn free_port() -> Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(listener.local_addr()?.port())
}

fn quoted(script: &str) -> String {
    format!("'{}'", script.replace('\'', "'\\''"))
}

/// Removes escape sequences.
fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut letters = text.chars().filter(|letter| *letter != '\r');
    while let Some(letter) = letters.next() {
        if letter != '\u{1b}' {
            plain.push(letter);
            continue;
        }
        // CSI: ESC [ parameters, up to a letter. Anything else that comes is two characters.
        if letters.next() == Some('[') {
            letters.find(|end| ('@'..='~').contains(end));
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_are_removed() {
        assert_eq!(
            plain("[\u{1b}[0;32m  OK  \u{1b}[0m] Up\r\n\u{1b}[H\u{1b}[Jnode"),
            "[  OK  ] Up\nnode"
        );
    }

    #[test]
    fn a_script_is_quoted_for_the_shell() {
        let output = process::run(Command::new("sh").args([
            "-c",
            &format!("sh -c {}", quoted("echo 'a  b' \"$((1+1))\"")),
        ]));
        assert_eq!(output.unwrap(), "a  b 2\n");
    }
}
