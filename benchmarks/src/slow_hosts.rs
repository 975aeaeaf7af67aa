//! The share of writes that succeed within 5 s over slow links and on slow disks, with default settings. A follower
//! gets one write a second, whether or not it has answered the previous one.

use std::net::{Ipv4Addr, SocketAddr};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use harness::http::Connection;
use harness::lab::Lab;
use harness::place::Place;
use harness::slow_disk::SlowDisk;
use harness::wait::until;
use rustix::process::Signal;
use serde_json::Value;

use crate::Bench;
use crate::cluster::{Cluster, ETCD, HTTP, Product};
use crate::figures::Better;
use crate::launch;

const SECTION: &str = "Slow hosts: writes that succeed within 5 s";
const MACHINES: [&str; 3] = ["m1", "m2", "m3"];
const PATIENCE: Duration = Duration::from_secs(5);
const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// The numbers are milliseconds.
#[derive(Clone, Copy)]
enum Fault {
    RoundTrip(u64),
    DistantLeader(u64),
    Fsync(u64),
    /// The leader also pauses for a second.
    FsyncAndPause(u64),
}

/// The last two are the limits that the manual states.
const FAULTS: [Fault; 7] = [
    Fault::RoundTrip(90),
    Fault::RoundTrip(110),
    Fault::DistantLeader(150),
    Fault::Fsync(600),
    Fault::FsyncAndPause(300),
    Fault::RoundTrip(250),
    Fault::FsyncAndPause(500),
];

impl Fault {
    fn name(self) -> String {
        match self {
            Self::RoundTrip(time) => format!("round trip {time} ms"),
            Self::DistantLeader(time) => format!("round trip {time} ms to the leader only"),
            Self::Fsync(time) => format!("fsync {time} ms"),
            Self::FsyncAndPause(time) => format!("fsync {time} ms, the leader pauses for 1 s"),
        }
    }
}

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    let writes = if bench.quick { 10 } else { 20 };
    for fault in FAULTS {
        for product in bench.installed(&[Product::Swarmer, Product::Before, Product::Etcd]) {
            let share = successful_share(bench, product, fault, writes)?;
            let line = bench
                .figures
                .line(SECTION, &fault.name(), "%", Better::More, Some(100.0));
            line.add(product, share * 100.0);
        }
    }
    Ok(())
}

fn successful_share(bench: &Bench, product: Product, fault: Fault, writes: u32) -> Result<f64> {
    let lab = Lab::new()?;
    let cluster = launch::start_in(&lab, MACHINES, product, &bench.programs)?;
    for index in 0..cluster.servers {
        until("a server accepts writes", STARTS_WITHIN, || {
            Client::of(&cluster, index).write()
        })?;
    }
    let leader = until("there is a leader", STARTS_WITHIN, || {
        let mut servers = 0..cluster.servers;
        let leads = |index: &usize| Client::of(&cluster, *index).leads().unwrap_or(false);
        servers.find(leads).context("no server leads")
    })?;
    let mut disks = Vec::new();
    match fault {
        Fault::RoundTrip(time) => lab.delay(&MACHINES, Duration::from_millis(time))?,
        Fault::DistantLeader(time) => {
            lab.delay(&[MACHINES[leader]], Duration::from_millis(time))?
        }
        Fault::Fsync(time) | Fault::FsyncAndPause(time) => {
            for node in cluster.servers() {
                disks.push(SlowDisk::of(
                    node.process.pid(),
                    Duration::from_millis(time),
                )?);
            }
        }
    }
    let follower = &Client::of(&cluster, (leader + 1) % cluster.servers);
    let leader = &cluster.nodes[leader].process;
    thread::scope(|scope| {
        let mut attempts = Vec::new();
        for second in 0..writes {
            if matches!(fault, Fault::FsyncAndPause(_)) && second == 2 {
                leader.signal(Signal::STOP)?;
            }
            attempts.push(scope.spawn(|| follower.write()));
            thread::sleep(Duration::from_secs(1));
            leader.signal(Signal::CONT)?;
        }
        let results = attempts.into_iter().map(|attempt| attempt.join());
        let successes = results
            .filter(|result| matches!(result, Ok(Ok(()))))
            .count();
        Ok(successes as f64 / f64::from(writes))
    })
}

/// A client on a server's own machine.
struct Client {
    is_etcd: bool,
    place: Place,
    address: Ipv4Addr,
}

impl Client {
    fn of(cluster: &Cluster, index: usize) -> Self {
        let node = &cluster.nodes[index];
        Self {
            is_etcd: cluster.product == Product::Etcd,
            place: node.place.clone(),
            address: node.address,
        }
    }

    fn write(&self) -> Result<()> {
        let begun = Instant::now();
        if self.is_etcd {
            self.call("POST", "/v3/kv/put", r#"{"key": "a2V5", "value": "MQ=="}"#)?;
        } else {
            ensure!(self.call("PUT", "/v1/kv/key", "1")? == true);
        }
        ensure!(begun.elapsed() <= PATIENCE);
        Ok(())
    }

    fn leads(&self) -> Result<bool> {
        if self.is_etcd {
            let status = self.call("POST", "/v3/maintenance/status", "{}")?;
            return Ok(status["leader"] == status["header"]["member_id"]);
        }
        let leader = self.call("GET", "/v1/status/leader", "")?;
        let leader: SocketAddr = leader.as_str().unwrap_or_default().parse()?;
        Ok(leader.ip() == self.address)
    }

    fn call(&self, method: &str, path: &str, body: &str) -> Result<Value> {
        let address = if self.is_etcd {
            SocketAddr::from((self.address, ETCD))
        } else {
            SocketAddr::from((Ipv4Addr::LOCALHOST, HTTP))
        };
        let mut connection = Connection::open(&self.place, address, PATIENCE)?;
        connection.call(method, path, body.as_bytes())?.ok()?.json()
    }
}
