//! One node of a cluster: its configuration, its agent, and requests to it.

use std::ffi::OsStr;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use swarmer_launcher::{Role, Settings};

use crate::binary;
use crate::dns::{self, Dig};
use crate::http::{Connection, Response};
use crate::place::Place;
use crate::process::{self, Process};

/// For one answer: a server without a leader holds a request for 7 s, then answers 500.
const TIMEOUT: Duration = Duration::from_secs(12);
/// From SIGTERM to the exit.
const STOP_TAKES: Duration = Duration::from_secs(20);

/// A node, running or not.
#[derive(Debug)]
pub struct Node {
    settings: Mutex<Settings>,
    /// The text of a `swarmer.yaml` that applies instead of the settings.
    config: Mutex<Option<String>>,
    name: String,
    role: Role,
    place: Mutex<Place>,
    folder: PathBuf,
    /// `None`: the program under test.
    program: Mutex<Option<PathBuf>>,
    agent: Mutex<Option<Process>>,
}

impl Node {
    /// A node whose agent was not started yet. `folder` holds its file, its log and its data.
    pub fn new(settings: Settings, place: Place, folder: PathBuf) -> Result<Self> {
        fs::create_dir_all(&folder)?;
        Ok(Self {
            name: settings.name.clone(),
            role: settings.role,
            settings: Mutex::new(settings),
            config: Mutex::new(None),
            place: Mutex::new(place),
            folder,
            program: Mutex::new(None),
            agent: Mutex::new(None),
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn role(&self) -> Role {
        self.role
    }

    /// Its address in the admin network.
    pub fn address(&self) -> IpAddr {
        self.settings().address
    }

    pub fn place(&self) -> Place {
        let place = self.place.lock().unwrap_or_else(PoisonError::into_inner);
        place.clone()
    }

    /// Moves it to another place and address, from the next start on.
    pub(crate) fn relocate(&self, place: Place, address: IpAddr) {
        *self.place.lock().unwrap_or_else(PoisonError::into_inner) = place;
        self.reconfigure(|settings| settings.address = address);
    }

    pub fn settings(&self) -> Settings {
        self.settings
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Changes its settings from the next start on.
    pub fn reconfigure(&self, change: impl FnOnce(&mut Settings)) {
        change(&mut self.settings.lock().unwrap_or_else(PoisonError::into_inner));
        *self.config() = None;
    }

    fn config(&self) -> MutexGuard<'_, Option<String>> {
        self.config.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its agent is this program from the next start on; `None`: the program under test.
    pub fn run_with(&self, program: Option<&Path>) {
        let mut own = self.program.lock().unwrap_or_else(PoisonError::into_inner);
        *own = program.map(Path::to_owned);
    }

    pub fn config_path(&self) -> PathBuf {
        self.folder.join("swarmer.yaml")
    }

    /// Its log, of all its starts.
    pub fn log_path(&self) -> PathBuf {
        self.folder.join("agent.log")
    }

    /// Starts the agent with this text as its `swarmer.yaml`. As on a real host, the text also applies to later
    /// starts, until the node is reconfigured.
    pub fn start_with(&self, text: &str) -> Result<()> {
        *self.config() = Some(text.to_owned());
        self.start()
    }

    /// Writes `swarmer.yaml` and starts the agent; does not wait.
    pub fn start(&self) -> Result<()> {
        let given = self.config().clone();
        let text = given.unwrap_or_else(|| self.settings().to_string());
        fs::write(self.config_path(), &text)?;
        if let Place::Machine(machine) = self.place() {
            // Where the engine's unit looks for it.
            fs::write(machine.path("/etc/swarmer/swarmer.yaml"), text)?;
        }
        let own = self.program.lock().unwrap_or_else(PoisonError::into_inner);
        let program = own.clone().map_or_else(binary::swarmer, Ok)?;
        drop(own);
        let mut command = self.place().agent(program)?;
        command.arg("agent").arg("--config").arg(self.config_path());
        command.envs(self.settings().environment);
        let agent = Process::spawn(&self.name, command, &self.log_path())?;
        *self.agent() = Some(agent);
        Ok(())
    }

    /// `kill -9` of the agent; waits until it is gone.
    pub fn kill(&self) -> Result<()> {
        self.with_agent(Process::kill)
    }

    /// SIGTERM, as at a reboot; waits until the agent has exited.
    pub fn terminate(&self) -> Result<ExitStatus> {
        self.with_agent(|agent| {
            agent.signal(Signal::TERM)?;
            agent.exit(STOP_TAKES)
        })
    }

    /// Sends the agent a signal; does not wait.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.with_agent(|agent| agent.signal(signal))
    }

    /// SIGSTOP: the agent does not respond, its connections stay open.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// `kill -9` if it runs, then a start with the same data.
    pub fn restart(&self) -> Result<()> {
        if self.is_running() {
            self.kill()?;
        }
        self.start()
    }

    /// `kill -9` if it runs, and removes its data folder.
    pub fn wipe(&self) -> Result<()> {
        if self.is_running() {
            self.kill()?;
        }
        let data = self.settings().data_dir;
        for entry in fs::read_dir(&data).into_iter().flatten().flatten() {
            let path = entry.path();
            let removed = if path.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            };
            removed.with_context(|| format!("remove {}", path.display()))?;
        }
        Ok(())
    }

    /// Waits until the agent exits by itself.
    pub fn exit(&self, within: Duration) -> Result<ExitStatus> {
        self.with_agent(|agent| agent.exit(within))
    }

    /// True while the agent's process exists (stopped or not).
    pub fn is_running(&self) -> bool {
        self.agent().as_mut().is_some_and(Process::is_running)
    }

    pub fn pid(&self) -> Result<u32> {
        self.with_agent(|agent| Ok(agent.pid()))
    }

    /// The resident memory of the agent, in bytes.
    pub fn resident_memory(&self) -> Result<u64> {
        self.with_agent(|agent| agent.resident_memory())
    }

    /// The agent's resident memory without mapped files, in bytes.
    pub fn private_memory(&self) -> Result<u64> {
        self.with_agent(|agent| agent.memory("RssAnon"))
    }

    /// All that the agent printed, over all its starts.
    pub fn log(&self) -> String {
        process::tail(&self.log_path(), usize::MAX)
    }

    /// Fails if the log has a panic or the node's token in it.
    pub fn check_log(&self) -> Result<()> {
        let log = self.log();
        let token = self.settings().token;
        let secret = token.rsplit('-').next().unwrap_or(&token);
        let leaked = secret.len() >= 16 && log.contains(secret);
        ensure!(!leaked, "the log of {} has its token", self.name);
        ensure!(
            !log.contains("panicked at"),
            "{} panicked:\n{log}",
            self.name
        );
        Ok(())
    }

    /// A request to its plain HTTP port, on a connection of its own.
    pub fn http(&self, method: &str, path: &str, body: &[u8]) -> Result<Response> {
        self.connect(TIMEOUT)?.call(method, path, body)
    }

    /// `GET path`.
    pub fn http_get(&self, path: &str) -> Result<Response> {
        self.http("GET", path, b"")
    }

    /// `PUT path`.
    pub fn http_put(&self, path: &str, body: impl AsRef<[u8]>) -> Result<Response> {
        self.http("PUT", path, body.as_ref())
    }

    /// A connection to its plain HTTP port; an answer may take up to `patience`.
    pub fn connect(&self, patience: Duration) -> Result<Connection> {
        Connection::open(&self.place(), self.http_address(), patience)
    }

    /// Stores a value; an error unless the node acknowledges it.
    pub fn kv_put(&self, key: &str, value: impl AsRef<[u8]>) -> Result<()> {
        let answer = self.http_put(&format!("/v1/kv/{key}"), value)?;
        ensure!(
            answer.ok()?.body == b"true",
            "{} says {}",
            self.name,
            answer.text()
        );
        Ok(())
    }

    /// The value of a key, if there is one.
    pub fn kv_get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let answer = self.http_get(&format!("/v1/kv/{key}?raw"))?;
        match answer.status {
            404 => Ok(None),
            _ => Ok(Some(answer.ok()?.body.clone())),
        }
    }

    /// The RPC address of the leader as this node knows it.
    pub fn leader_address(&self) -> Result<String> {
        let leader: String = self.http_get("/v1/status/leader")?.json()?;
        ensure!(!leader.is_empty(), "{} knows no leader", self.name);
        Ok(leader)
    }

    /// The names of the cluster's nodes, as this node has them.
    pub fn members(&self) -> Result<Vec<String>> {
        let rows: Vec<serde_json::Value> = self.http_get("/v1/catalog/nodes")?.json()?;
        let names = rows.iter().filter_map(|row| row["Node"].as_str());
        Ok(names.map(str::to_owned).collect())
    }

    /// How many servers vote, as this node has them.
    pub fn voters(&self) -> Result<usize> {
        let peers: Vec<String> = self.http_get("/v1/status/peers")?.json()?;
        Ok(peers.len())
    }

    /// The answer of this node's DNS, by `dig`.
    pub fn dig(&self, name: &str, kind: &str) -> Result<Dig> {
        self.dig_with(name, kind, &[])
    }

    /// [`Node::dig`] with more of dig's own options.
    pub fn dig_with(&self, name: &str, kind: &str, options: &[&str]) -> Result<Dig> {
        Dig::ask(&self.place(), self.dns_address(), name, kind, options)
    }

    /// The addresses that this node's DNS has for `name`, without the cost of `dig`.
    pub fn resolve(&self, name: &str) -> Result<Vec<IpAddr>> {
        dns::addresses(&self.place(), self.dns_address(), name)
    }

    /// A command on the node's machine.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        self.place().command(program)
    }

    /// `swarmer` with these arguments on the node's machine.
    pub fn swarmer(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = self.command(binary::swarmer()?);
        command.args(arguments);
        Ok(command)
    }

    /// The same as root, who is an operator at the agent's socket.
    pub fn swarmer_as_root(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = self.swarmer(arguments)?;
        let socket = self.settings().data_dir.join("swarmer.sock");
        command.arg("--socket").arg(socket);
        Ok(command)
    }

    /// Plain HTTP listens on a loopback address: the node's own, or its machine's.
    pub fn http_address(&self) -> SocketAddr {
        let address = match self.place() {
            Place::Loopback => self.address(),
            Place::Machine(_) => IpAddr::from([127, 0, 0, 1]),
        };
        SocketAddr::new(address, self.settings().ports.http)
    }

    pub fn dns_address(&self) -> SocketAddr {
        SocketAddr::new(self.address(), self.settings().ports.dns)
    }

    pub fn rpc_address(&self) -> SocketAddr {
        SocketAddr::new(self.address(), self.settings().ports.rpc)
    }

    /// The folder of its `swarmer.yaml`, log and data.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn agent(&self) -> MutexGuard<'_, Option<Process>> {
        self.agent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_agent<T>(&self, act: impl FnOnce(&mut Process) -> Result<T>) -> Result<T> {
        match self.agent().as_mut() {
            Some(agent) => act(agent).with_context(|| format!("the agent of {}", self.name)),
            None => bail!("{} was not started", self.name),
        }
    }
}
