//! Lists containers, and the Swarm's services, tasks and nodes, as Docker's JSON. bollard would refuse a whole list
//! because of one object with a value that it does not know. Only a manager can list the Swarm's objects.
//!
//! An unparsable response is an error, because an empty list would make volumes and images look unused.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::{Node, Service, Task};
use swarmer_runtime::http_client::{Request, escape};

use super::error::EngineError;
use super::local::LocalEngine;
use super::specs::parse;

pub(super) const RUNNING_CONTAINERS: &str = "/containers/json";
pub(super) const ALL_CONTAINERS: &str = "/containers/json?all=true";

/// Selects the objects that have one of the values of each key. A key without values selects nothing.
pub struct Filter(BTreeMap<&'static str, Vec<String>>);

impl Filter {
    pub const ALL: Self = Self(BTreeMap::new());

    /// `label` is `KEY` or `KEY=VALUE`.
    pub fn label(label: &str) -> Self {
        Self::ALL.and("label", &[label])
    }

    pub fn stack(name: &str) -> Self {
        Self::label(&format!("{STACK_LABEL}={name}"))
    }

    /// The tasks of the services with these names or IDs. Docker refuses if one of the services does not exist.
    pub fn services(names: &[&str]) -> Self {
        Self::ALL.and("service", names)
    }

    pub fn ids(ids: &[&str]) -> Self {
        Self::ALL.and("id", ids)
    }

    /// The tasks on these nodes.
    pub fn nodes(ids: &[&str]) -> Self {
        Self::ALL.and("node", ids)
    }

    /// Keeps only the tasks with one of these desired states.
    pub fn desired(self, states: &[&str]) -> Self {
        self.and("desired-state", states)
    }

    pub(super) fn and(mut self, key: &'static str, values: &[&str]) -> Self {
        let values = values.iter().map(|value| (*value).to_owned());
        self.0.insert(key, values.collect());
        self
    }

    pub(super) fn path(&self, list: &str) -> String {
        if self.0.is_empty() {
            list.to_owned()
        } else {
            let separator = if list.contains('?') { '&' } else { '?' };
            let filters = escape(&json!(self.0).to_string());
            format!("{list}{separator}filters={filters}")
        }
    }
}

impl LocalEngine {
    pub async fn running_containers(&self, filter: Filter) -> Result<Vec<Value>, EngineError> {
        let path = filter.path(RUNNING_CONTAINERS);
        self.get_all("container ls", &path).await
    }

    /// The containers with this label that have exited, newest first.
    pub(crate) async fn exited_containers(&self, label: &str) -> Result<Vec<Value>, EngineError> {
        let filter = Filter::label(label).and("status", &["exited"]);
        self.get_all("container ls", &filter.path(ALL_CONTAINERS))
            .await
    }

    pub async fn list_services(&self, filter: Filter) -> Result<Vec<Service>, EngineError> {
        self.get_all("service ls", &filter.path("/services")).await
    }

    /// Includes the tasks that have ended.
    pub async fn list_tasks(&self, filter: Filter) -> Result<Vec<Task>, EngineError> {
        // Docker would ignore a key without values.
        if filter.0.values().any(Vec::is_empty) {
            return Ok(Vec::new());
        }
        self.get_all("service ps", &filter.path("/tasks")).await
    }

    /// The tasks of services from an earlier list, without those of the services that have been removed since.
    pub(crate) async fn tasks_of_listed(&self, ids: &[&str]) -> Result<Vec<Task>, EngineError> {
        match self.list_tasks(Filter::services(ids)).await {
            Err(error) if error.is_not_found() => {}
            listed => return listed,
        }
        let mut tasks = Vec::new();
        for id in ids {
            match self.list_tasks(Filter::services(&[id])).await {
                Err(error) if error.is_not_found() => {}
                listed => tasks.extend(listed?),
            }
        }
        Ok(tasks)
    }

    pub async fn list_nodes(&self, filter: Filter) -> Result<Vec<Node>, EngineError> {
        self.get_all("node ls", &filter.path("/nodes")).await
    }

    pub(crate) async fn get_all<T: DeserializeOwned>(
        &self,
        act: &'static str,
        path: &str,
    ) -> Result<Vec<T>, EngineError> {
        parse_list(act, &self.send(act, Request::get(path)).await?)
    }
}

/// Docker sends some empty lists as `null`.
pub(super) fn parse_list<T: DeserializeOwned>(
    act: &'static str,
    body: &[u8],
) -> Result<Vec<T>, EngineError> {
    parse(act, body).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;

    use super::*;
    use crate::docker::test_engine;

    fn answering(body: &'static str) -> (LocalEngine, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        test_engine::serve_text(&socket, move |_| (StatusCode::OK, body.to_owned()));
        (LocalEngine::new(&socket), directory)
    }

    #[tokio::test]
    async fn an_unparsable_list_is_an_error() {
        for body in ["[]", "null", "[{", "{}", ""] {
            let (engine, _directory) = answering(body);
            let accepted = [
                engine.users_of("data").await.is_ok(),
                engine.services_with_volumes(|_| true).await.is_ok(),
                engine.observe_stack("shop").await.is_ok(),
                engine.read_task_volumes().await.is_ok(),
                engine.container_images().await.is_ok(),
            ];
            assert_eq!(accepted, [matches!(body, "[]" | "null"); 5], "{body}");
        }
    }

    #[tokio::test]
    async fn a_removed_service_does_not_hide_the_tasks_of_the_others() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        test_engine::serve(&socket, |request| match request.uri().to_string() {
            uri if uri.contains("removed") => (
                StatusCode::NOT_FOUND,
                json!({ "message": "service removed not found" }),
            ),
            uri if uri.contains("garbled") => (StatusCode::OK, json!({})),
            _ => (StatusCode::OK, json!([{ "ServiceID": "db" }])),
        });
        let engine = LocalEngine::new(&socket);
        let tasks = engine.tasks_of_listed(&["removed", "db"]).await.unwrap();
        assert_eq!(tasks, [Task(json!({ "ServiceID": "db" }))]);
        assert!(
            engine
                .tasks_of_listed(&["removed", "garbled"])
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn a_removed_service_does_not_hide_the_volumes_of_the_others() {
        let service = |name: &str| {
            let container =
                json!({ "Mounts": [{ "Type": "volume", "Source": name, "Target": "/data" }] });
            json!({ "ID": name, "Spec": { "Name": name, "TaskTemplate": { "ContainerSpec": container } } })
        };
        let task = json!({ "ID": "t", "ServiceID": "db", "NodeID": "n1", "DesiredState": "running", "Status": { "State": "running" } });
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("docker.sock");
        test_engine::serve(&socket, move |request| match request.uri().to_string() {
            uri if uri.contains("removed") => (
                StatusCode::NOT_FOUND,
                json!({ "message": "service removed not found" }),
            ),
            uri if uri.contains("/tasks") => (StatusCode::OK, json!([task])),
            _ => (StatusCode::OK, json!([service("db"), service("removed")])),
        });
        let engine = LocalEngine::new(&socket);
        let services = engine.services_with_volumes(|_| true).await.unwrap();
        assert_eq!(Vec::from_iter(&services[0].tasks.nodes), ["n1"]);
    }

    #[tokio::test]
    async fn only_a_write_may_have_an_empty_response() {
        let (engine, _directory) = answering("");
        engine.set_paused("c", true).await.unwrap();
        assert!(engine.inspect_service("web").await.is_err());
    }
}
