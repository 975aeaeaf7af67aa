//! The switch that joins a lab's machines, and its links.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use swarmer_launcher::{services, switch};

use super::Machine;
use super::docker::Docker;
use super::machine::{Holder, SUBNET};
use crate::process::{self, Process};
use crate::scratch::{self, Scratch};
use crate::wait;

/// Adds the chain that is rewritten whenever a link is cut or restored.
const LINKS: &str = "
nft add table bridge links
nft add chain bridge links forward '{ type filter hook forward priority 0; }'
";

/// A switch and the machines on it: 10.77.0.0/24, in namespaces of their own.
#[derive(Debug)]
pub struct Lab {
    machines: Mutex<Vec<Arc<Machine>>>,
    /// The number of machines that were ever added. Addresses and port names are not reused.
    count: AtomicU8,
    cuts: Mutex<BTreeSet<(String, String)>>,
    /// Delivers the packets of the delayed links.
    delay_line: Mutex<Option<Process>>,
    engines: Mutex<BTreeMap<String, Docker>>,
    /// The file system of Docker's disk, by the machine's name.
    disks: Option<fn(&str) -> &'static str>,
    switch: Holder,
    name: String,
    folder: Scratch,
}

impl Lab {
    /// Makes an empty lab. Fails without root: ask [`crate::needs`] first.
    pub fn new() -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        remove_cgroups(scratch::is_abandoned);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        Ok(Self {
            machines: Mutex::default(),
            count: AtomicU8::new(0),
            cuts: Mutex::default(),
            delay_line: Mutex::default(),
            engines: Mutex::default(),
            disks: None,
            switch: Holder::start("switch", &(switch::setup(SUBNET) + LINKS))
                .context("make the switch")?,
            name: scratch::name(&format!("lab-{count}")),
            folder: Scratch::new("lab")?,
        })
    }

    /// Each machine's Docker gets a disk of its own, with the file system that `kind` returns for its name.
    #[must_use]
    pub fn with_disks(mut self, kind: fn(&str) -> &'static str) -> Self {
        self.disks = Some(kind);
        self
    }

    /// Adds a machine, connected to the switch.
    pub fn machine(&self, name: &str) -> Result<Arc<Machine>> {
        let mut machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
        ensure!(
            machines.iter().all(|known| known.name() != name),
            "there is a {name} already"
        );
        let (number, address) = self.next();
        let port = format!("p{number}");
        let slice = format!("{}-{name}-{number}", self.name);
        let folder = self.folder.path().join(format!("{name}-{number}"));
        let machine = Machine::start(name, address, &port, &slice, &folder)?;
        if let Some(kind) = self.disks {
            machine.add_disk(kind(name))?;
        }
        self.plug(&machine)
            .with_context(|| format!("plug {name} into the switch"))?;
        let engines = self.engines.lock().unwrap_or_else(PoisonError::into_inner);
        machine.install(engines.get(name).copied().unwrap_or_default())?;
        let machine = Arc::new(machine);
        machines.push(machine.clone());
        Ok(machine)
    }

    /// Which Docker Engine starts next on the machine `name`, and on those that get this name later.
    pub fn engine(&self, name: &str, docker: Docker) -> Result<()> {
        let machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
        let mut engines = self.engines.lock().unwrap_or_else(PoisonError::into_inner);
        engines.insert(name.to_owned(), docker);
        let found = machines.iter().find(|machine| machine.name() == name);
        found.map_or(Ok(()), |machine| machine.install(docker))
    }

    /// A number and an address that no machine has had.
    fn next(&self) -> (u8, Ipv4Addr) {
        let number = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        (number, SUBNET.machine(number))
    }

    /// Gives a machine a new address, and returns that.
    pub fn readdress(&self, machine: &Machine) -> Result<Ipv4Addr> {
        let (_, address) = self.next();
        machine.set_address(address)?;
        Ok(address)
    }

    fn plug(&self, machine: &Machine) -> Result<()> {
        let script = switch::plug(machine.port(), "eth0", machine.pid());
        process::run(self.command("sh").args(["-c", &script]))?;
        machine.connect()
    }

    /// Cuts the machine's power: it sends no more packets, not even that a connection is closed.
    /// The caller must kill the machine's processes.
    pub fn unplug(&self, name: &str) -> Result<()> {
        self.set_port(name, "down")
    }

    /// Connects an unplugged machine again.
    pub fn plug_in(&self, name: &str) -> Result<()> {
        self.set_port(name, "up")
    }

    fn set_port(&self, name: &str, state: &str) -> Result<()> {
        let set = ["link", "set", &self.port_of(name)?, state];
        process::run(self.command("ip").args(set)).map(drop)
    }

    /// Forgets an unplugged machine, so that another can have its name.
    pub fn remove(&self, name: &str) {
        let mut machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
        machines.retain(|machine| machine.name() != name);
    }

    /// A command on the switch itself, 10.77.0.1, which is outside of the cluster.
    pub fn command(&self, program: &str) -> Command {
        self.switch.command(program)
    }

    /// Drops all packets between `a` and `b`, in both directions.
    pub fn cut(&self, a: &str, b: &str) -> Result<()> {
        self.change(|cuts| {
            cuts.insert(link(a, b));
        })
    }

    /// Restores the link between `a` and `b`.
    pub fn heal(&self, a: &str, b: &str) -> Result<()> {
        self.change(|cuts| {
            cuts.remove(&link(a, b));
        })
    }

    /// Cuts all links of `name`.
    pub fn isolate(&self, name: &str) -> Result<()> {
        let others = self.names();
        self.change(|cuts| {
            let all = others.iter().filter(|other| *other != name);
            cuts.extend(all.map(|other| link(name, other)));
        })
    }

    /// Cuts every link between one side and the rest.
    pub fn split(&self, side: &[&str]) -> Result<()> {
        let others = self.names();
        self.change(|cuts| {
            for one in side {
                let rest = others
                    .iter()
                    .filter(|other| !side.contains(&other.as_str()));
                cuts.extend(rest.map(|other| link(one, other)));
            }
        })
    }

    /// Gives all links of the machines in `far` this round trip, in place of an earlier delay, until
    /// [`Self::heal_all`]. Needs Python.
    pub fn delay(&self, far: &[&str], round_trip: Duration) -> Result<()> {
        let names = self.names();
        let mut command = self.command("python3");
        command.args(["-c", include_str!("delay.py")]);
        command.arg((round_trip / 2).as_secs_f64().to_string());
        for is_far in [true, false] {
            let side = names
                .iter()
                .filter(|name| far.contains(&name.as_str()) == is_far);
            let ports: Vec<String> = side.map(|name| self.port_of(name)).collect::<Result<_>>()?;
            command.arg(ports.join(","));
        }
        let log = tempfile::NamedTempFile::new_in(self.folder.path())?;
        let line = Process::spawn("delay line", command, log.path())?;
        wait::until("the delay line runs", Duration::from_secs(30), || {
            let printed = line.log_end(20);
            ensure!(printed.contains("ready"), "{printed}");
            Ok(())
        })?;
        *self
            .delay_line
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(line);
        self.change(|cuts| {
            cuts.clear();
            for name in far {
                let others = names.iter().filter(|other| other != name);
                cuts.extend(others.map(|other| link(name, other)));
            }
        })
    }

    /// Restores all links.
    pub fn heal_all(&self) -> Result<()> {
        self.change(BTreeSet::clear)?;
        *self
            .delay_line
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = None;
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut BTreeSet<(String, String)>)) -> Result<()> {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut cuts);
        let mut rules = "flush chain bridge links forward\n".to_owned();
        for (a, b) in cuts.iter() {
            let a = self.port_of(a)?;
            let b = self.port_of(b)?;
            for (from, to) in [(&a, &b), (&b, &a)] {
                rules += &format!(
                    "add rule bridge links forward iifname \"{from}\" oifname \"{to}\" drop\n"
                );
            }
        }
        let mut nft = self.command("nft");
        let output = process::with_input(nft.args(["-f", "-"]), rules.as_bytes())?;
        ensure!(
            output.status.success(),
            "nft: {}for\n{rules}",
            process::printed(&output)
        );
        Ok(())
    }

    fn port_of(&self, name: &str) -> Result<String> {
        let machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
        let found = machines.iter().find(|machine| machine.name() == name);
        found
            .map(|machine| machine.port().to_owned())
            .with_context(|| format!("no machine {name}"))
    }

    fn names(&self) -> Vec<String> {
        let machines = self.machines.lock().unwrap_or_else(PoisonError::into_inner);
        machines
            .iter()
            .map(|machine| machine.name().to_owned())
            .collect()
    }
}

/// Returns the key of a link, which is the same for both directions.
fn link(a: &str, b: &str) -> (String, String) {
    let a = a.to_owned();
    let b = b.to_owned();
    if a < b { (a, b) } else { (b, a) }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.machines
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
        remove_cgroups(|name| name.starts_with(&self.name));
    }
}

/// Removes the engines' control groups. A group that is still busy stays, and a later lab removes it.
pub(crate) fn remove_cgroups(which: impl Fn(&str) -> bool) {
    services::remove_cgroups(which);
}
