//! A node's state as systemd (sd_notify) and `swarmer console` show it, from before its configuration exists until
//! it stops.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::{Cluster, Node, binary, wait};
use rustix::process::{Pid, Signal, kill_process};

const WITHIN: Duration = Duration::from_secs(20);

/// Receives notifications like systemd.
struct Manager {
    socket: UnixDatagram,
    received: Vec<String>,
}

impl Manager {
    fn at(path: &Path) -> Result<Self> {
        let socket = UnixDatagram::bind(path)?;
        socket.set_nonblocking(true)?;
        let received = Vec::new();
        Ok(Self { socket, received })
    }

    fn has_received(&mut self, text: &str) -> Result<()> {
        let mut buffer = [0; 2048];
        while let Ok(length) = self.socket.recv(&mut buffer) {
            let output = String::from_utf8_lossy(&buffer[..length]).into_owned();
            self.received.push(output);
        }
        let found = self.received.iter().any(|output| output.contains(text));
        ensure!(found, "it has {:?}", self.received);
        Ok(())
    }

    fn wait_for(&mut self, text: &str) -> Result<()> {
        wait::until(&format!("the manager receives {text:?}"), WITHIN, || {
            self.has_received(text)
        })
    }
}

/// The agent as a service manager starts it, with a watchdog of a second.
fn start(node: &Node, socket: &Path) -> Result<Child> {
    let mut command = node.swarmer(&["agent", "--config"])?;
    command.arg(node.config_path());
    command.env("NOTIFY_SOCKET", socket);
    command.env("WATCHDOG_USEC", "1000000");
    command.stderr(std::fs::File::create(node.log_path())?);
    Ok(command.spawn()?)
}

fn console(node: &Node) -> Result<String> {
    let mut command = Command::new(binary::swarmer()?);
    command.args(["console", "--once", "--config"]);
    let output = command.arg(node.config_path()).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

fn shows(node: &Node, text: &str) -> Result<()> {
    let fact = format!("the console shows {text:?}");
    wait::until(&fact, WITHIN, || {
        let screen = console(node)?;
        ensure!(screen.contains(text), "it shows\n{screen}");
        Ok(())
    })
}

#[test]
fn a_node_reports_its_state_to_systemd_and_on_its_console() -> Result<()> {
    let phases = Phases::of("a node reports its state to systemd and on its console");
    let cluster = Cluster::of(3).prepare()?;
    let node = cluster.node("s1");
    shows(node, "cloud-init has not written it")?;

    phases.phase("errors in the configuration are shown");
    let good = node.settings().to_string();
    std::fs::write(node.config_path(), good.replace("expect", "exspect"))?;
    let check = Command::new(binary::swarmer()?)
        .args(["config", "check"])
        .arg(node.config_path())
        .output()?;
    let output = String::from_utf8(check.stderr)?;
    let output = output.trim_start_matches("swarmer: ").trim();
    ensure!(output.contains("did you mean \"expect\"?"), "{output}");
    shows(node, output)?;

    phases.phase("the configuration is right, and no agent runs yet");
    std::fs::write(node.config_path(), &good)?;
    shows(node, "the agent is not running")?;

    phases.phase(
        "one of three servers: it serves DNS and HTTP, is ready, and shows that it waits for the others",
    );
    let socket = node.folder().join("notify");
    let mut manager = Manager::at(&socket)?;
    let mut agent = start(node, &socket)?;
    manager.wait_for("READY=1")?;
    ensure!(node.http_get("/v1/agent/self")?.status == 200, "no HTTP");
    let dig = node.dig("s1.node.dev.test", "A")?;
    // Without a cluster it can't know which names exist.
    ensure!(dig.status == "SERVFAIL", "{dig:?}");
    manager.wait_for("STATUS=waiting: ")?;
    manager.wait_for("1 of 3 servers have been found")?;
    manager.wait_for("WATCHDOG=1")?;
    shows(node, "1 of 3 servers have been found")?;

    phases.phase("the others start");
    cluster.node("s2").start()?;
    cluster.node("s3").start()?;
    shows(node, "health    healthy")?;
    manager.wait_for("test:dev")?;
    let screen = console(node)?;
    ensure!(
        screen.contains("node      s1, a server of test:dev"),
        "{screen}"
    );
    let wide = screen.lines().find(|line| line.chars().count() > 80);
    ensure!(wide.is_none(), "{wide:?}");

    phases.phase("it announces that it stops");
    let pid = Pid::from_child(&agent);
    kill_process(pid, Signal::TERM)?;
    manager.wait_for("STOPPING=1")?;
    ensure!(agent.wait()?.success(), "it failed");
    shows(node, "the agent is not running")
}
