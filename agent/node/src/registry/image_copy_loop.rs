//! The leader's loop for the copies of outside images. It changes the image of a service whose task cannot pull it,
//! and removes the copies that have expired.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;
use swarmer_core::model::{NewEvent, Requester, Subject};
use swarmer_core::state::State;
use swarmer_plan::deploys::DEPLOYS;
use swarmer_plan::deploys::verdict::verdict_of;
use swarmer_plan::image_copies::{Copies, expired};
use swarmer_plan::spec::image::ImageRef;
use swarmer_plan::spec::image_copy::{COPIES, original_of, repository_of_copy};
use swarmer_plan::spec::json::{container_spec, string};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_runtime::task::{Chain, Looper, Next, Round, Shutdown, clock};

use super::images::Images;
use crate::deploys::DeployError;
use crate::docker::LocalEngine;

const TICK: Duration = Duration::from_secs(5);
const EXPIRE_EVERY: Duration = Duration::from_secs(30);

pub struct ImageCopyLoop {
    images: Images,
    engine: Arc<LocalEngine>,
    last_expiry: Instant,
    /// Whether the cluster has had copies since this agent started. A service may name a copy that was deleted.
    has_seen_copies: bool,
}

impl ImageCopyLoop {
    pub async fn run(images: Images, engine: Arc<LocalEngine>, shutdown: Shutdown) {
        let this = Self {
            images,
            engine,
            last_expiry: clock::now(),
            has_seen_copies: false,
        };
        // A round may wait for an engine that has no quorum, and can safely be cancelled at any step.
        tokio::select! {
            () = Looper::new("image copies", TICK, &shutdown).run(this) => {}
            () = shutdown.begun() => {}
        }
    }

    async fn repair(&self) -> Result<(), DeployError> {
        let (mut services, nodes) =
            tokio::try_join!(self.engine.listed_services(), self.engine.listed_nodes())?;
        let store = self.images.peers.store();
        let copies = Copies::of(&store.state());
        services.retain(|one| copies.may_repair(one, &nodes) && !is_deploying(&store.state(), one));
        let ids = Vec::from_iter(services.iter().map(|one| string(&one["ID"])));
        let tasks = self.engine.tasks_by("service", &ids).await?;
        for service in &services {
            if let Some(spec) = copies.repair(service, &tasks, &nodes) {
                self.engine.update_spec(service, &spec).await?;
                let event = repaired(&spec);
                tracing::info!("{}", event.what);
                store.add_event(Requester::Agent, event).await;
            }
        }
        Ok(())
    }

    async fn expire(&self) -> Result<(), DeployError> {
        let (index, store) = (&self.images.index, self.images.peers.store());
        let repositories = index.repositories_with_prefix(COPIES);
        if repositories.is_empty() {
            return Ok(());
        }
        let services = self.engine.listed_services().await?;
        store.linearize().await?;
        // A history that cannot be read may need any copy.
        let mut histories = BTreeMap::new();
        for (stack, record, _) in DEPLOYS.entries(&store.state()) {
            histories.insert(stack.to_owned(), DEPLOYS.decode(record)?);
        }
        let gone = expired(
            repositories.keys().map(String::as_str),
            &histories,
            &services,
        );
        for (name, repository) in repositories
            .iter()
            .filter(|(name, _)| gone.contains(&name.as_str()))
        {
            for tag in repository.tags.keys() {
                index.delete_tag(name, tag).await?;
            }
            for digest in repository.manifests.keys() {
                index.delete_manifest(name, digest).await?;
            }
            tracing::info!(
                repository = name,
                "removed the expired copy of an outside image"
            );
        }
        Ok(())
    }
}

/// A deploy chooses the images of its services itself, and judges their tasks.
fn is_deploying(state: &State, service: &Value) -> bool {
    let stack = string(&service["Spec"]["Labels"][STACK_LABEL]);
    let (history, _) = DEPLOYS
        .named(stack)
        .read_or_default(state)
        .unwrap_or_default();
    let newest = history.deploys.last().filter(|_| history.removed.is_none());
    let verdict = newest.and_then(|deploy| verdict_of(state, deploy));
    verdict.is_some_and(|verdict| verdict.outcome.is_none())
}

fn repaired(spec: &Value) -> NewEvent {
    let (name, original) = (string(&spec["Name"]), original_of(spec));
    let image = ImageRef(&original).short();
    let (what, seen) = match repository_of_copy(string(&container_spec(spec)["Image"])) {
        Some(_) => (
            format!("{name} now uses the cluster's copy of {image}"),
            "a node could not pull the image from its own registry",
        ),
        None => (
            format!("{name} now pulls {image} from the image's own registry"),
            "the cluster has no copy that one of the service's nodes can use",
        ),
    };
    NewEvent {
        subject: Subject::Service(name.to_owned()),
        what,
        seen: seen.to_owned(),
        cause: None,
    }
}

impl Round for ImageCopyLoop {
    type Error = Infallible;

    fn rest(&self) -> Duration {
        self.engine.latency().rest()
    }

    async fn wake(&mut self) {
        std::future::pending().await
    }

    async fn round(&mut self) -> Result<Next, Infallible> {
        let store = Arc::clone(self.images.peers.store());
        if store.contact().leader != Some(self.images.peers.me()) {
            return Ok(Next::OnTick);
        }
        self.has_seen_copies |= !Copies::of(&store.state()).is_empty();
        let is_due = clock::now() - self.last_expiry >= EXPIRE_EVERY;
        // An engine that is not a working manager is reported elsewhere.
        if (self.has_seen_copies || is_due)
            && let Err(error) = Box::pin(self.repair()).await
        {
            tracing::debug!(
                "cannot check whether services can pull their images: {}",
                Chain(&error)
            );
        }
        if is_due {
            self.last_expiry = clock::now();
            if let Err(error) = Box::pin(self.expire()).await {
                tracing::debug!(
                    "cannot remove the expired copies of images: {}",
                    Chain(&error)
                );
            }
        }
        Ok(Next::OnTick)
    }
}
