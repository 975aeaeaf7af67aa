//! A simulated Swarm, with servers that carry out [`step`] in small parts and may stop or pause between any two.

use serde_json::json;
use swarmer_core::model::UnixMillis;

use super::run_spec::is_enabled;
use super::*;
use crate::spec::job_labels::CRON_LABEL;
use crate::spec::{Node, Service, Spec, Task};

pub(super) const NAME: &str = "shop_report";
pub(super) const SECOND: u64 = 1000;
pub(super) const MINUTE: u64 = 60 * SECOND;
pub(super) const HOUR: u64 = 60 * MINUTE;
pub(super) const DAY: u64 = 24 * HOUR;

/// Parses a time in UTC, such as `2026-03-29 01:00`.
pub(super) fn at(text: &str) -> u64 {
    let time: jiff::Timestamp = format!("{text}:00Z").parse().unwrap();
    time.as_millisecond().try_into().unwrap()
}

fn stamp(time: u64) -> String {
    let time = jiff::Timestamp::from_millisecond(time.try_into().unwrap());
    time.unwrap().to_string()
}

/// What a server still has to do of a round.
enum Work {
    Store(Option<Job>, u64),
    Create(Spec),
    Enable(Service),
    RemoveObsolete(Vec<Service>),
}

pub(super) struct World {
    pub(super) now: u64,
    pub(super) swarm: Observation,
    pub(super) job: Option<Job>,
    /// The Raft index of the job's record.
    index: u64,
    services_created: u64,
    /// How long a task runs, and its exit code.
    pub(super) task: (u64, i64),
    /// The IDs of the runs for which Swarm has started a task.
    pub(super) started: Vec<String>,
}

impl World {
    pub(super) fn new(now: &str, labels: &[(&str, &str)]) -> Self {
        let node = Node(json!({
            "ID": "n1", "Description": { "Hostname": "w1" }, "Status": { "State": "ready" },
        }));
        let mut world = Self {
            now: at(now),
            swarm: Observation {
                nodes: vec![node],
                ..Observation::default()
            },
            job: None,
            index: 0,
            services_created: 0,
            task: (3 * SECOND, 0),
            started: Vec::new(),
        };
        world.deploy(labels);
        world.settle();
        world
    }

    pub(super) fn deploy(&mut self, labels: &[(&str, &str)]) {
        let mut spec = json!({ "Name": NAME, "Mode": { "Replicated": { "Replicas": 0 } } });
        for (key, value) in labels {
            spec["Labels"][*key] = json!(value);
        }
        self.swarm.templates = vec![Service(
            json!({ "Spec": spec, "UpdatedAt": stamp(self.now) }),
        )];
    }

    pub(super) fn job(&self) -> &Job {
        self.job.as_ref().unwrap()
    }

    /// Plans a round as the agent does. The last work comes first.
    fn begin_round(&self, clock: u64) -> Vec<Work> {
        let step = step(NAME, self.job.as_ref(), &self.swarm, UnixMillis(clock));
        let mut work = vec![Work::RemoveObsolete(self.swarm.runs.clone())];
        work.extend(step.action.map(|action| match action {
            Action::Create { template, name } => Work::Create(run_spec(template, &name, |_| false)),
            Action::Enable(service) => Work::Enable(service.clone()),
        }));
        if step.job != self.job {
            work.push(Work::Store(step.job, self.index));
        }
        work
    }

    fn continue_round(&mut self, round: &mut Vec<Work>) {
        let runs = &mut self.swarm.runs;
        match round.pop() {
            Some(Work::Store(job, index)) if index == self.index => {
                self.job = job;
                self.index = index + 1;
            }
            Some(Work::Store(..)) => round.clear(),
            Some(Work::Create(spec)) => {
                self.services_created += 1;
                let is_free = runs
                    .iter()
                    .all(|service| service["Spec"]["Name"] != spec["Name"]);
                let service =
                    Service(json!({ "ID": self.services_created.to_string(), "Spec": spec }));
                runs.extend(is_free.then_some(service));
            }
            // Swarm compares the versions. Any update that it accepts starts a task.
            Some(Work::Enable(seen)) => {
                if let Some(service) = runs.iter_mut().find(|service| **service == seen) {
                    enable(service.spec_mut());
                    service["Version"] = json!(service["Version"].as_u64().unwrap_or(0) + 1);
                    let service = service.clone();
                    self.start_task(&service);
                }
            }
            Some(Work::RemoveObsolete(seen)) => {
                let job = self.job.as_ref();
                for obsolete in seen.iter().filter(|service| is_obsolete(service, job)) {
                    runs.retain(|service| service["ID"] != obsolete["ID"]);
                    let tasks = &mut self.swarm.tasks;
                    tasks.retain(|task| task["ServiceID"] != obsolete["ID"]);
                }
            }
            None => {}
        }
    }

    fn start_task(&mut self, service: &Service) {
        assert!(is_enabled(Spec::from_json(&service["Spec"])));
        let name = service["Spec"]["Name"].as_str().unwrap();
        self.started.push(name.rsplit('-').next().unwrap().into());
        self.swarm.tasks.push(Task(json!({
            "ID": "t", "ServiceID": service["ID"], "NodeID": "n1", "CreatedAt": stamp(self.now),
            "Status": { "State": "running", "ContainerStatus": {} },
            "left": self.task.0,
        })));
    }

    /// Lets time pass for the tasks, while no server acts.
    pub(super) fn wait(&mut self, span: u64) {
        self.now += span;
        for task in &mut self.swarm.tasks {
            let left = task["left"].as_u64().unwrap().saturating_sub(span);
            task["left"] = json!(left);
            if left == 0 {
                let state = ["failed", "complete"][usize::from(self.task.1 == 0)];
                task["Status"] =
                    json!({ "State": state, "ContainerStatus": { "ExitCode": self.task.1 } });
            }
        }
    }

    /// Runs enough rounds to start a run that is due.
    pub(super) fn settle(&mut self) {
        for _ in 0..3 {
            let mut round = self.begin_round(self.now);
            while !round.is_empty() {
                self.continue_round(&mut round);
            }
        }
    }

    /// Lets time pass with a leader that acts after every `tick`.
    pub(super) fn run_for(&mut self, span: u64, tick: u64) {
        for _ in 0..span / tick {
            self.wait(tick);
            self.settle();
        }
    }
}

/// Each leader is lost in the middle of a round, most often around a due time. Half of them were only paused, and
/// finish their round up to a minute later. The servers' clocks differ by up to 4 s.
#[test]
fn j1_a_job_runs_once_per_minute_through_30_leader_changes() {
    const TICK: u64 = 500;
    for seed in 1..=12 {
        let mut dice = fastrand::Rng::with_seed(seed);
        let mut world = World::new("2026-12-27 10:00", &[(CRON_LABEL, "* * * * *")]);
        let first = world.now;
        let mut round = Vec::new();
        let mut skew = 0;
        let mut elected = first;
        let mut paused: Vec<(u64, Vec<Work>)> = Vec::new();
        let mut changes = 0;
        let mut next_change = first + MINUTE;
        while world.now < first + 31 * MINUTE + 40 * SECOND {
            world.wait(TICK);
            if changes < 30 && world.now >= next_change {
                changes += 1;
                next_change = first + (changes + 1) * MINUTE - 2 * SECOND + dice.u64(..9 * SECOND);
                if dice.bool() {
                    paused.push((world.now + dice.u64(..MINUTE), std::mem::take(&mut round)));
                }
                round.clear();
                skew = dice.u64(..4 * SECOND);
                elected = world.now + dice.u64(..15 * SECOND);
            }
            let now = world.now;
            for (_, round) in paused.iter_mut().filter(|(until, _)| *until <= now) {
                world.continue_round(round);
            }
            if !round.is_empty() {
                world.continue_round(&mut round);
            } else if world.now >= elected {
                round = world.begin_round(world.now + skew);
            }
        }
        let expected: Vec<String> = (1..=31).map(|n| format!("2026122710{n:02}")).collect();
        assert_eq!((changes, &world.started), (30, &expected), "seed {seed}");
        let runs = &world.job().runs;
        assert!(runs.iter().all(|run| run.state == RunState::Succeeded));
        assert_eq!(runs.len(), records::KEPT_RUNS);
    }
}

#[test]
fn j1_a_paused_leader_cannot_start_a_run_that_has_ended() {
    // The leader is paused after each part of each round that starts the run.
    for parts in 0..6 {
        let mut world = World::new("2026-12-27 02:59", &[(CRON_LABEL, "0 3 * * *")]);
        world.wait(MINUTE);
        let mut round = world.begin_round(world.now);
        for _ in 0..parts {
            world.continue_round(&mut round);
            if round.is_empty() {
                round = world.begin_round(world.now);
            }
        }
        world.run_for(MINUTE, SECOND);
        while !round.is_empty() {
            world.continue_round(&mut round);
        }
        world.run_for(MINUTE, SECOND);
        assert_eq!(world.started, ["202612270300"], "{parts}");
        assert_eq!(world.swarm.runs, [], "{parts}");
    }
}
