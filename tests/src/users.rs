//! Users of a cluster who go on working while its machines are replaced: they write keys, resolve a
//! service, fetch its page, and list the Swarm's nodes, and count what fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::faults::Faults;
use crate::http::Connection;
use crate::ledger::{Ledger, SetAtEnd};
use crate::node::Node;
use crate::swarm;
use crate::wait;
use swarmer_launcher::Role;

const WRITERS: u64 = 3;
/// Between two requests of one user: often enough to see short outages, without using up the machine.
const PAUSE: Duration = Duration::from_millis(50);
/// For one answer.
const TIMEOUT: Duration = Duration::from_secs(3);

/// What users do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Write,
    Resolve,
    Fetch,
    /// `GET /nodes` of any manager.
    Swarm,
}

const ALL: [Work; 4] = [Work::Write, Work::Resolve, Work::Fetch, Work::Swarm];

/// The web service that users resolve and fetch.
#[derive(Clone, Copy, Debug)]
pub struct Web<'a> {
    pub name: &'a str,
    pub port: u16,
}

#[derive(Debug)]
pub struct Users<'a> {
    cluster: &'a Cluster,
    web: Web<'a>,
    ledger: Ledger,
    /// Nodes that no user is on.
    avoided: Mutex<BTreeSet<String>>,
    outcomes: BTreeMap<Work, Mutex<Outcomes>>,
    over: AtomicBool,
}

/// The results of one kind of work since the last report.
#[derive(Clone, Debug)]
pub struct Outcomes {
    pub succeeded: usize,
    /// How often each error was seen.
    pub failed: BTreeMap<String, usize>,
    /// The longest time without a success.
    pub gap: Duration,
    last: Instant,
}

/// Runs `test` while users work with `cluster`.
pub fn while_used<T>(
    cluster: &Cluster,
    web: Web<'_>,
    test: impl FnOnce(&Users<'_>) -> Result<T>,
) -> Result<T> {
    let users = Users {
        cluster,
        web,
        ledger: Ledger::default(),
        avoided: Mutex::default(),
        outcomes: ALL.map(|work| (work, Mutex::new(Outcomes::new()))).into(),
        over: AtomicBool::new(false),
    };
    thread::scope(|scope| {
        let users = &users;
        for writer in 0..WRITERS {
            scope.spawn(move || users.write(writer));
        }
        scope.spawn(|| {
            users.repeat(Work::Resolve, Role::Worker, |node, _| {
                users.resolve(node).map(drop)
            })
        });
        scope.spawn(|| {
            users.repeat(Work::Fetch, Role::Worker, |node, choice| {
                users.fetch(node, choice)
            })
        });
        scope.spawn(|| users.repeat(Work::Swarm, Role::Server, |node, _| users.list_swarm(node)));
        // They must end even if the test fails or panics.
        let _end = SetAtEnd(&users.over);
        test(users)
    })
}

impl Users<'_> {
    /// From now on nobody works on this node.
    pub fn avoid(&self, node: &str) {
        lock(&self.avoided).insert(node.to_owned());
    }

    /// Users may work on this node again.
    pub fn welcome(&self, node: &str) {
        lock(&self.avoided).remove(node);
    }

    /// Fails if an acknowledged write is lost, according to `node`.
    pub fn check_writes(&self, node: &Node) -> Result<usize> {
        let acknowledged = self.ledger.acknowledged();
        self.ledger.check(node, "consistent")?;
        Ok(acknowledged)
    }

    /// What happened since the last report.
    pub fn report(&self) -> BTreeMap<Work, Outcomes> {
        let outcomes = self.outcomes.iter();
        outcomes
            .map(|(work, outcomes)| (*work, lock(outcomes).take()))
            .collect()
    }

    fn write(&self, writer: u64) {
        let mut choice = Faults::seeded(writer);
        let mut open: Option<(&Node, Connection)> = None;
        let mut number = 0;
        while !self.over.load(Ordering::Relaxed) {
            wait::briefly(PAUSE);
            // Move to another node from time to time, and away from one that is replaced.
            open = open.filter(|(node, _)| !self.is_avoided(node) && !choice.chance(2));
            if open.is_none() {
                let node = self.some_node(&mut choice, Role::Server);
                open = node.and_then(|node| Some((node, node.connect(TIMEOUT).ok()?)));
            }
            let Some((node, connection)) = open.as_mut() else {
                continue;
            };
            number += 1;
            let written = self.ledger.write(connection, writer, number);
            self.note(Work::Write, node, &written);
            if written.is_err() {
                open = None;
            }
        }
    }

    fn repeat(&self, work: Work, role: Role, act: impl Fn(&Node, &mut Faults) -> Result<()>) {
        let mut choice = Faults::seeded(0);
        while !self.over.load(Ordering::Relaxed) {
            wait::briefly(PAUSE);
            if let Some(node) = self.some_node(&mut choice, role) {
                self.note(work, node, &act(node, &mut choice));
            }
        }
    }

    fn resolve(&self, from: &Node) -> Result<Vec<IpAddr>> {
        let found = from.resolve(&format!("{}.service.dev.test", self.web.name))?;
        ensure!(!found.is_empty(), "empty answer");
        Ok(found)
    }

    fn fetch(&self, from: &Node, choice: &mut Faults) -> Result<()> {
        let found = self.resolve(from)?;
        let to = SocketAddr::new(*choice.one_of(&found), self.web.port);
        let page = Connection::open(&from.place(), to, TIMEOUT)?.call("GET", "/", b"")?;
        page.ok().map(drop)
    }

    /// Any of the managers will do.
    fn list_swarm(&self, first: &Node) -> Result<()> {
        let nodes = self.cluster.servers().filter(|node| !self.is_avoided(node));
        let others = nodes.filter(|node| node.name() != first.name());
        let mut answer = swarm::ask(first, "/nodes");
        for other in others {
            if answer.is_ok() {
                break;
            }
            answer = swarm::ask(other, "/nodes");
        }
        answer.map(drop)
    }

    fn some_node(&self, choice: &mut Faults, role: Role) -> Option<&Node> {
        let nodes = self.cluster.nodes().iter();
        let open: Vec<&Node> = nodes
            .filter(|node| node.role() == role && !self.is_avoided(node))
            .collect();
        (!open.is_empty()).then(|| *choice.one_of(&open))
    }

    fn is_avoided(&self, node: &Node) -> bool {
        lock(&self.avoided).contains(node.name())
    }

    fn note(&self, work: Work, node: &Node, outcome: &Result<()>) {
        // Who worked on a machine that was taken away saw its end, not the cluster's.
        if outcome.is_ok() || !self.is_avoided(node) {
            let error = outcome.as_ref().err().map(kind);
            lock(&self.outcomes[&work]).add(error);
        }
    }
}

/// Errors that users tell apart; the others as they are.
fn kind(error: &anyhow::Error) -> String {
    let io = error
        .chain()
        .find_map(|cause| cause.downcast_ref::<io::Error>());
    match io.map(io::Error::kind) {
        Some(io::ErrorKind::ConnectionRefused) => "refused".to_owned(),
        Some(
            io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock | io::ErrorKind::HostUnreachable,
        ) => "no answer".to_owned(),
        // What follows the status or the first colon differs from case to case.
        _ => {
            let text = error.root_cause().to_string();
            text.split(':').next().unwrap_or_default().to_owned()
        }
    }
}

fn lock<T>(part: &Mutex<T>) -> MutexGuard<'_, T> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Outcomes {
    fn new() -> Self {
        Self {
            succeeded: 0,
            failed: BTreeMap::new(),
            gap: Duration::ZERO,
            last: Instant::now(),
        }
    }

    fn add(&mut self, error: Option<String>) {
        let Some(error) = error else {
            self.succeeded += 1;
            self.gap = self.gap.max(self.last.elapsed());
            self.last = Instant::now();
            return;
        };
        *self.failed.entry(error).or_default() += 1;
    }

    /// Begins anew, in the middle of an outage if there is one.
    fn take(&mut self) -> Self {
        self.gap = self.gap.max(self.last.elapsed());
        let next = Self {
            last: self.last,
            ..Self::new()
        };
        std::mem::replace(self, next)
    }
}

impl Display for Outcomes {
    /// `3127 (at most 0.4 s without); failed: 2 refused`
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:5}, at most {:4.1} s without",
            self.succeeded,
            self.gap.as_secs_f64()
        )?;
        let failed = self
            .failed
            .iter()
            .map(|(error, count)| format!("{count} × {error}"));
        let failed: Vec<String> = failed.collect();
        if failed.is_empty() {
            return Ok(());
        }
        write!(f, "; failed: {}", failed.join(", "))
    }
}

impl Display for Work {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Write => "writes",
            Self::Resolve => "DNS answers",
            Self::Fetch => "pages",
            Self::Swarm => "Swarm API",
        })
    }
}
