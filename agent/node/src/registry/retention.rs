//! Removes images: at once, or by the cluster's policy. An image that a service uses stays, since another
//! node may need it at any moment.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use swarmer_cluster::store::{Store, StoreError};
use swarmer_core::model::{NewEvent, Op, REGISTRY_SERVICE, Requester, Subject};
use swarmer_plan::deploys::histories;
use swarmer_plan::registry::{
    Digest, ImageName, ImageSummary, Repository, Retention, Unwanted, removed, under_short_names,
    unwanted,
};
use swarmer_plan::spec::image_copy::is_copy_repository;
use swarmer_runtime::task::{Looper, Next, Round, Shutdown, clock};

use super::images::Images;
use crate::docker::{EngineError, LocalEngine};

/// The internal entry with the policy: a list of [`Retention`].
const POLICY: &str = "registry/retention";
const TICK: Duration = Duration::from_hours(1);
/// How many images an event names.
const NAMED: usize = 3;

#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    #[error("cannot ask the Docker Engine which images are in use by services: {0}")]
    Engine(#[from] EngineError),
    #[error(
        "this server is not a Swarm manager, so it cannot check which images are in use by services: send the request to another server"
    )]
    NoManager,
    #[error(
        "a service uses {0}: add --force to delete the image anyway, after which no other node can pull it"
    )]
    InUse(String),
    #[error("there is no image {0}")]
    Missing(String),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Images {
    /// All images of all repositories.
    pub async fn list(&self) -> Vec<ImageSummary> {
        self.index.refresh().await;
        let repositories = self.index.repositories();
        let images = repositories.iter();
        images
            .flat_map(|(name, repository)| repository.images(name))
            .collect()
    }

    /// The text of the manifest that a tag or digest names, and its digest.
    pub async fn show(&self, image: &ImageName) -> Option<(Digest, String)> {
        let digest = image.digest.as_ref().map(Digest::as_str);
        let reference = digest.or(image.tag())?;
        let (digest, _) = self.find(&image.repository, reference).await?;
        let content = self.read(&digest).await?;
        Some((digest, String::from_utf8_lossy(&content).into_owned()))
    }

    /// Removes an image by its tag or digest, or a whole repository. Returns what went.
    pub async fn remove(
        &self,
        image: &ImageName,
        engine: Option<&LocalEngine>,
        force: bool,
    ) -> Result<Vec<ImageSummary>, RemoveError> {
        let digest = image.digest.as_ref().map(Digest::as_str);
        match digest.or(image.tag.as_deref()) {
            Some(reference) => drop(self.find(&image.repository, reference).await),
            None => drop(self.index.refresh().await),
        }
        let name = &image.repository;
        let missing = || RemoveError::Missing(name.clone());
        let repository = self.index.repository(name).ok_or_else(missing)?;
        let gone = removed(&repository, image);
        if gone == Unwanted::default() {
            return Err(missing());
        }
        if !force {
            let used = self.in_use(engine).await?;
            let mut used = used.iter().filter(|used| used.repository == *name);
            let used = used.find(|used| {
                let is_gone = |tag| gone.tags.iter().any(|gone| gone == tag);
                let digest = used.digest.as_ref();
                used.tag().is_some_and(is_gone)
                    || digest.is_some_and(|digest| gone.manifests.contains(digest))
            });
            if let Some(used) = used {
                let tag = used.tag().unwrap_or("its digest");
                return Err(RemoveError::InUse(format!("{name}:{tag}")));
            }
        }
        Ok(self.delete_all(name, &repository, gone).await?)
    }

    /// Removes what these rules let go; with `only_say` it only says what that is.
    pub async fn prune(
        &self,
        rules: &[Retention],
        engine: Option<&LocalEngine>,
        only_say: bool,
    ) -> Result<Vec<ImageSummary>, RemoveError> {
        self.index.refresh().await;
        let mut used = self.in_use(engine).await?;
        used.extend(self.of_deploys());
        let now = clock::unix_millis() / 1000;
        let mut all = Vec::new();
        for (name, repository) in self.index.repositories() {
            // Copies of outside images expire by their own rule.
            let rule = rules.iter().find(|rule| rule.is_about(&name));
            let Some(rule) = rule.filter(|_| !is_copy_repository(&name)) else {
                continue;
            };
            let gone = unwanted(&name, &repository, rule, &used, now);
            all.extend(if only_say {
                summaries(&name, &repository, &gone)
            } else {
                self.delete_all(&name, &repository, gone).await?
            });
        }
        Ok(all)
    }

    /// The images of the Swarm's services. `engine`: this server's; `None`: it has nothing to do with it.
    async fn in_use(&self, engine: Option<&LocalEngine>) -> Result<Vec<ImageName>, RemoveError> {
        let Some(engine) = engine else {
            return Ok(Vec::new());
        };
        let used = engine.service_images().await?;
        let used = used.ok_or(RemoveError::NoManager)?;
        let used = used.iter().filter_map(|name| ImageName::parse(name));
        let mut used: Vec<ImageName> = used.collect();
        used.extend(under_short_names(&used, &self.index.repositories()));
        Ok(used)
    }

    /// The images that somebody may want to go back to.
    fn of_deploys(&self) -> Vec<ImageName> {
        let state = self.peers.store().state();
        let deploys = histories(&state).flat_map(|(_, history)| history.deploys);
        let images = deploys.flat_map(|deploy| deploy.images.into_values());
        let mut images: Vec<ImageName> =
            images.filter_map(|name| ImageName::parse(&name)).collect();
        images.extend(under_short_names(&images, &self.index.repositories()));
        images
    }

    pub(super) async fn delete_all(
        &self,
        name: &str,
        repository: &Repository,
        gone: Unwanted,
    ) -> Result<Vec<ImageSummary>, StoreError> {
        let summaries = summaries(name, repository, &gone);
        for tag in &gone.tags {
            self.index.delete_tag(name, tag).await?;
        }
        for digest in &gone.manifests {
            self.index.delete_manifest(name, digest).await?;
        }
        Ok(summaries)
    }
}

fn summaries(name: &str, repository: &Repository, gone: &Unwanted) -> Vec<ImageSummary> {
    let mut images = repository.images(name);
    images.retain(|image| match &image.tag {
        Some(tag) => gone.tags.contains(tag),
        None => gone.manifests.contains(&image.digest),
    });
    images
}

/// The event that says which images were removed.
#[must_use]
pub fn removal(gone: &[ImageSummary], seen: &str) -> NewEvent {
    let name = |image: &ImageSummary| match &image.tag {
        Some(tag) => format!("{}:{tag}", image.repository),
        None => format!("{} without a tag", image.repository),
    };
    let names: Vec<String> = gone.iter().take(NAMED).map(name).collect();
    let more = gone.len().saturating_sub(NAMED);
    let more = match more {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let what = format!("removed from the registry: {}{more}", names.join(", "));
    NewEvent::new(Subject::Service(REGISTRY_SERVICE.to_owned()), what, seen)
}

/// The cluster's rules, the first that is about a repository counts. None, if one has a field of a later
/// version: without it, more might be removed than was asked for.
#[must_use]
pub fn policy(store: &Store) -> Vec<Retention> {
    let state = store.state();
    let policy = state.internal(POLICY);
    let policy = policy.and_then(|(value, _)| serde_json::from_slice(value).ok());
    policy.unwrap_or_default()
}

pub async fn set_policy(store: &Store, rules: &[Retention]) -> Result<(), StoreError> {
    let value = serde_json::to_vec(rules).unwrap_or_default();
    let op = Op::put_raw(POLICY.to_owned(), Some(value.into()));
    store.write(op).await.map(drop)
}

/// Carries out the policy while this server leads the cluster.
pub struct PolicyLoop {
    images: Images,
    engine: Option<Arc<LocalEngine>>,
}

impl PolicyLoop {
    pub fn run(
        images: Images,
        engine: Option<Arc<LocalEngine>>,
        shutdown: &Shutdown,
    ) -> BoxFuture<'static, ()> {
        let this = Self { images, engine };
        Box::pin(Looper::new("images-policy", TICK, shutdown).run(this))
    }
}

impl Round for PolicyLoop {
    type Error = Infallible;

    async fn round(&mut self) -> Result<Next, Infallible> {
        let store = Arc::clone(self.images.peers.store());
        let rules = policy(&store);
        if rules.is_empty() || store.contact().leader != Some(self.images.peers.me()) {
            return Ok(Next::OnTick);
        }
        let engine = self.engine.as_deref();
        match self.images.prune(&rules, engine, false).await {
            Ok(gone) if gone.is_empty() => {}
            Ok(gone) => {
                tracing::info!(
                    images = gone.len(),
                    "removed images according to the retention policy"
                );
                let event = removal(
                    &gone,
                    "the images were deleted by the cluster's retention policy",
                );
                store.add_event(Requester::Agent, event).await;
            }
            Err(error) => tracing::warn!(%error, "cannot apply the image retention policy"),
        }
        Ok(Next::OnTick)
    }
}
