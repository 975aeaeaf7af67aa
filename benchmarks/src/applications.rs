//! What ten times the services and pinned volumes cost: the idle leader, its Docker Engine, and everyday commands.

pub(crate) mod backups;
pub(crate) mod cpu_time;
pub(crate) mod failover;
pub(crate) mod release;
mod setup;
mod stacks;

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use harness::wait;

use crate::cluster::Product;
use crate::figures::Better;
use crate::{Bench, load_average};
use cpu_time::Meter;
use setup::Setup;

/// The numbers of services. Every second service has a pinned volume.
const SIZES: [usize; 2] = [20, 200];
const SECTIONS: [&str; 2] = [
    "Applications: 20 services, 10 pinned volumes",
    "Applications: 200 services, 100 pinned volumes",
];
const RATIOS: &str = "Applications: the cost of ten times the size";
const MAX_RATIO: f64 = 10.0;
const CORE: &str = "% of a core";
const IDLE_AGENT: &str = "idle: the leader's agent";
/// The target for [`IDLE_AGENT`].
const MAX_IDLE_PERCENT: f64 = 3.0;
/// With the default interval of 15 minutes, 100 volumes need a backup every 9 s. This is the shortest interval.
const BACKUP_INTERVAL: Duration = Duration::from_secs(10);
/// Only the newest four backups are kept, so those of a longer window could not be counted.
const BACKUP_WINDOW: Duration = Duration::from_secs(30);
/// The work that follows an operation, such as the engine's garbage collection, must not count for the next one.
const BETWEEN_OPERATIONS: Duration = Duration::from_millis(300);
/// What the web UI requests when an operator opens its overview: see `api.ts`, `overview.tsx` and the components
/// that it uses, in `agent/ui/src`. The page asks for the status again when it has received the catalog.
const FIRST_LOAD: [&str; 10] = [
    "/ui/",
    "/ui/app.js",
    "/ui/app.css",
    "/v1/swarmer/services?stale&wait=20s",
    "/v1/swarmer/status",
    "/v1/swarmer/status",
    "/v1/swarmer/swarm/services/",
    "/v1/swarmer/upgrade/roll",
    "/v1/swarmer/events?limit=6",
    "/v1/swarmer/stacks/",
];

struct Sample {
    name: String,
    unit: &'static str,
    value: f64,
}

impl Sample {
    fn new(name: impl Into<String>, unit: &'static str, value: f64) -> Self {
        let name = name.into();
        Self { name, unit, value }
    }
}

/// All builds are measured on the same cluster, whose agents are restarted with each of them.
pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    let window = Duration::from_secs(if bench.quick { 20 } else { 60 });
    let products = bench.installed(&[Product::Swarmer, Product::Before]);
    let mut setup = Setup::start(&bench.programs[&Product::Swarmer])?;
    // By product and name: the medians of the small size.
    let mut small = BTreeMap::new();
    for services in bench.chosen(&SIZES) {
        let is_large = services == SIZES[1];
        let section = SECTIONS[usize::from(is_large)];
        let (took, deployed) = wait::timed(|| setup.grow_to(services));
        deployed?;
        eprintln!("  {services} services run after {} s", took.as_secs());
        for product in products.iter().copied() {
            setup.switch_to(&bench.programs[&product])?;
            let name = product.name();
            let load = load_average();
            eprintln!("  measuring {name} with {services} services (load average {load})");
            let mut costs = idle(&setup, window)?;
            for _ in 0..bench.rounds {
                costs.extend(operations(&setup)?);
            }
            let mut medians = Vec::new();
            for Sample { name, unit, value } in costs {
                let target = (name == IDLE_AGENT).then_some(MAX_IDLE_PERCENT);
                let line = (bench.figures).line(section, &name, unit, Better::Less, target);
                line.add(product, value);
                medians.retain(|(known, _)| *known != name);
                medians.extend(line.median(product).map(|median| (name, median)));
            }
            if is_large {
                for Sample { name, unit, value } in during_backups(&setup)? {
                    let line = (bench.figures).line(section, &name, unit, Better::Less, None);
                    line.add(product, value);
                }
            }
            for (name, median) in medians {
                if let Some(small) = small.insert((product, name.clone()), median) {
                    let target = Some(MAX_RATIO);
                    let line = (bench.figures).line(RATIOS, &name, "times", Better::Less, target);
                    line.add(product, median / small);
                }
            }
        }
    }
    Ok(())
}

/// Measures a window without requests. Returns the percentages of a core that the leader's agent and its engine
/// have used, and the number of backups that were made meanwhile.
fn observe(setup: &Setup, window: Duration) -> Result<(f64, f64, usize)> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let meter = Meter::start(setup.leader()?)?;
    std::thread::sleep(window);
    let used = meter.read()?;
    setup.check_health()?;
    let percent = |time: Duration| 100.0 * time.div_duration_f64(window);
    let backups = setup.backups_between(since, since + window)?;
    Ok((percent(used.agent), percent(used.engine), backups))
}

fn idle(setup: &Setup, window: Duration) -> Result<Vec<Sample>> {
    let (agent, engine, backups) = observe(setup, window)?;
    ensure!(backups == 0, "{backups} backups ran in the idle window");
    let memory = setup.leader()?.resident_memory()? as f64 / 1_048_576.0;
    Ok(vec![
        Sample::new(IDLE_AGENT, CORE, agent),
        Sample::new("idle: its Docker Engine", CORE, engine),
        Sample::new("idle: the agent's memory", "MiB", memory),
    ])
}

/// One volume is backed up about as often as all of them together would be by default. That takes the place of
/// their first backups, which would keep two cores busy for many minutes.
fn during_backups(setup: &Setup) -> Result<Vec<Sample>> {
    setup.start_backups(BACKUP_INTERVAL)?;
    let (agent, engine, backups) = observe(setup, BACKUP_WINDOW)?;
    setup.stop_backups()?;
    Ok(vec![
        Sample::new("with backups: backups in the window", "", backups as f64),
        Sample::new("with backups: the leader's agent", CORE, agent),
        Sample::new("with backups: its Docker Engine", CORE, engine),
    ])
}

fn operations(setup: &Setup) -> Result<Vec<Sample>> {
    let mut samples = Vec::new();
    let mut bytes = 0;
    let history = setup.history()?;
    samples.extend(cost(setup, "status", || setup.run(&["status"]).map(drop))?);
    samples.extend(cost(setup, "ps", || setup.run(&["ps"]).map(drop))?);
    samples.extend(cost(setup, "unchanged deploy", || setup.deploy_again())?);
    samples.extend(cost(setup, "web UI", || {
        bytes = load_web_ui(setup)?;
        Ok(())
    })?);
    samples.push(Sample::new("web UI: size", "kB", bytes as f64 / 1000.0));
    ensure!(
        setup.history()? == history,
        "the deploy has changed a service"
    );
    Ok(samples)
}

/// Returns how long `act` takes, and how much CPU time the leader's agent and its engine use meanwhile.
fn cost(setup: &Setup, name: &str, act: impl FnOnce() -> Result<()>) -> Result<[Sample; 2]> {
    wait::briefly(BETWEEN_OPERATIONS);
    let meter = Meter::start(setup.leader()?)?;
    let started = Instant::now();
    act()?;
    let took = started.elapsed();
    let used = meter.read()?;
    let figures = [("time", took), ("CPU time", used.agent + used.engine)];
    Ok(figures.map(|(figure, time)| {
        Sample::new(
            format!("{name}: {figure}"),
            "ms",
            time.as_secs_f64() * 1000.0,
        )
    }))
}

/// Sends the requests one after another, and returns the total size of the responses' bodies.
fn load_web_ui(setup: &Setup) -> Result<usize> {
    let mut connection = setup.connect()?;
    let headers = [("Host", "localhost"), ("Accept-Encoding", "gzip")];
    let sizes = FIRST_LOAD.iter().map(|path| {
        let response = connection.call_with("GET", path, &headers, b"")?;
        Ok(response.ok().context(*path)?.body.len())
    });
    sizes.sum()
}
