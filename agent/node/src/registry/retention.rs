//! Removes images: at once, or by the cluster's policy. An image that a service uses stays, since another
//! node may need it at any moment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmer_cluster::store::{Store, StoreError};
use swarmer_core::model::{NewEvent, Op, REGISTRY_SERVICE, Requester, Subject};
use swarmer_plan::deploys::histories;
use swarmer_plan::registry::{
    Digest, ImageName, ImageSummary, RemovalStep, Retention, Unwanted, removed, tag_key,
    under_short_names, unwanted,
};
use swarmer_plan::spec::image_copy::is_copy_repository;
use swarmer_runtime::task::{Looper, Next, Retry, RoundResult, Shutdown, clock};

use super::deletion::RemovalPlan;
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
    /// All images of all repositories, and a Raft index up to which the list is complete.
    pub async fn list(&self) -> (Vec<ImageSummary>, u64) {
        self.index.refresh().await;
        let listed = self.index.position();
        let repositories = self.index.repositories();
        let images = repositories.iter();
        let images = images.flat_map(|(name, repository)| repository.images(name));
        (images.collect(), listed)
    }

    /// The text of the manifest that a tag or digest names, and its digest.
    pub async fn show(&self, image: &ImageName) -> Option<(Digest, String)> {
        let digest = image.digest.as_ref().map(Digest::as_str);
        let reference = digest.or(image.tag())?;
        let (digest, _) = self.find(&image.repository, reference).await?;
        let content = self.read(&digest).await.ok()?;
        Some((digest, String::from_utf8_lossy(&content).into_owned()))
    }

    /// Plans the removal of an image by its tag or digest, or of a whole repository.
    pub async fn plan_removal(
        &self,
        image: &ImageName,
        engine: Option<&LocalEngine>,
        force: bool,
    ) -> Result<RemovalPlan, RemoveError> {
        let digest = image.digest.as_ref().map(Digest::as_str);
        match digest.or(image.tag.as_deref()) {
            Some(reference) => drop(self.find(&image.repository, reference).await),
            None => drop(self.index.refresh().await),
        }
        let name = &image.repository;
        let missing = || RemoveError::Missing(name.clone());
        let listed = self.index.position();
        let repository = self.index.repository(name).ok_or_else(missing)?;
        let gone = removed(&repository, image);
        if gone == Unwanted::default() {
            return Err(missing());
        }
        if !force {
            let mut used = in_use(engine).await?;
            used.extend(under_short_names(&used, &self.index.repositories()));
            let mut used = used.iter().filter(|used| used.repository == *name);
            let used = used.find(|used| {
                let digest = used.digest.as_ref();
                used.tag().is_some_and(|tag| gone.has_tag(tag))
                    || digest.is_some_and(|digest| gone.has_manifest(digest))
            });
            if let Some(used) = used {
                let tag = used.tag().unwrap_or("its digest");
                return Err(RemoveError::InUse(format!("{name}:{tag}")));
            }
        }
        let unwanted = BTreeMap::from([(name.clone(), gone)]);
        Ok(RemovalPlan { listed, unwanted })
    }

    /// Plans the removal of the images that these rules do not keep. `began` is the Raft index of an earlier listing.
    pub async fn plan_prune(
        &self,
        rules: &[Retention],
        engine: Option<&LocalEngine>,
        began: Option<u64>,
    ) -> Result<RemovalPlan, RemoveError> {
        self.index.refresh().await;
        let listed = self.index.position().min(began.unwrap_or(u64::MAX));
        let mut plan = RemovalPlan {
            listed,
            unwanted: BTreeMap::new(),
        };
        let mut used = in_use(engine).await?;
        used.extend(self.of_deploys());
        let repositories = self.index.repositories();
        used.extend(under_short_names(&used, &repositories));
        let mut used_in: BTreeMap<String, Vec<ImageName>> = BTreeMap::new();
        for image in used {
            let repository = image.repository.clone();
            used_in.entry(repository).or_default().push(image);
        }
        let now = clock::unix_millis().as_secs();
        let state = self.index.store().state();
        for (name, repository) in repositories {
            // Copies of outside images expire by their own rule.
            let rule = rules.iter().find(|rule| rule.is_about(&name));
            let Some(rule) = rule.filter(|_| !is_copy_repository(&name)) else {
                continue;
            };
            let used = used_in.remove(&name).unwrap_or_default();
            let written = |tag: &str| {
                let (_, index) = state.internal(&tag_key(&name, tag))?;
                (index <= listed).then_some(index)
            };
            let gone = unwanted(&name, &repository, rule, &used, now, written);
            plan.unwanted.insert(name, gone);
        }
        Ok(plan)
    }

    /// The images that a plan would remove.
    pub fn planned(&self, plan: &RemovalPlan) -> Vec<ImageSummary> {
        let deletions = self.index.deletions(plan).into_iter();
        deletions.map(|(image, _)| image).collect()
    }

    /// Carries out a plan for about `time_limit`. An event with the remark `seen` records what was removed, also if a
    /// write has failed.
    pub async fn remove(
        &self,
        plan: &RemovalPlan,
        time_limit: Duration,
        by: Requester,
        seen: &str,
    ) -> (RemovalStep, Result<(), StoreError>) {
        let (step, result) = self.index.carry_out(plan, time_limit).await;
        if !step.removed.is_empty() {
            let event = removal(&step.removed, seen);
            self.peers.store().add_event(by, event).await;
        }
        (step, result)
    }

    /// The images that somebody may want to go back to.
    fn of_deploys(&self) -> Vec<ImageName> {
        let state = self.peers.store().state();
        let deploys = histories(&state).flat_map(|(_, history)| history.deploys);
        let images = deploys.flat_map(|deploy| deploy.images.into_values());
        images.filter_map(|name| ImageName::parse(&name)).collect()
    }
}

/// The images of the Swarm's services. `engine`: this server's; `None`: it has nothing to do with it.
async fn in_use(engine: Option<&LocalEngine>) -> Result<Vec<ImageName>, RemoveError> {
    let Some(engine) = engine else {
        return Ok(Vec::new());
    };
    let used = engine.service_images().await?;
    let used = used.ok_or(RemoveError::NoManager)?;
    let names = used.iter().filter_map(|name| ImageName::parse(name));
    Ok(names.collect())
}

/// The event that says which images were removed.
fn removal(gone: &[ImageSummary], seen: &str) -> NewEvent {
    let name = |image: &ImageSummary| match &image.tag {
        Some(tag) => format!("{}:{tag}", image.repository),
        None => format!("{} without a tag", image.repository),
    };
    let names: Vec<String> = gone.iter().take(NAMED).map(name).collect();
    let more = match gone.len().saturating_sub(NAMED) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let what = format!("removed from the registry: {}{more}", names.join(", "));
    NewEvent::new(Subject::Service(REGISTRY_SERVICE.to_owned()), what, seen)
}

/// The cluster's rules, the first that is about a repository counts. None, if one has a field of a later
/// version: without it, more might be removed than was asked for.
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
pub async fn enforce_policy(images: Images, engine: Option<Arc<LocalEngine>>, shutdown: Shutdown) {
    Looper::new("image retention policy", TICK, &shutdown)
        .retrying(Retry::OnTick)
        .repeat(async move || apply_policy(&images, engine.as_deref()).await)
        .await;
}

async fn apply_policy(images: &Images, engine: Option<&LocalEngine>) -> RoundResult {
    let store = images.peers.store();
    let rules = policy(store);
    if rules.is_empty() || store.contact().leader != Some(images.peers.me()) {
        return Ok(Next::OnTick);
    }
    let plan = images.plan_prune(&rules, engine, None).await?;
    let seen = "the images were deleted by the cluster's retention policy";
    let (step, result) = images
        .remove(&plan, Duration::MAX, Requester::Agent, seen)
        .await;
    if !step.removed.is_empty() {
        tracing::info!(
            images = step.removed.len(),
            "removed images according to the retention policy"
        );
    }
    result?;
    Ok(Next::OnTick)
}
