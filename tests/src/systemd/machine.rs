//! One machine with systemd: its disk, its power, and commands on it.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::lab::Docker;
use crate::process::{self, Process, child_command};
use crate::scratch::{self, Scratch};
use crate::{binary, wait};

/// From `systemctl poweroff` to the end of the last process. Docker gives containers 10 s.
const STOP_TAKES: Duration = Duration::from_secs(60);
/// How long [`BootedMachine::eventually`] waits, which is enough for a boot on two busy cores.
const WITHIN: Duration = Duration::from_secs(120);
/// The address of a machine that is connected to nothing.
const LONE_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 78, 0, 1);

const POWER: &str = include_str!("power.sh");
const BOOT: &str = include_str!("boot.sh");
/// Runs a command on the machine whose directory is the first argument. The first process changes with each boot.
const ENTER: &str = r#"
read -r first <"$1/process" || exit
shift
exec nsenter --target "$first" --mount --net --uts --ipc --cgroup --pid -- \
    env -i HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$@"
"#;
/// Installs the agent's package before the first boot.
const INSTALL_PACKAGE: &str = "
cd /tmp/seed
mkdir /etc/swarmer
[ ! -s swarmer.yaml ] || cp swarmer.yaml /etc/swarmer/
dpkg -i ./*.deb
systemctl enable docker.service docker.socket
";

/// Where a machine's network interface is connected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Uplink {
    /// The ID of a process in the router's network namespace.
    pub(super) router: u32,
    pub(super) gateway: Ipv4Addr,
}

#[derive(Debug)]
pub struct BootedMachine {
    name: String,
    address: Ipv4Addr,
    uplink: Option<Uplink>,
    /// The directories that are laid over the host's `/usr`.
    layers: Vec<PathBuf>,
    group: String,
    power: Option<Process>,
    // The directory holds the machine's disk, so it is dropped last.
    directory: Scratch,
}

impl BootedMachine {
    /// A machine with the agent's package and this `swarmer.yaml`, in which `ADDRESS` is its address. With an
    /// empty `config`, the machine has no such file.
    pub fn new(config: &str) -> Result<Self> {
        let layers = Docker::Image.programs().into_iter().collect();
        let machine = Self::with_installer("machine", LONE_ADDRESS, None, layers, INSTALL_PACKAGE)?;
        let config = config.replace("ADDRESS", &LONE_ADDRESS.to_string());
        fs::write(machine.seed().join("swarmer.yaml"), config)?;
        let program = machine.directory.path().join("swarmer");
        copy_agent(&program)?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packer/deb/build.sh");
        let mut build = Command::new(script);
        build.arg(program).arg(machine.seed());
        process::run(build.env("DPKG_DEB_COMPRESSOR_TYPE", "none"))?;
        Ok(machine)
    }

    /// The script `installer` runs on the machine's disk before the first boot, and finds the files of
    /// [`Self::seed`] in `/tmp/seed`.
    pub(super) fn with_installer(
        name: &str,
        address: Ipv4Addr,
        uplink: Option<Uplink>,
        layers: Vec<PathBuf>,
        installer: &str,
    ) -> Result<Self> {
        let directory = Scratch::new(name)?;
        let unique = directory.path().file_name().context("no name")?;
        let machine = Self {
            name: name.to_owned(),
            address,
            uplink,
            layers,
            group: unique.to_string_lossy().into_owned(),
            power: None,
            directory,
        };
        crate::lab::remove_cgroups(scratch::is_abandoned);
        fs::create_dir(machine.seed())?;
        fs::write(machine.seed().join("install.sh"), installer)?;
        Ok(machine)
    }

    pub(super) fn seed(&self) -> PathBuf {
        self.directory.path().join("seed")
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Starts the machine with what is on its disk, and does not wait. After `reboot` it starts again by itself.
    pub fn power_on(&mut self) -> Result<()> {
        let mut layers = OsString::new();
        for layer in &self.layers {
            layers.push(layer);
            layers.push(":");
        }
        layers.push("/usr");
        let directory = self.directory.path();
        let mut boot = child_command("sh");
        boot.current_dir(directory);
        boot.args(["-c", POWER, "sh", &self.group]);
        boot.args(["sh", "-c", BOOT, "sh"]).arg(directory);
        boot.args([&self.name, &self.address.to_string()])
            .arg(layers);
        if let Some(Uplink { router, gateway }) = self.uplink {
            boot.args([router.to_string(), gateway.to_string()]);
        }
        self.power = Some(Process::spawn(
            "systemd",
            boot,
            &directory.join("boot.log"),
        )?);
        Ok(())
    }

    /// Shuts the machine down in order, and waits until it is off.
    pub fn power_off(&mut self) -> Result<()> {
        process::run(self.command("systemctl")?.arg("poweroff"))?;
        self.wait_until_off()
    }

    /// Kills all of the machine's processes at once. Their connections are closed, unless the machine is
    /// [unplugged](super::Site::unplug) first.
    pub fn cut_power(&mut self) -> Result<()> {
        kill_process(self.first_process()?, Signal::KILL)?;
        self.wait_until_off()
    }

    fn wait_until_off(&mut self) -> Result<()> {
        let mut power = self.power.take().context("the machine is off")?;
        power.exit(STOP_TAKES).map(drop)
    }

    fn first_process(&self) -> Result<Pid> {
        let recorded = fs::read_to_string(self.directory.path().join("process"))
            .with_context(|| format!("{} is not running", self.name))?;
        Pid::from_raw(recorded.trim().parse()?).context("the process ID is 0")
    }

    /// A command on the running machine, as root and with an environment of its own.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Result<Command> {
        self.power.as_ref().context("the machine is off")?;
        let mut command = child_command("sh");
        command.args(["-c", ENTER, "sh"]);
        command.arg(self.directory.path()).arg(program);
        Ok(command)
    }

    /// Runs a shell command on the machine, and returns its standard output.
    pub fn run(&self, line: &str) -> Result<String> {
        let output = process::output(self.command("sh")?.args(["-c", line]))?;
        ensure!(
            output.status.success(),
            "on {}, `{line}` ended with {}:\n{}",
            self.name,
            output.status,
            process::printed(&output)
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Repeats a shell command until it succeeds, and returns its standard output.
    pub fn eventually(&self, fact: &str, line: &str) -> Result<String> {
        wait::until(fact, WITHIN, || {
            self.run(line)
                .inspect_err(|_| wait::briefly(Duration::from_millis(200)))
        })
    }

    /// The command lines of the processes that run on the machine now.
    pub fn command_lines(&self) -> Vec<String> {
        let Ok(first) = self.first_process() else {
            return Vec::new();
        };
        let processes = fs::read_dir(format!("/proc/{}/root/proc", first.as_raw_nonzero()));
        let entries = processes.into_iter().flatten().flatten();
        entries
            .filter_map(|entry| fs::read(entry.path().join("cmdline")).ok())
            .map(|line| String::from_utf8_lossy(&line).replace('\0', " "))
            .collect()
    }

    /// The lines of the machine's journal, also while the machine is off.
    pub fn journal(&self) -> Result<String> {
        let journal = self.directory.path().join("disk/var/log/journal");
        let mut read = Command::new("journalctl");
        read.arg("-D").arg(journal);
        process::run(read.args(["--no-pager", "-o", "cat"]))
    }

    /// What the machine printed before systemd ran.
    pub fn boot_log(&self) -> String {
        process::tail(&self.directory.path().join("boot.log"), 20)
    }
}

impl Drop for BootedMachine {
    fn drop(&mut self) {
        // This fails if the machine is off or has not booted yet.
        let _ = self.cut_power();
        drop(self.power.take());
        crate::lab::remove_cgroups(|name| name == self.group);
    }
}

/// Copies the program under test without its symbols, which are most of a debug build.
pub(super) fn copy_agent(to: &Path) -> Result<()> {
    let mut strip = Command::new("strip");
    process::run(strip.arg("-o").arg(to).arg(binary::swarmer()?)).map(drop)
}
