//! Watches the node's memory while `swarmer up` builds an image, and kills a build step before the node runs out.
//! [`swarmer_plan::build_memory`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use procfs::{Current, Meminfo};
use rustix::process::{Signal, kill_process};
use swarmer_core::model::size;
use swarmer_plan::build_memory::NodeMemory;
use swarmer_runtime::task::{Looper, Next, Round, RoundResult, Shutdown};

use crate::docker::LocalEngine;
use crate::stats::cgroups::{self, Group};

const IDLE: Duration = Duration::from_mins(10);
const DURING_BUILD: Duration = Duration::from_millis(100);
/// Below the engine's data directory. BuildKit has a directory here for each running step, named by the step's ID.
const EXECUTOR: &str = "buildkit/executor";

pub(crate) struct BuildMemoryGuard {
    engine: Arc<LocalEngine>,
    /// This is set during builds, once the engine has answered.
    steps: Option<Steps>,
}

impl BuildMemoryGuard {
    pub(crate) async fn run(engine: Arc<LocalEngine>, shutdown: Shutdown) {
        let guard = Self {
            engine,
            steps: None,
        };
        let looper = Looper::new("build memory", IDLE, &shutdown);
        looper.run_cancellable(guard).await;
    }
}

impl Round for BuildMemoryGuard {
    async fn wake(&mut self) {
        self.engine.additions.build_began().await;
    }

    async fn round(&mut self) -> RoundResult {
        let steps = self.steps.take();
        if !self.engine.additions.is_building() {
            return Ok(Next::OnTick);
        }
        self.steps = match steps {
            Some(steps) => Some(tokio::task::spawn_blocking(|| steps.check()).await?),
            None => self.engine.data_root().await.map(|root| Steps {
                directory: root.join(EXECUTOR),
                ..Steps::default()
            }),
        };
        Ok(Next::After(DURING_BUILD))
    }
}

/// The `RUN` instructions that the engine is executing.
#[derive(Default)]
struct Steps {
    directory: PathBuf,
    /// By the step's ID.
    groups: BTreeMap<String, Group>,
}

impl Steps {
    fn check(mut self) -> Self {
        self.find_groups();
        // A step inherits the engine's protection from the OOM killer, which would thus choose a service instead
        // when a build grows faster than this loop reacts.
        for process in self.groups.values().flat_map(Group::processes) {
            let _ = fs::write(format!("/proc/{process}/oom_score_adj"), "1000");
        }
        if let Ok(memory) = Meminfo::current()
            && let Some(available) = memory.mem_available
        {
            self.keep_reserve(NodeMemory {
                total: memory.mem_total,
                available: available + memory.swap_free,
            });
        }
        self
    }

    /// The place and the name of a step's control group depend on the engine's cgroup driver, but the name has the ID.
    fn find_groups(&mut self) {
        let entries = fs::read_dir(&self.directory).into_iter().flatten();
        let ids: BTreeSet<String> = entries
            .flatten()
            .filter(|entry| entry.path().join("config.json").exists())
            .filter_map(|entry| entry.file_name().into_string().ok())
            .collect();
        self.groups.retain(|id, _| ids.contains(id));
        if self.groups.len() < ids.len() {
            self.groups = cgroups::find(|name| ids.iter().find(|id| name.contains(*id)).cloned());
        }
    }

    fn keep_reserve(&self, memory: NodeMemory) {
        let groups = self.groups.values();
        let steps = groups.filter_map(|group| Some((group, group.memory()?)));
        let Some((group, used)) = memory.step_to_kill(steps.collect()) else {
            return;
        };
        for process in group.processes() {
            // The process may have ended meanwhile.
            let _ = kill_process(process, Signal::KILL);
        }
        tracing::warn!(
            "killed a build step that uses {} of memory, because only {} of this node's {} are still available",
            size(used),
            size(memory.available),
            size(memory.total)
        );
    }
}
