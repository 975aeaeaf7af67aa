//! Reads and writes are linearizable while servers are killed and paused: porcupine checks what eight clients
//! saw. `SWARMER_SEED` repeats the faults.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::faults::Faults;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{printed, with_input};
use harness::{Cluster, Node, binary, wait};
use serde::Serialize;

pub(crate) const CHECKER: &str = "porcupine/check";
const CLIENTS: usize = 8;
/// The search needs memory by the square of a key's history.
const OF_ONE_KEY: u64 = 5000;
/// Longer than a pause, so that what a deposed leader answers is seen.
const PATIENCE: Duration = Duration::from_secs(4);
/// In milliseconds. Most pauses outlast an election.
const LONGEST_PAUSE: u64 = 2500;

pub(crate) struct Hosts<'a> {
    /// How many times longer the faults last, and the clients wait.
    pub(crate) slowdown: u32,
    /// How many operations must complete.
    pub(crate) operations: u64,
    pub(crate) restart: &'a dyn Fn(&Node) -> Result<()>,
}

pub(crate) const FAST: Hosts<'static> = Hosts {
    slowdown: 1,
    operations: 1000,
    restart: &Node::start,
};

/// As `check.go` reads it. Times are nanoseconds.
#[derive(Serialize)]
struct Operation {
    key: String,
    value: String,
    write: bool,
    begin: u128,
    end: u128,
}

struct Run {
    /// Of reads.
    query: &'static str,
    patience: Duration,
    begun: Instant,
    count: AtomicU64,
    completed: AtomicU64,
    over: AtomicBool,
}

impl Run {
    fn client(&self, node: &Node, mut random: Faults) -> Vec<Operation> {
        let mut seen = Vec::new();
        while !self.over.load(Ordering::Relaxed) {
            if self.until_error(node, &mut random, &mut seen).is_err() {
                wait::briefly(Duration::from_millis(20));
            }
        }
        seen
    }

    fn until_error(
        &self,
        node: &Node,
        random: &mut Faults,
        seen: &mut Vec<Operation>,
    ) -> Result<()> {
        let mut connection = node.connect(self.patience)?;
        while !self.over.load(Ordering::Relaxed) {
            let number = self.count.fetch_add(1, Ordering::Relaxed);
            let key = format!("/v1/kv/{}{}", self.query, number / OF_ONE_KEY);
            let write = random.chance(25);
            let begin = self.begun.elapsed().as_nanos();
            let (value, is_known) = if write {
                let answer = connection.call("PUT", &key, number.to_string().as_bytes());
                (
                    number.to_string(),
                    answer.is_ok_and(|answer| answer.status == 200),
                )
            } else {
                let answer = connection.call("GET", &format!("{key}?raw&{}", self.query), b"")?;
                ensure!(matches!(answer.status, 200 | 404));
                (answer.text(), true)
            };
            let end = if is_known {
                self.begun.elapsed().as_nanos()
            } else {
                0
            };
            seen.push(Operation {
                key,
                value,
                write,
                begin,
                end,
            });
            ensure!(is_known);
            self.completed.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }
}

fn disturb(cluster: &Cluster, hosts: &Hosts<'_>, faults: &mut Faults) -> Result<()> {
    let any = *faults.one_of(&cluster.servers().collect::<Vec<_>>());
    let victim = if faults.chance(50) {
        cluster.present_leader().unwrap_or(any)
    } else {
        any
    };
    let is_killed = faults.chance(40);
    if is_killed {
        victim.kill()
    } else {
        victim.pause()
    }?;
    wait::briefly(Duration::from_millis(faults.below(LONGEST_PAUSE)) * hosts.slowdown);
    if is_killed {
        (hosts.restart)(victim)
    } else {
        victim.resume()
    }?;
    wait::briefly(Duration::from_millis(300 + faults.below(700)) * hosts.slowdown);
    Ok(())
}

pub(crate) fn checked(
    cluster: &Cluster,
    hosts: &Hosts<'_>,
    query: &'static str,
    rounds: u64,
) -> Result<Output> {
    let mut faults = Faults::from_environment();
    let run = &Run {
        query,
        patience: PATIENCE * hosts.slowdown,
        begun: Instant::now(),
        count: AtomicU64::new(0),
        completed: AtomicU64::new(0),
        over: AtomicBool::new(false),
    };
    let history: Vec<Operation> = thread::scope(|scope| {
        let nodes = cluster.nodes().iter().cycle().take(CLIENTS);
        let clients = nodes.map(|node| {
            let random = Faults::seeded(faults.number());
            scope.spawn(move || run.client(node, random))
        });
        let clients: Vec<_> = clients.collect();
        // A busy machine needs more rounds for enough operations.
        let is_short = || run.completed.load(Ordering::Relaxed) < hosts.operations;
        let mut needed = (0..rounds * 10).take_while(|round| *round < rounds || is_short());
        let disturbed = needed.try_for_each(|_| disturb(cluster, hosts, &mut faults));
        run.over.store(true, Ordering::Relaxed);
        let seen = clients
            .into_iter()
            .flat_map(|client| client.join().expect("no panic"));
        disturbed.map(|()| seen.collect())
    })?;
    eprintln!("    {} operations", history.len());
    ensure!(run.completed.load(Ordering::Relaxed) >= hosts.operations);
    let mut checker = Command::new(binary::target_directory()?.join(CHECKER));
    with_input(&mut checker, &serde_json::to_vec(&history)?)
}

#[test]
fn r6_a_short_history_is_linearizable() -> Result<()> {
    if !needs::met(&[Need::Target(CHECKER)]) {
        return Ok(());
    }
    let _phases = Phases::of("eight clients read and write during six faults of servers");
    let cluster = Cluster::of(3).workers(1).start()?;
    let found = checked(&cluster, &FAST, "", 6)?;
    ensure!(found.status.success(), "{}", printed(&found));
    Ok(())
}
