//! Applies the registry's rules for deployer tokens to requests, and records the blobs that deployers upload.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use swarmer_cluster::store::Store;
use swarmer_core::model::grant::StackName;
use swarmer_plan::access::previews::matches;
use swarmer_plan::policy::is_in_another_registry;
use swarmer_plan::registry::{
    Digest, ImageName, ProtectedService, StackContent, Target, UPLOADED_BLOBS, UploadedBlobs,
    check_push, check_request,
};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::one_off::RUN_STACK_LABEL;
use swarmer_plan::spec::views::{SpecView, spec_of};

use super::answer::{Answer, CONTENT_DIGEST, Refusal};
use super::api::Query;
use super::images::Images;
use crate::deploys::{DeployError, previews, protected_images};
use crate::docker::{Filter, LocalEngine};

/// A client with a deployer token.
pub(super) struct Deployer {
    pub(super) stack: StackName,
    /// This server's engine, if it manages the Swarm.
    pub(super) engine: Option<Arc<LocalEngine>>,
}

impl Deployer {
    /// For a token with a pattern, the deployer of the preview that a request names. An upload claims the name.
    pub(super) async fn of_preview(
        &self,
        store: &Store,
        method: &str,
        target: Target<'_>,
    ) -> Result<Option<Self>, Refusal> {
        let pattern = self.stack.as_str();
        let named = target
            .repository()
            .and_then(|name| Some(name.split_once('/')?.0));
        let Some((stack, engine)) = named
            .filter(|stack| matches(pattern, stack))
            .zip(self.engine.clone())
        else {
            return Ok(None);
        };
        let preview = stack.parse().map_err(Refusal::denied)?;
        let denied = |error: DeployError| Refusal::denied(error.to_string());
        Box::pin(previews::check(store, &engine, pattern, stack))
            .await
            .map_err(denied)?;
        if matches!(method, "POST" | "PUT") {
            Box::pin(previews::claim(store, pattern, stack))
                .await
                .map_err(denied)?;
        }
        Ok(Some(Self {
            stack: preview,
            engine: Some(engine),
        }))
    }

    /// The services that a push must not change. If they are unknown, the push is refused.
    async fn protected_services(&self, store: &Store) -> Result<Vec<ProtectedService>, Refusal> {
        let unknown = |why: String| {
            Refusal::denied(format!(
                "cannot check which services use the image: {why}. Push it again, or through another server"
            ))
        };
        let engine = self.engine.as_deref();
        let engine = engine.ok_or_else(|| unknown("this server manages no Swarm".to_owned()))?;
        let privileged = Box::pin(protected_images(store, engine, self.stack.as_str())).await;
        let privileged = privileged.map_err(|error| unknown(error.to_string()))?;
        let all = Box::pin(engine.list_services(Filter::ALL)).await;
        let all = all.map_err(|error| unknown(error.to_string()))?;
        let mut found = Vec::new();
        let state = store.state();
        let ports = state.registry_ports();
        let mut add = |name: &str, image: &str, has_host_access| {
            if is_in_another_registry(image, &ports) {
                return;
            }
            found.extend(ImageName::parse(image).map(|image| ProtectedService {
                name: name.to_owned(),
                image,
                has_host_access,
            }));
        };
        for (name, image) in &privileged {
            add(name, image, true);
        }
        for spec in all.iter().map(spec_of) {
            // The runs of a job have their stack in a label of their own.
            let stacks = [STACK_LABEL, RUN_STACK_LABEL].map(|key| SpecView(spec).label(key));
            if !stacks.contains(&self.stack.as_str()) {
                for image in SpecView(spec).images() {
                    add(SpecView(spec).name(), image, false);
                }
            }
        }
        Ok(found)
    }
}

impl Images {
    /// The checks that need no request body.
    pub(super) async fn admit(
        &self,
        deployer: &Deployer,
        method: &str,
        target: Target<'_>,
    ) -> Result<(), Refusal> {
        check_request(deployer.stack.as_str(), method, target).map_err(Refusal::denied)?;
        let repository = target.repository();
        if let Some(name) = repository.filter(|name| self.index.falls_back_to_short_name(name)) {
            return Err(Refusal::denied(format!(
                "only an operator can use repository {name}, because it shares images that Swarmer 0.1.0 stored with another repository"
            )));
        }
        if let Target::Blob { digest, .. } = target
            && let Some(digest) = Digest::parse(digest)
            && !self.stack_content(deployer).await?.has_blob(&digest)
        {
            // A client that pushes then uploads the blob.
            return Err(Refusal::no_blob(digest));
        }
        Ok(())
    }

    async fn stack_content(&self, deployer: &Deployer) -> Result<StackContent, Refusal> {
        self.index.refresh().await;
        let stack = deployer.stack.as_str();
        let record = UPLOADED_BLOBS.named(stack);
        let (uploaded, _) = record.read_or_default(&self.peers.store().state())?;
        Ok(StackContent {
            repositories: self.index.repositories_below(stack),
            uploaded,
        })
    }

    /// A deployer must send a blob that its stack does not have yet, even if the registry has it.
    pub(super) async fn upload_as(
        &self,
        deployer: &Deployer,
        (repository, id): (&str, &str),
        query: &Query,
        request: Request<Incoming>,
    ) -> Answer {
        let named = ["mount", "digest"].map(|name| Digest::parse(query.get(name)?));
        let reuses = named.iter().any(Option::is_some) && {
            let content = self.stack_content(deployer).await?;
            named
                .iter()
                .flatten()
                .all(|digest| content.has_blob(digest))
        };
        let answer = self.upload((repository, id), query, reuses, request);
        let answer = Box::pin(answer).await?;
        let created = answer.headers().get(CONTENT_DIGEST);
        let created = created.and_then(|value| Digest::parse(value.to_str().ok()?));
        if let Some(digest) = created
            && answer.status() == StatusCode::CREATED
            && !reuses
        {
            let add = |uploaded: &mut UploadedBlobs| {
                uploaded.add(&digest);
                Ok::<_, Refusal>(())
            };
            let record = UPLOADED_BLOBS.named(deployer.stack.as_str());
            Box::pin(self.peers.store().update(record, add)).await?;
        }
        Ok(answer)
    }

    /// Checks a deployer's manifest, whose digest is `digest`, before it is stored.
    pub(super) async fn admit_manifest(
        &self,
        deployer: &Deployer,
        (repository, tag): (&str, Option<&str>),
        digest: &Digest,
        bytes: &[u8],
    ) -> Result<(), Refusal> {
        let content = self.stack_content(deployer).await?;
        content.check_manifest(bytes).map_err(Refusal::denied)?;
        let present = tag.and_then(|tag| self.index.manifest(repository, tag));
        let moved = tag.filter(|_| present.is_none_or(|(present, _)| present != *digest));
        let services = deployer.protected_services(self.peers.store()).await?;
        check_push(repository, moved, &services).map_err(Refusal::denied)
    }
}
