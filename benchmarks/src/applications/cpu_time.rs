//! The CPU time of a lab node's agent and of its Docker Engine.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::Node;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;

/// The containers and their shims are other processes, so they are not counted.
const ENGINE_PROGRAMS: [&str; 2] = ["dockerd", "containerd"];
/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Default)]
pub(super) struct CpuTime {
    /// This excludes restic and the proxy, which are processes of their own.
    pub(super) agent: Duration,
    /// This includes the short-lived programs that the engine starts, for example to answer `info`.
    pub(super) engine: Duration,
}

pub(super) struct Meter {
    agent: i32,
    engine: Vec<i32>,
    start: CpuTime,
}

impl Meter {
    pub(super) fn start(node: &Node) -> Result<Self> {
        let agent = node.pid()?.try_into()?;
        let mut meter = Self {
            agent,
            engine: engine_beside(agent)?,
            start: CpuTime::default(),
        };
        meter.start = meter.read()?;
        Ok(meter)
    }

    /// Returns the CPU time since the start.
    pub(super) fn read(&self) -> Result<CpuTime> {
        let mut engine = Duration::ZERO;
        for pid in &self.engine {
            engine += own_time(*pid)? + time_of_ended_children(*pid)?;
        }
        Ok(CpuTime {
            agent: own_time(self.agent)? - self.start.agent,
            engine: engine - self.start.engine,
        })
    }
}

/// Finds the engine's processes in the network namespace of the agent.
fn engine_beside(agent: i32) -> Result<Vec<i32>> {
    let network = |pid: i32| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    let own = Some(network(agent).context("the agent does not run")?);
    let is_engine = |pid: &i32| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        ENGINE_PROGRAMS.contains(&name.trim()) && network(*pid) == own
    };
    let entries = fs::read_dir("/proc")?.flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let found: Vec<i32> = pids.filter(is_engine).collect();
    ensure!(
        found.len() == ENGINE_PROGRAMS.len(),
        "expected the processes {ENGINE_PROGRAMS:?} beside the agent, but found {found:?}"
    );
    Ok(found)
}

pub(crate) fn own_time(pid: i32) -> Result<Duration> {
    Ok(clock_getcpuclockid(Pid::from_raw(pid))?.now()?.into())
}

fn time_of_ended_children(pid: i32) -> Result<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The fields `cutime` and `cstime` are the 14th and the 15th after the program's name.
    let (_, fields) = stat.rsplit_once(')').context("no program name")?;
    let ticks = fields.split_whitespace().skip(13).take(2);
    Ok(TICK * ticks.map(str::parse::<u32>).sum::<Result<u32, _>>()?)
}
