//! Runs the ordinary clients of `clients.go`. They cost more than those of [`crate::load`], so the servers can batch less.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use harness::process::child_command;

use crate::cluster::{Cluster, Product};
use crate::load::{Outcome, Work};

/// The name under which `tests/setup.sh bench` builds the program.
pub(crate) const PROGRAM: &str = "go-clients";

/// One process, which keeps its connections open between runs.
pub(crate) struct GoClients {
    child: Child,
    replies: BufReader<ChildStdout>,
}

impl GoClients {
    /// Returns when every client has connected.
    pub(crate) fn start(
        program: &Path,
        cluster: &Cluster,
        work: Work,
        clients: usize,
    ) -> Result<Self> {
        let protocol = match cluster.product {
            Product::Etcd => "etcd",
            _ => "http",
        };
        let work = match work {
            Work::Put => "put",
            Work::Get => "get",
            Work::StaleGet => "stale-get",
        };
        let mut command = child_command(program);
        command.args([protocol, work, &clients.to_string()]);
        command.args(cluster.addresses().iter().map(ToString::to_string));
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("run {}", program.display()))?;
        let replies = BufReader::new(child.stdout.take().context("no standard output")?);
        let mut this = Self { child, replies };
        this.run(Duration::from_millis(100), &mut Outcome::default())?;
        Ok(this)
    }

    /// Sends requests for `length`, and adds the result to `outcome`.
    pub(crate) fn run(&mut self, length: Duration, outcome: &mut Outcome) -> Result<()> {
        let orders = self.child.stdin.as_mut().context("no standard input")?;
        writeln!(orders, "{}", length.as_millis())?;
        let mut reply = String::new();
        self.replies.read_line(&mut reply)?;
        let numbers = reply.split_whitespace().map(str::parse);
        let numbers: Vec<u64> = numbers.collect::<Result<_, _>>()?;
        let [elapsed, failed, times @ ..] = numbers.as_slice() else {
            bail!("{PROGRAM} has exited without a result");
        };
        outcome.length += Duration::from_nanos(*elapsed);
        outcome.failed += usize::try_from(*failed)?;
        let times = times.iter().copied().map(Duration::from_nanos);
        outcome.times.extend(times);
        outcome.times.sort_unstable();
        Ok(())
    }
}

impl Drop for GoClients {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
