//! Retries updates that Swarm refuses as "out of sequence". An update names the version of the service or node
//! that was read, and Swarm raises that version itself, for example when a rolling update begins or ends.

use std::time::Duration;

use super::error::EngineError;

const TRIES: usize = 10;
const PAUSE: Duration = Duration::from_millis(40);

pub trait Outdated {
    /// Nothing was changed, since there is a newer version than the one that was read.
    fn is_outdated(&self) -> bool;
}

impl Outdated for EngineError {
    fn is_outdated(&self) -> bool {
        self.mentions("out of sequence")
    }
}

/// Repeats `change`, which reads and then writes, while what it has read is outdated.
pub async fn retry_if_outdated<T, E: Outdated, F: Future<Output = Result<T, E>>>(
    change: impl Fn() -> F,
) -> Result<T, E> {
    for _ in 1..TRIES {
        match change().await {
            Err(error) if error.is_outdated() => {}
            done => return done,
        }
        tokio::time::sleep(PAUSE).await;
    }
    change().await
}

#[cfg(test)]
mod tests {

    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};

    use axum::extract::Request;
    use axum::http::StatusCode;
    use futures_util::FutureExt as _;
    use serde_json::{Value, json};
    use swarmer_plan::planner::options::StackOptions;
    use swarmer_plan::spec::Spec;
    use swarmer_plan::spec::stack::Stack;
    use swarmer_plan::swarm::Availability;
    use tempfile::TempDir;

    use super::*;
    use crate::docker::{LocalEngine, MayContinue, WriteState, test_engine};

    /// One version counts for all objects.
    struct Swarm {
        version: usize,
        /// How many of the next updates are refused as out of sequence.
        late: usize,
        written: usize,
    }

    fn spec(image: &str) -> Value {
        json!({
            "Name": "web",
            "Labels": { "com.docker.stack.namespace": "shop" },
            "TaskTemplate": { "ContainerSpec": { "Image": image } },
        })
    }

    impl Swarm {
        fn answer(&mut self, request: &Request) -> (StatusCode, Value) {
            let one =
                json!({ "ID": "w", "Version": { "Index": self.version }, "Spec": spec("a:1") });
            let asked = request.uri().query().unwrap_or_default();
            self.written += usize::from(request.method() == "DELETE");
            let found = match request.uri().path().rsplit('/').next() {
                Some("update") => return self.update(asked),
                Some("services") => json!([one]),
                Some("w" | "web") => one,
                _ => json!([]),
            };
            (StatusCode::OK, found)
        }

        fn update(&mut self, asked: &str) -> (StatusCode, Value) {
            if asked == format!("version={}", self.version) {
                self.version += 1;
                let Some(late) = self.late.checked_sub(1) else {
                    self.written += 1;
                    return (StatusCode::OK, json!({}));
                };
                self.late = late;
            }
            let why =
                json!({ "message": "rpc error: code = Unknown desc = update out of sequence" });
            (StatusCode::INTERNAL_SERVER_ERROR, why)
        }
    }

    fn engine(late: usize) -> (LocalEngine, Arc<Mutex<Swarm>>, TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        let swarm = Arc::new(Mutex::new(Swarm {
            version: 100,
            late,
            written: 0,
        }));
        let served = Arc::clone(&swarm);
        test_engine::serve(&socket, move |request| {
            served.lock().unwrap().answer(request)
        });
        (LocalEngine::new(&socket), swarm, directory)
    }

    async fn deploy(
        engine: &LocalEngine,
        may_continue: Option<MayContinue>,
    ) -> Result<(), EngineError> {
        let stack = Stack {
            name: "shop".into(),
            services: [("web".into(), Spec(spec("a:2")))].into(),
            ..Stack::default()
        };
        let state = WriteState {
            may_continue,
            ..WriteState::default()
        };
        let all = stack.services.keys().cloned().collect();
        engine
            .apply_services(&stack, &StackOptions::default(), &state, &all, true)
            .await
    }

    #[tokio::test]
    async fn changes_are_written_once_although_swarm_writes_in_between() {
        let (engine, swarm, _directory) = engine(0);
        let changes = [
            deploy(&engine, None).boxed(),
            engine.restart_service("web").boxed(),
            engine.set_availability("w", Availability::Drain).boxed(),
        ];
        for (before, change) in changes.into_iter().enumerate() {
            swarm.lock().unwrap().late = 2;
            change.await.unwrap();
            assert_eq!(swarm.lock().unwrap().written, before + 1);
        }
    }

    #[tokio::test]
    async fn a_deploy_that_is_always_late_ends() {
        let (engine, swarm, _directory) = engine(usize::MAX);
        assert!(deploy(&engine, None).await.unwrap_err().is_outdated());
        assert_eq!(swarm.lock().unwrap().written, 0);
    }

    #[tokio::test]
    async fn d1_a_deploy_does_not_write_over_a_newer_one() {
        let (engine, swarm, _directory) = engine(0);
        let seen = Arc::clone(&swarm);
        // The newer one begins and writes right after this one was told that it may write the service.
        let asked = AtomicUsize::new(0);
        let may_continue: MayContinue = Arc::new(move || {
            let before = asked.fetch_add(1, Ordering::Relaxed);
            if before == 1 {
                seen.lock().unwrap().version = 200;
            }
            std::future::ready(before <= 1).boxed()
        });
        let stopped = deploy(&engine, Some(may_continue)).await.unwrap_err();
        assert!(matches!(stopped, EngineError::Stopped), "{stopped}");
        assert_eq!(swarm.lock().unwrap().written, 0);
    }

    #[tokio::test]
    async fn d1_a_superseded_deploy_prunes_nothing() {
        let stack = Stack {
            name: "shop".into(),
            ..Stack::default()
        };
        // The first check precedes the networks and configs, and the second one the removal.
        for (allowed, is_last, removed) in [(1, true, 0), (9, false, 0), (9, true, 1)] {
            let (engine, swarm, _directory) = engine(0);
            let asked = AtomicUsize::new(0);
            let options = StackOptions {
                prune: true,
                ..StackOptions::default()
            };
            let state = WriteState {
                may_continue: Some(Arc::new(move || {
                    std::future::ready(asked.fetch_add(1, Ordering::Relaxed) < allowed).boxed()
                })),
                ..WriteState::default()
            };
            let none = std::collections::BTreeSet::new();
            let applied = engine.apply_services(&stack, &options, &state, &none, is_last);
            assert_eq!(applied.await.is_ok(), allowed > 1);
            assert_eq!(swarm.lock().unwrap().written, removed);
        }
    }
}
