//! Writes a stack into the Swarm, in an order in which each step is possible, and removes one.

use std::time::Duration;

use serde_json::json;

use super::error::EngineError;
use super::local::LocalEngine;
use super::sequence::in_sequence;
use super::specs::{update_path, with_label};
use super::stack_files::{FileKind, text};
use super::stacks::{FILES, Found, StackOptions, refer};
use swarmer_core::config::{STACK_LABEL, Stack};
use swarmer_core::plan::docker::json::items;
use swarmer_core::plan::docker::stack_changes::{Act, StackPlan};
use swarmer_runtime::http_client::{Request, escape_path};
use swarmer_runtime::task::clock;

const POLL: Duration = Duration::from_millis(100);
/// A port is not free at once after the update that gives it up.
const PORT_IS_FREE: Duration = Duration::from_secs(5);
/// The network of a stack that was removed is in the way until its last container has stopped.
const NETWORK_IS_GONE: Duration = Duration::from_secs(40);

impl LocalEngine {
    /// Deploys it unless that would fail, and does not wait for its tasks.
    pub async fn deploy_stack(
        &self,
        stack: &mut Stack,
        options: &StackOptions,
    ) -> Result<StackPlan, EngineError> {
        let mut found = Box::pin(self.find(stack)).await?;
        let plan = self.plan(stack, &found, options).await?;
        if let Some(problem) = plan.problems.iter().find(|problem| problem.fails) {
            return Err(EngineError::of_deploy(problem.what.clone()));
        }
        for name in stack.networks.keys() {
            if !found.networks.contains(name) {
                self.make_network(stack, name).await?;
            }
        }
        let [configs, secrets] = &mut found.files;
        self.create_files(FileKind::Config, &stack.configs, configs)
            .await?;
        self.create_files(FileKind::Secret, &stack.secrets, secrets)
            .await?;
        for service in plan.services.iter().filter(|one| one.act == Act::Remove) {
            self.remove_service(&service.name).await?;
        }
        for name in in_order(stack, &found, &plan, options.prune) {
            in_sequence(|| Box::pin(self.write_service(stack, &found, name, options))).await?;
        }
        for kind in FILES {
            self.remove_old_files(kind, &stack.name).await?;
        }
        Ok(plan)
    }

    async fn make_network(&self, stack: &Stack, name: &str) -> Result<(), EngineError> {
        let mut spec = stack.networks.get(name).cloned().unwrap_or_default();
        spec["Name"] = json!(name);
        match self.post("network create", "/networks/create", &spec).await {
            // Another deploy has just made it, or it is about to go.
            Ok(_) | Err(EngineError::Api { status: 409, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Tries again while something that this or the last deploy gave up is still in the way.
    async fn write_service(
        &self,
        stack: &Stack,
        found: &Found,
        name: &str,
        options: &StackOptions,
    ) -> Result<(), EngineError> {
        let mut spec = stack.services.get(name).cloned().unwrap_or_default();
        refer(&mut spec, &found.files);
        let (act, path) = match found.service(name) {
            None => ("service create", "/services/create".to_owned()),
            Some(planned) => {
                let path = format!("/services/{}", escape_path(&text(&planned["ID"])));
                let present = self.get("service inspect", &path).await?;
                let times = &present["Spec"]["TaskTemplate"]["ForceUpdate"];
                spec["TaskTemplate"]["ForceUpdate"] = times.clone();
                ("service update", update_path(&present, ""))
            }
        };
        // Asked after the version was read, so that Swarm refuses this write if a newer deploy gets in first (D1).
        if let Some(may_go_on) = &options.go_on
            && !may_go_on().await
        {
            return Err(EngineError::Stopped);
        }
        let begun = clock::now();
        loop {
            let request = Request {
                login: options.login(&spec),
                ..Request::json("POST", &path, &spec)
            };
            let written = self.ask(act, request).await;
            let Err(EngineError::Api { message, .. }) = &written else {
                return written.map(drop);
            };
            let lost = stack
                .networks
                .keys()
                .find(|network| message.contains(&format!("network {network} not found")));
            let patience = match lost {
                Some(_) => NETWORK_IS_GONE,
                None if message.contains("already in use by service") => PORT_IS_FREE,
                None => return written.map(drop),
            };
            if clock::now().duration_since(begun) > patience {
                return written.map(drop);
            }
            tokio::time::sleep(POLL).await;
            if let Some(network) = lost {
                self.make_network(stack, network).await?;
            }
        }
    }

    /// Removes all that has the stack's label. Volumes stay on their nodes.
    pub async fn remove_stack(&self, name: &str) -> Result<Vec<String>, EngineError> {
        let filter = with_label(STACK_LABEL, name);
        let (mut removed, mut failed) = (Vec::new(), None);
        for (act, kind) in [
            ("service rm", "services"),
            ("config rm", "configs"),
            ("secret rm", "secrets"),
            ("network rm", "networks"),
        ] {
            let all = self.get(act, &format!("/{kind}?filters={filter}")).await?;
            for one in items(&all) {
                let id = one["ID"].as_str().or_else(|| one["Id"].as_str());
                let path = format!("/{kind}/{}", escape_path(id.unwrap_or_default()));
                match self.ask(act, Request::delete(&path)).await {
                    Ok(_) => {}
                    Err(EngineError::Api { message, .. }) if message.contains("not found") => {
                        continue;
                    }
                    Err(error) => {
                        failed.get_or_insert(error);
                        continue;
                    }
                }
                let own = one["Spec"]["Name"]
                    .as_str()
                    .or_else(|| one["Name"].as_str());
                removed.push(own.unwrap_or_default().to_owned());
            }
        }
        if let Some(error) = failed {
            return Err(error);
        }
        match removed.is_empty() {
            true => Err(EngineError::Api {
                act: "stack rm",
                status: 404,
                message: format!("there is no stack {name}"),
            }),
            false => Ok(removed),
        }
    }
}

/// First the updates that give up a port, then the others, then new services.
fn in_order<'p>(stack: &Stack, found: &Found, plan: &'p StackPlan, prune: bool) -> Vec<&'p str> {
    let freed = found.freed(stack, prune);
    let frees = |name: &str| {
        let present = found
            .service(name)
            .map(|one| super::stack_problems::ports(&one["Spec"]));
        present
            .into_iter()
            .flatten()
            .any(|port| freed.contains(&port))
    };
    let rank = |name: &str, act| match act {
        Act::Update if frees(name) => 0,
        Act::Update => 1,
        _ => 2,
    };
    let written = plan.services.iter().filter(|one| one.is_written());
    let mut names: Vec<(i32, &str)> = written
        .map(|one| (rank(&one.name, one.act), one.name.as_str()))
        .collect();
    names.sort_unstable();
    names.into_iter().map(|(_, name)| name).collect()
}
