//! Measures Swarmer, and the peers that are installed beside it, in one run.
//! `docs/reference/benchmarks.md` explains the figures. `make bench` installs the peers.

mod applications;
mod cluster;
mod constant;
mod dns;
mod dns_load;
mod failure;
mod figures;
mod formation;
mod go_clients;
mod growth;
mod grpc;
mod http;
mod kv;
mod launch;
mod load;
mod memory;
mod proxy;
mod sizes;
mod slow_hosts;
mod watchers;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use cluster::{Cluster, Product, Programs};
use figures::Figures;

const TURN: Duration = Duration::from_millis(500);
const USAGE: &str = "\
bench: measures Swarmer beside its peers, where those are installed

  --quick           medians of 3, short loads
  --rounds N        medians of N (default 5)
  --only LIST       of: formation,failure,disk,puts,gets,dns,idle,sizes,growth,memory,watchers,
                    slow-hosts,proxy,proxy-posts,proxy-websockets,applications,failover,release,
                    backups (these eight need root)
  --counts LIST     only these numbers of clients, workers or services
  --clients LIST    for puts and gets, of: go,own (default: both)
  --peers LIST      of: etcd,consul,dnsmasq,knotd,limit,haproxy,nginx,traefik,two-nodes,two-nginx,
                    or none (default: those that are installed)
  --before FILE     another build of Swarmer, as a peer
  --swarmer FILE    the program (default: beside this one)
  --json            JSON on standard output instead of the table

Consul is looked for in $CONSUL and in $PATH.";

pub(crate) struct Bench {
    pub(crate) programs: Programs,
    pub(crate) figures: Figures,
    pub(crate) rounds: usize,
    pub(crate) quick: bool,
    counts: Option<String>,
    /// The kinds of clients for puts and gets.
    clients: Option<String>,
}

impl Bench {
    /// Those of `wanted` that are installed.
    pub(crate) fn installed(&self, wanted: &[Product]) -> Vec<Product> {
        let installed = wanted
            .iter()
            .filter(|product| self.programs.contains_key(product));
        installed.copied().collect()
    }

    /// Those of these numbers of clients or workers that are to be measured.
    pub(crate) fn chosen(&self, all: &[usize]) -> Vec<usize> {
        let all = all.iter().copied();
        all.filter(|count| is_in(self.counts.as_deref(), &count.to_string()))
            .collect()
    }

    pub(crate) fn uses_clients(&self, kind: &str) -> bool {
        is_in(self.clients.as_deref(), kind)
    }

    pub(crate) fn load_length(&self) -> Duration {
        Duration::from_secs(if self.quick { 2 } else { 3 })
    }

    /// One sample of each cluster: what `load` has added up, and the servers' CPU time. The clusters take short
    /// turns, because the speed of a shared machine changes within seconds.
    pub(crate) fn sample<T: Default>(
        &self,
        clusters: &[Cluster],
        mut load: impl FnMut(&Cluster, Duration, &mut T) -> Result<()>,
    ) -> Result<Vec<(T, Duration)>> {
        let mut sums: Vec<(T, Duration)> = clusters.iter().map(|_| Default::default()).collect();
        for _ in 0..self.load_length().as_millis() / TURN.as_millis() {
            for (cluster, (sum, processor)) in clusters.iter().zip(&mut sums) {
                let before = cluster.processor_time()?;
                load(cluster, TURN, sum)?;
                *processor += cluster.processor_time()? - before;
            }
        }
        Ok(sums)
    }
}

/// Without a list everything is.
fn is_in(list: Option<&str>, word: &str) -> bool {
    list.is_none_or(|list| list.split(',').any(|candidate| candidate == word))
}

struct Options {
    bench: Bench,
    only: Option<String>,
    json: bool,
}

fn main() -> ExitCode {
    let run = options(std::env::args().skip(1)).and_then(run);
    match run {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<()> {
    let mut bench = options.bench;
    type Section = fn(&mut Bench) -> Result<()>;
    let sections: [(&str, Section); 19] = [
        ("formation", formation::measure),
        ("failure", failure::measure),
        ("slow-hosts", slow_hosts::measure),
        ("disk", constant::measure_disk),
        ("puts", kv::measure_puts),
        ("gets", kv::measure_gets),
        ("dns", dns_load::measure),
        ("idle", sizes::measure_idle),
        ("sizes", sizes::measure),
        ("growth", growth::measure),
        ("memory", memory::measure),
        ("watchers", watchers::measure),
        ("proxy", proxy::measure_cpu_time),
        ("proxy-posts", proxy::measure_sustained_posts),
        ("proxy-websockets", proxy::websockets::measure),
        ("applications", applications::measure),
        ("failover", applications::failover::measure),
        ("release", applications::release::measure),
        ("backups", applications::backups::measure),
    ];
    let only = options.only.unwrap_or_default();
    let only: Vec<&str> = only.split(',').filter(|word| !word.is_empty()).collect();
    if let Some(word) = only
        .iter()
        .find(|word| !sections.iter().any(|(name, _)| name == *word))
    {
        bail!("no section {word}\n\n{USAGE}");
    }
    let mut failed = Vec::new();
    for (name, section) in sections {
        if !only.is_empty() && !only.contains(&name) {
            continue;
        }
        eprintln!("measuring: {name} (load average {})", load_average());
        // If a section fails, the figures so far are still shown.
        if let Err(error) = section(&mut bench) {
            eprintln!("{name} failed: {error:#}");
            failed.push(name);
        }
    }
    if options.json {
        println!("{:#}", bench.figures.json());
    } else {
        print!("{}", bench.figures.table());
        println!(
            "\nRatios are Swarmer's figure by the peer's. Load average {}.",
            load_average()
        );
    }
    if !failed.is_empty() {
        bail!("failed: {}", failed.join(", "));
    }
    Ok(())
}

fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().unwrap_or_default().to_owned()
}

fn options(mut arguments: impl Iterator<Item = String>) -> Result<Options> {
    let beside = std::env::current_exe()?.with_file_name("swarmer");
    let mut swarmer = beside;
    let mut rounds = None;
    let mut quick = false;
    let mut json = false;
    let mut only = None;
    let mut peers = None;
    let mut counts = None;
    let mut before = None;
    let mut clients = None;
    while let Some(argument) = arguments.next() {
        let mut value = || {
            arguments
                .next()
                .with_context(|| format!("{argument} needs a value\n\n{USAGE}"))
        };
        match argument.as_str() {
            "--quick" => quick = true,
            "--json" => json = true,
            "--rounds" => rounds = Some(value()?.parse().context("--rounds")?),
            "--only" => only = Some(value()?),
            "--peers" => peers = Some(value()?),
            "--counts" => counts = Some(value()?),
            "--clients" => clients = Some(value()?),
            "--before" => before = Some(PathBuf::from(value()?)),
            "--serve-constant" => constant::serve(value()?.parse()?)?,
            "--serve-backend" => proxy::backend::serve()?,
            "--open-websockets" => {
                proxy::websockets::open_and_hold(value()?.parse()?, value()?.as_ref())?;
                std::process::exit(0);
            }
            "--swarmer" => swarmer = PathBuf::from(value()?),
            "--help" | "-h" => {
                println!("{USAGE}");
                std::process::exit(0);
            }
            other => bail!("unknown argument {other}\n\n{USAGE}"),
        }
    }
    if !swarmer.is_file() {
        bail!("{} is not there: cargo build --release", swarmer.display());
    }
    let mut programs = installed_peers(peers.as_deref(), &swarmer)?;
    programs.insert(Product::Swarmer, swarmer);
    let before_in_pairs = before
        .clone()
        .filter(|_| programs.contains_key(&Product::TwoNodes));
    programs.extend(before_in_pairs.map(|file| (Product::TwoNodesBefore, file)));
    programs.extend(before.map(|file| (Product::Before, file)));
    Ok(Options {
        bench: Bench {
            programs,
            figures: Figures::default(),
            rounds: rounds.unwrap_or(if quick { 3 } else { 5 }),
            counts,
            clients,
            quick,
        },
        only,
        json,
    })
}

/// Returns the programs of the peers that are installed and in the `wanted` list.
fn installed_peers(wanted: Option<&str>, swarmer: &Path) -> Result<Programs> {
    let mut programs = Programs::new();
    for peer in [
        Product::Etcd,
        Product::Consul,
        Product::Dnsmasq,
        Product::Knot,
        Product::Limit,
        Product::Haproxy,
        Product::Nginx,
        Product::Traefik,
        Product::TwoNodes,
        Product::TwoNginx,
    ] {
        let named = match peer {
            Product::Limit => Some(std::env::current_exe()?),
            Product::Consul => std::env::var_os("CONSUL").map(PathBuf::from),
            Product::TwoNodes => Some(swarmer.to_owned()),
            Product::TwoNginx => harness::binary::on_path(Product::Nginx.name()),
            _ => None,
        };
        match named.or_else(|| harness::binary::on_path(peer.name())) {
            _ if !is_in(wanted, peer.name()) => {}
            Some(program) => drop(programs.insert(peer, program)),
            None => eprintln!("{} is not installed", peer.name()),
        }
    }
    Ok(programs)
}
