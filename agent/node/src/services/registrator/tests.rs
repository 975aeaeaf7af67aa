use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::BoxFuture;
use swarmer_core::model::{CheckStatus, NodeId, NodeRow};
use swarmer_plan::services::registrator::engine_check_id;
use swarmer_plan::spec::container::{Binding, Health, HealthStatus, Port};
use swarmer_plan::spec::swarm::SwarmPort;
use swarmer_plan::swarm::JoinOffer;
use swarmer_runtime::task;
use tokio::sync::mpsc;

use super::*;
use crate::docker::Ended;

const SOON: Duration = Duration::from_secs(10);

#[derive(Default)]
struct FakeState {
    containers: BTreeMap<String, Container>,
    down: bool,
    /// Connections are accepted, but nobody answers.
    silent: bool,
    keeps_containers: bool,
    listeners: Vec<mpsc::UnboundedSender<Result<Event, EngineError>>>,
}

#[derive(Default)]
struct FakeEngine {
    state: Mutex<FakeState>,
    listed: AtomicU64,
}

type Asked<'a, T> = BoxFuture<'a, Result<T, EngineError>>;

impl FakeEngine {
    fn start(&self, container: Container) {
        let id = container.id.clone();
        self.state
            .lock()
            .unwrap()
            .containers
            .insert(id.clone(), container);
        self.announce(&id);
    }

    fn stop(&self, id: &str) {
        self.state.lock().unwrap().containers.remove(id);
        self.announce(id);
    }

    fn signal(&self, id: &str, signal: u8) {
        let container = id.to_owned();
        self.send(Event::Signal { container, signal });
    }

    fn announce(&self, id: &str) {
        self.send(Event::Container(id.to_owned()));
    }

    fn send(&self, event: Event) {
        let mut state = self.state.lock().unwrap();
        let hears = |listener: &mpsc::UnboundedSender<_>| listener.send(Ok(event.clone())).is_ok();
        state.listeners.retain(hears);
    }

    /// Stops with its containers, without an event.
    fn die(&self) {
        self.become_state(FakeState {
            down: true,
            ..FakeState::default()
        });
    }

    fn become_state(&self, state: FakeState) {
        *self.state.lock().unwrap() = state;
    }

    fn restart_with(&self, container: Container) {
        let mut state = self.state.lock().unwrap();
        state.containers.insert(container.id.clone(), container);
        state.down = false;
    }

    async fn ask<T>(&self, answer: impl FnOnce(&mut FakeState) -> T) -> Result<T, EngineError> {
        if self.state.lock().unwrap().silent {
            std::future::pending::<()>().await;
        }
        let mut state = self.state.lock().unwrap();
        if state.down {
            return Err(EngineError::Refused("/docker.sock".into()));
        }
        Ok(answer(&mut state))
    }
}

impl Containers for FakeEngine {
    fn events(&self) -> Asked<'_, Events> {
        Box::pin(async {
            self.ask(|state| {
                let (tell, mut hear) = mpsc::unbounded_channel();
                state.listeners.push(tell);
                futures_util::stream::poll_fn(move |context| hear.poll_recv(context)).boxed()
            })
            .await
        })
    }

    fn keeps_containers(&self) -> Asked<'_, bool> {
        Box::pin(async { self.ask(|state| state.keeps_containers).await })
    }

    fn running(&self) -> Asked<'_, Vec<String>> {
        Box::pin(async {
            self.listed.fetch_add(1, Ordering::SeqCst);
            self.ask(|state| state.containers.keys().cloned().collect())
                .await
        })
    }

    fn inspect<'a>(&'a self, id: &'a str) -> Asked<'a, Option<Container>> {
        Box::pin(async move { self.ask(|state| state.containers.get(id).cloned()).await })
    }

    fn services(&self) -> Asked<'_, Option<Vec<SwarmService>>> {
        Box::pin(async { self.ask(|_| None).await })
    }

    fn run<'a>(&'a self, _: &'a str, _: &'a [String], _: usize, _: Duration) -> Asked<'a, Ended> {
        Box::pin(async { Err(EngineError::Refused("/docker.sock".into())) })
    }
}

/// A server that knows one Swarm service.
struct OneService;

impl JoinInfo for OneService {
    fn offer(&self) -> BoxFuture<'_, Result<Option<JoinOffer>, BoxError>> {
        Box::pin(async { Ok(None) })
    }

    fn services(&self) -> BoxFuture<'_, Result<Vec<SwarmService>, BoxError>> {
        let target = Port::parse("80").unwrap();
        let service = SwarmService {
            id: "S1".into(),
            name: "mesh".into(),
            labels: BTreeMap::new(),
            ports: vec![SwarmPort {
                target,
                published: 30000,
            }],
            stop_timeout: None,
        };
        Box::pin(async { Ok(vec![service]) })
    }
}

fn local() -> Arc<LocalServices> {
    let node = NodeRow {
        id: NodeId::from_u128(1),
        name: "n1".into(),
        address: "10.0.0.1".into(),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::new(),
        owner: Some(NodeId::from_u128(1)),
        create_index: 0,
        modify_index: 0,
    };
    LocalServices::open(node, None).unwrap()
}

fn container(name: &str, port: u16) -> Container {
    let mapped = Binding {
        address: None,
        port,
    };
    Container {
        id: format!("{name}-{port}"),
        name: name.to_owned(),
        image: name.to_owned(),
        mapped: BTreeMap::from([(Port::parse("80").unwrap(), vec![mapped])]),
        ..Container::default()
    }
}

fn looper(engine: &Arc<FakeEngine>, local: &Arc<LocalServices>) -> RegistratorLoop {
    RegistratorLoop::new(
        Registrator::default(),
        "10.0.0.1".parse().unwrap(),
        Arc::clone(local),
        Arc::clone(engine) as Arc<dyn Containers>,
        Arc::new(OneService),
    )
}

fn start(engine: &Arc<FakeEngine>, local: &Arc<LocalServices>) -> task::AbortOnDrop {
    let looper = looper(engine, local);
    task::spawn("registrator", looper.run(&Shutdown::new())).abort_on_drop()
}

/// Waits until the services are these, as `name:port`.
async fn wait_for_services(local: &LocalServices, wanted: &[&str]) {
    let mut changes = local.changes();
    let settled = async {
        loop {
            let found: Vec<String> = local.read(|rows| {
                let rows = rows.services.values();
                rows.map(|row| format!("{}:{}", row.name, row.port))
                    .collect()
            });
            if found == wanted {
                return;
            }
            changes.changed().await.unwrap();
        }
    };
    tokio::time::timeout(SOON, settled).await.unwrap();
}

#[tokio::test]
async fn containers_are_registered_when_they_start_and_deregistered_when_they_stop() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.start(container("early", 1));
    let _running = start(&engine, &local);
    wait_for_services(&local, &["early:1"]).await;
    engine.start(container("late", 2));
    wait_for_services(&local, &["early:1", "late:2"]).await;
    engine.stop("early-1");
    wait_for_services(&local, &["late:2"]).await;
    assert_eq!(
        engine.listed.load(Ordering::SeqCst),
        1,
        "events were enough"
    );
}

#[tokio::test]
async fn a_container_is_deregistered_when_it_is_told_to_stop_and_returns_if_it_does_not() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.start(container("other", 1));
    engine.start(Container {
        stop_timeout: Some(0),
        ..container("web", 2)
    });
    let _running = start(&engine, &local);
    wait_for_services(&local, &["other:1", "web:2"]).await;
    engine.signal("other-1", 1);
    engine.signal("web-2", 15);
    wait_for_services(&local, &["other:1"]).await;
    wait_for_services(&local, &["other:1", "web:2"]).await;
}

#[tokio::test]
async fn a_containers_health_becomes_the_services_check() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    let with = |status| Container {
        health: Some(Health {
            status,
            output: String::new(),
        }),
        ..container("web", 1)
    };
    engine.start(with(HealthStatus::Starting));
    let _running = start(&engine, &local);
    wait_for_services(&local, &["web:1"]).await;
    let status = || local.read(|rows| rows.check("service:n1:web:80").unwrap().row.status);
    assert_eq!(status(), CheckStatus::Critical);
    let mut changes = local.changes();
    changes.mark_unchanged();
    engine.start(with(HealthStatus::Healthy));
    let changed = tokio::time::timeout(SOON, changes.changed());
    changed.await.unwrap().unwrap();
    assert_eq!(status(), CheckStatus::Passing);
}

#[tokio::test]
async fn all_containers_are_inspected_after_an_engine_restarts() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.start(container("web", 1));
    let _running = start(&engine, &local);
    wait_for_services(&local, &["web:1"]).await;
    engine.die();
    engine.restart_with(container("web", 2));
    wait_for_services(&local, &["web:2"]).await;
}

/// Whether each service is out of DNS because the engine is stopped.
fn suspended(local: &LocalServices) -> Vec<bool> {
    local.read(|rows| {
        let services = rows.services.keys();
        services
            .map(|id| rows.check(&engine_check_id(id)).is_some())
            .collect()
    })
}

#[tokio::test]
async fn services_of_a_stopped_engine_leave_dns_and_are_deregistered_later() {
    let stopped = || FakeState {
        down: true,
        ..FakeState::default()
    };
    // With `docker.socket`.
    let silent = || FakeState {
        silent: true,
        ..FakeState::default()
    };
    for state in [stopped(), silent()] {
        let engine = Arc::new(FakeEngine::default());
        let local = local();
        engine.start(container("web", 1));
        let mut looper = looper(&engine, &local);
        looper.round().await.unwrap();
        assert_eq!(suspended(&local), [false]);
        engine.become_state(state);
        looper.round().await.unwrap_err();
        assert_eq!(suspended(&local), [true], "it may come back at once");
        engine.become_state(stopped());
        looper.engine_down_limit = Duration::ZERO;
        looper.round().await.unwrap_err();
        assert_eq!(suspended(&local), [false; 0]);
        engine.restart_with(container("web", 1));
        looper.round().await.unwrap();
        assert_eq!(suspended(&local), [false]);
    }
}

#[tokio::test]
async fn containers_that_are_back_with_their_engine_are_in_dns_again() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.start(container("gone", 1));
    engine.start(container("web", 2));
    let _running = start(&engine, &local);
    wait_for_services(&local, &["gone:1", "web:2"]).await;
    engine.die();
    let mut changes = local.changes();
    let out = changes.wait_for(|_| suspended(&local) == [true, true]);
    tokio::time::timeout(SOON, out).await.unwrap().unwrap();
    engine.restart_with(container("web", 2));
    wait_for_services(&local, &["web:2"]).await;
    assert_eq!(suspended(&local), [false]);
}

#[tokio::test]
async fn an_engine_that_will_stop_keeps_its_services_registered() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.start(container("web", 1));
    let mut looper = looper(&engine, &local);
    looper.round().await.unwrap();
    local.engine_stopping().await.unwrap();
    assert_eq!(suspended(&local), [true]);
    engine.signal("web-1", 15);
    looper.round().await.unwrap();
    engine.send(Event::Exited("web-1".into()));
    looper.round().await.unwrap();
    engine.die();
    looper.round().await.unwrap_err();
    assert_eq!(suspended(&local), [true]);
    engine.restart_with(container("web", 1));
    looper.round().await.unwrap();
    assert_eq!(suspended(&local), [false]);
}

#[tokio::test]
async fn with_live_restore_containers_stay_in_dns_without_their_engine() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.state.lock().unwrap().keeps_containers = true;
    engine.start(container("web", 1));
    let mut looper = looper(&engine, &local);
    looper.round().await.unwrap();
    local.engine_stopping().await.unwrap();
    engine.die();
    looper.round().await.unwrap_err();
    assert_eq!(suspended(&local), [false]);
}

#[tokio::test]
async fn l2_an_agents_own_restart_leaves_its_containers_in_dns() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    engine.start(container("web", 1));
    looper(&engine, &local).round().await.unwrap();
    let mut next = looper(&engine, &local);
    next.round().await.unwrap();
    assert_eq!(suspended(&local), [false]);
    engine.die();
    looper(&engine, &local).round().await.unwrap_err();
    assert_eq!(suspended(&local), [true], "there is no engine");
}

#[tokio::test]
async fn a_swarm_tasks_service_is_fetched_from_a_server() {
    let engine = Arc::new(FakeEngine::default());
    let local = local();
    let _running = start(&engine, &local);
    engine.start(container("plain", 1));
    wait_for_services(&local, &["plain:1"]).await;
    let labels = [("id", "S1"), ("name", "mesh")];
    let labels =
        labels.map(|(key, value)| (format!("com.docker.swarm.service.{key}"), value.to_owned()));
    engine.start(Container {
        id: "task".into(),
        name: "mesh.1.x".into(),
        labels: labels.into(),
        ..Container::default()
    });
    wait_for_services(&local, &["mesh:30000", "plain:1"]).await;
}
