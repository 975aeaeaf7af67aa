//! Waits for the services of a restored cluster, and reports those that should run and do not.

use std::time::Duration;

use serde::Serialize;
use swarmer_api::swarm::ServiceOverview;
use swarmer_core::model::list;
use swarmer_plan::health::service_health::Health;
use swarmer_runtime::task::clock;

use crate::failure::Failure;
use crate::terminal::table;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long services may take to start.
const LIMIT: Duration = Duration::from_mins(10);
/// A service may fail for this long, for example while its database starts.
const FAILS_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NotRunning {
    pub name: String,
    pub reason: String,
    /// Whether it is no job, and none of its replicas is available.
    #[serde(skip)]
    is_down: bool,
    /// Whether the Swarm has no suitable node for it.
    #[serde(skip)]
    awaits_node: bool,
    #[serde(skip)]
    is_starting: bool,
}

fn not_running(services: &[ServiceOverview]) -> Vec<NotRunning> {
    let listed = services.iter().filter_map(|service| {
        let status = &service.status;
        let is_job = service.schedule.is_some() || service.mode.is_job();
        let is_starting = match service.health {
            Health::Starting if !is_job => true,
            Health::Failing if service.schedule.is_none() => false,
            _ => return None,
        };
        let awaits_node =
            !status.errors.is_empty() && status.errors.iter().all(|error| error.node.is_empty());
        let reason = service
            .reason
            .as_deref()
            .unwrap_or("it has not started yet");
        Some(NotRunning {
            name: status.name.clone(),
            reason: table::clean(reason),
            is_down: !is_job && service.available == 0,
            awaits_node,
            is_starting: is_starting && !awaits_node,
        })
    });
    listed.collect()
}

/// Calls `read` until all services run, or until the others have stopped making progress.
pub async fn wait(
    mut read: impl AsyncFnMut() -> Result<Vec<ServiceOverview>, Failure>,
) -> Result<Vec<NotRunning>, Failure> {
    let begun = clock::now();
    let mut last = Vec::new();
    let mut since = begun;
    let mut was_empty = false;
    loop {
        let found = read().await.map(|services| not_running(&services));
        let now = clock::now();
        match found {
            // A task that crashes at once is running for a moment.
            Ok(found) if found.is_empty() && was_empty => return Ok(found),
            Ok(found) => {
                let names: Vec<String> = found.iter().map(|service| service.name.clone()).collect();
                if names != last || found.iter().any(|service| service.is_starting) {
                    last = names;
                    since = now;
                }
                was_empty = found.is_empty();
                if now - since >= FAILS_FOR || now - begun >= LIMIT {
                    return Ok(found);
                }
            }
            Err(failure) if now - begun >= LIMIT => return Err(failure),
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub fn lines(services: &[NotRunning]) -> Vec<String> {
    let heading = services
        .first()
        .map(|_| "\nThese services should run, but do not:".to_owned());
    let each = services
        .iter()
        .map(|service| format!("  {}: {}", service.name, service.reason));
    heading.into_iter().chain(each).collect()
}

/// Fails if a service is down. With `expects_nodes`, one that only waits for another node is no failure.
pub fn verdict(services: &[NotRunning], expects_nodes: bool) -> Result<(), Failure> {
    let down = services
        .iter()
        .filter(|service| service.is_down && !(expects_nodes && service.awaits_node));
    let down: Vec<&str> = down.map(|service| service.name.as_str()).collect();
    match down.first() {
        None => Ok(()),
        Some(first) => Err(Failure::new(
            format!(
                "the cluster is restored, but not all services run: {}",
                list(&down)
            ),
            format!("Do not restore again. Run `swarmer why {first}` to see the cause."),
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmer_api::swarm::TaskError;

    use super::*;

    fn service(health: Health, failed_on: Option<&str>) -> ServiceOverview {
        let available = u64::from(health == Health::Healthy);
        let service = json!({
            "mode": "replicated", "health": health, "available": available, "restarts": 0,
            "urls": [], "nodes": [], "ports": [],
        });
        let mut service: ServiceOverview = serde_json::from_value(service).unwrap();
        service
            .status
            .errors
            .extend(failed_on.map(|node| TaskError {
                node: node.to_owned(),
                error: "no".to_owned(),
            }));
        service
    }

    /// The service is `first` for `seconds`, and then `last`. Returns the result and the time that it took.
    async fn watch(
        first: ServiceOverview,
        seconds: u64,
        last: ServiceOverview,
    ) -> (Vec<NotRunning>, u64) {
        let begun = clock::now();
        let elapsed = || (clock::now() - begun).as_secs();
        let read = async || {
            Ok(vec![if elapsed() < seconds {
                first.clone()
            } else {
                last.clone()
            }])
        };
        (wait(read).await.unwrap(), elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_start_is_awaited_and_a_lasting_failure_is_reported() {
        let healthy = service(Health::Healthy, None);
        let failing = service(Health::Failing, Some("n1"));
        assert_eq!(
            watch(service(Health::Starting, None), 300, healthy.clone()).await,
            (vec![], 301)
        );
        assert_eq!(watch(failing.clone(), 40, healthy.clone()).await.0, []);
        let (found, took) = watch(healthy, 1, failing).await;
        assert!(
            verdict(&found, true).is_err() && took < 70,
            "{found:?} after {took} s"
        );
    }

    #[test]
    fn a_service_that_waits_for_a_node_fails_only_if_no_more_nodes_come() {
        let found = not_running(&[
            service(Health::Starting, Some("")),
            service(Health::Stopped, None),
        ]);
        assert_eq!(lines(&found).len(), 2);
        assert!(verdict(&found, true).is_ok() && verdict(&found, false).is_err());
    }
}
