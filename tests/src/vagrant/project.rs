//! A copy of `vagrant/`, and the commands of its user.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Libvirt;
use crate::binary;
use crate::lab::busybox_tar;
use crate::process::{self, Process, child_command};
use crate::scratch::Scratch;

/// For one Vagrant command: three machines take 150 s to boot on two idle cores, and many times that on busy ones.
const WORKS_WITHIN: Duration = Duration::from_secs(1800);

#[derive(Debug)]
pub struct Ran {
    pub success: bool,
    /// Its output, without progress lines.
    pub output: String,
    pub took: Duration,
}

#[derive(Debug)]
pub struct Project {
    libvirt: Option<Libvirt>,
    folder: Scratch,
}

impl Project {
    /// A copy without a hypervisor.
    pub fn new() -> Result<Self> {
        let folder = Scratch::new("vagrant")?;
        // libvirt's user must be able to read the seeds.
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755))?;
        for part in ["project", "home", "vagrant.d", "consoles"] {
            fs::create_dir(folder.path().join(part))?;
        }
        let tree = Path::new(env!("CARGO_MANIFEST_DIR")).join("../vagrant");
        for file in ["Vagrantfile", "servers.yml"] {
            let copy = folder.path().join("project").join(file);
            fs::copy(tree.join(file), copy).with_context(|| format!("copy vagrant/{file}"))?;
        }
        Ok(Self {
            libvirt: None,
            folder,
        })
    }

    pub fn with_libvirt() -> Result<Self> {
        let mut project = Self::new()?;
        let folder = project.folder.path().join("libvirt");
        project.libvirt = Some(Libvirt::start(&folder)?);
        Ok(project)
    }

    pub(super) fn home(&self) -> PathBuf {
        self.folder.path().join("home")
    }

    /// Replaces a text in `servers.yml`.
    pub fn edit(&self, old: &str, new: &str) -> Result<()> {
        let path = self.folder.path().join("project/servers.yml");
        let text = fs::read_to_string(&path)?;
        ensure!(text.contains(old), "servers.yml has no {old:?}:\n{text}");
        fs::write(&path, text.replacen(old, new, 1))?;
        Ok(())
    }

    /// One of the operator's files: `ca.pem`, `token`, …
    pub fn operator_file(&self, name: &str) -> PathBuf {
        let home = self.home();
        home.join(".swarmer/vagrant/dev").join(name)
    }

    /// The end of a machine's console.
    pub fn console(&self, name: &str, lines: usize) -> String {
        let folder = self.folder.path().join("consoles");
        process::tail(&folder.join(format!("{name}.console")), lines)
    }

    /// A command in the project's folder, with its user's environment.
    pub fn command(&self, program: &str) -> Result<Command> {
        let folder = self.folder.path();
        // Entering namespaces changes the working folder.
        let mut command = match &self.libvirt {
            Some(libvirt) => libvirt.command("env"),
            None => child_command("env"),
        };
        command.arg("-C").arg(folder.join("project")).arg(program);
        command
            .env("HOME", self.home())
            .env("VAGRANT_HOME", folder.join("vagrant.d"))
            .env("VAGRANT_CHECKPOINT_DISABLE", "1")
            .env_remove("VAGRANT_DEFAULT_PROVIDER")
            .env("SWARMER", binary::swarmer()?)
            .env("SWARMER_VM_DRIVER", "qemu")
            .env("SWARMER_VM_CACHE", "unsafe")
            .env("SWARMER_VM_CONSOLES", folder.join("consoles"));
        Ok(command)
    }

    /// Runs Vagrant, with `settings` in its environment.
    pub fn vagrant(&self, arguments: &[&str], settings: &[(&str, &str)]) -> Result<Ran> {
        let mut command = self.command("vagrant")?;
        command.args(["--no-color", "--no-tty"]).args(arguments);
        command.envs(settings.iter().copied());
        // To a file, so that the output can be read while it runs.
        let log = self.folder.path().join("vagrant.log");
        let _ = fs::remove_file(&log);
        let begun = Instant::now();
        let status = Process::spawn("vagrant", command, &log)?.exit(WORKS_WITHIN);
        let all = process::tail(&log, usize::MAX);
        let lines = all.lines();
        let output: Vec<&str> = lines
            .filter(|line| !line.contains("Progress:") && !line.starts_with("--- "))
            .collect();
        let output = output.join("\n");
        let status = status.with_context(|| output.clone())?;
        Ok(Ran {
            success: status.success(),
            output,
            took: begun.elapsed(),
        })
    }

    /// Runs `swarmer` as the cluster's operator.
    pub fn swarmer(&self, arguments: &[&str]) -> Result<String> {
        process::run(&mut self.operators(arguments)?)
    }

    /// Starts a `swarmer` that runs until it is dropped.
    pub fn serve(&self, arguments: &[&str]) -> Result<Process> {
        let log = self.folder.path().join("serve.log");
        Process::spawn("swarmer", self.operators(arguments)?, &log)
    }

    fn operators(&self, arguments: &[&str]) -> Result<Command> {
        let program = binary::swarmer()?;
        let program = program.to_str().context("swarmer's path is not UTF-8")?;
        let mut command = self.command(program)?;
        command.args(arguments);
        Ok(command)
    }

    /// Gets the page of `host` from the proxy at this address, and trusts only the cluster's CA.
    pub fn https(&self, host: &str, address: &str) -> Result<String> {
        let mut curl = self.command("curl")?;
        curl.args(["-sS", "-m", "20", "--cacert"])
            .arg(self.operator_file("ca.pem"))
            .args(["--resolve", &format!("{host}:443:{address}")]);
        process::run(curl.arg(format!("https://{host}/")))
    }

    /// Runs a shell command as root in the machine at this address.
    pub fn run(&self, address: &str, script: &str) -> Result<String> {
        let mut ssh = self.ssh(address)?;
        let quoted = script.replace('\'', r"'\''");
        let output = process::output(ssh.arg(format!("sudo sh -c '{quoted}'")))?;
        ensure!(
            output.status.success(),
            "{address}: {script}: {}\n{}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Imports an image of busybox into the machine's Docker Engine.
    pub fn import_busybox(&self, address: &str, tag: &str) -> Result<()> {
        let mut ssh = self.ssh(address)?;
        ssh.arg(format!("sudo docker import - {tag}"));
        let output = process::with_input(&mut ssh, &busybox_tar()?)?;
        ensure!(
            output.status.success(),
            "docker import: {}",
            process::printed(&output)
        );
        Ok(())
    }

    fn ssh(&self, address: &str) -> Result<Command> {
        let folder = self.folder.path();
        let mut command = self.command("ssh")?;
        command.arg("-i");
        command.arg(folder.join("vagrant.d/insecure_private_key"));
        // One connection for all commands. An emulated machine on a busy host can stall for many seconds.
        let socket = format!("ControlPath={}/ssh-%C", folder.display());
        for option in [
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
            "BatchMode=yes",
            "ControlMaster=auto",
            "ControlPersist=300",
            "ServerAliveInterval=10",
            "ServerAliveCountMax=9",
            "ConnectTimeout=90",
            "LogLevel=ERROR",
            &socket,
        ] {
            command.args(["-o", option]);
        }
        command.arg(format!("vagrant@{address}"));
        Ok(command)
    }
}
