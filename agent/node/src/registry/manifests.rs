//! Manifests, and what refers to them.

use std::collections::BTreeMap;

use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use serde_json::{Value, json};
use swarmer_api::digest::digest_of;
use swarmer_plan::registry::{Algorithm, Digest, Manifest, ManifestRecord, TagRecord, is_tag};
use swarmer_runtime::task::clock;

use super::answer::{Answer, CONTENT_DIGEST, Refusal, full, head};
use super::api::Query;
use super::deployers::Limits;
use super::images::Images;
use super::uploads::created;

/// The specification's own limit.
pub(super) const MOST_BYTES: usize = 4 * 1024 * 1024;
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
const FILTERS: HeaderName = HeaderName::from_static("oci-filters-applied");

impl Images {
    pub(super) async fn manifest(
        &self,
        repository: &str,
        reference: &str,
        limits: &Limits,
        request: Request<Incoming>,
    ) -> Answer {
        match *request.method() {
            Method::GET | Method::HEAD => self.get_manifest(repository, reference).await,
            Method::PUT => {
                self.put_manifest(repository, reference, limits, request)
                    .await
            }
            Method::DELETE => self.delete_manifest(repository, reference).await,
            _ => Err(Refusal::method()),
        }
    }

    async fn get_manifest(&self, repository: &str, reference: &str) -> Answer {
        let unknown = || Refusal::no_such("MANIFEST_UNKNOWN", reference);
        let found = self.find(repository, reference).await;
        let (digest, record) = found.ok_or_else(unknown)?;
        let bytes = match self.read(&digest).await {
            Err(refusal) if refusal.is_not_found() => return Err(unknown()),
            read => read?,
        };
        let answer = Response::builder()
            .header(CONTENT_TYPE, record.media_type)
            .header(CONTENT_LENGTH, bytes.len())
            .header(CONTENT_DIGEST, digest.as_str());
        Ok(answer.body(full(bytes))?)
    }

    /// Acknowledged when enough servers have it and all that it needs, and its tag is committed.
    async fn put_manifest(
        &self,
        repository: &str,
        reference: &str,
        limits: &Limits,
        request: Request<Incoming>,
    ) -> Answer {
        let (parts, body) = request.into_parts();
        let declared = parts.headers.get(CONTENT_TYPE);
        let declared = declared.and_then(|declared| declared.to_str().ok());
        let body = Limited::new(body, MOST_BYTES).collect().await;
        let bytes = body.map_err(Refusal::manifest)?.to_bytes();
        let named = Digest::parse(reference);
        let tag = named.is_none().then_some(reference);
        if tag.is_some_and(|tag| !is_tag(tag)) {
            return Err(Refusal::manifest(format!(
                "{reference:?} is not a valid tag"
            )));
        }
        let algorithm = named.as_ref().map_or(Algorithm::Sha256, Digest::algorithm);
        let digest = digest_of(&bytes, algorithm);
        if named.is_some_and(|named| named != digest) {
            return Err(Refusal::digest(format!(
                "the manifest's digest is {digest}, which does not match the request"
            )));
        }
        let manifest = Manifest::parse(&bytes, declared.unwrap_or_default());
        let manifest = manifest.map_err(Refusal::manifest)?;
        let name = (repository, tag);
        self.admit_manifest(limits, name, &digest, &bytes).await?;
        self.copy(&manifest.needs).await?;
        let parts = self.secure_parts(repository, &manifest, limits).await?;
        let record = ManifestRecord::new(manifest, bytes.len(), clock::unix_millis().as_secs());
        self.store(&digest, bytes).await?;
        let tagged = TagRecord::new(digest.clone(), record.pushed);
        let tags = Vec::from_iter(tag.map(|tag| (tag.to_owned(), tagged)));
        self.index.put(repository, &digest, &record, tags).await?;
        for (part, record) in parts {
            self.index.renew(repository, &part, record).await?;
        }
        self.index
            .renew(repository, &digest, record.clone())
            .await?;
        let mut answer = created(repository, "manifests", &digest)?;
        if let Some(subject) = &record.subject {
            let subject = HeaderValue::try_from(subject.as_str()).map_err(Refusal::manifest)?;
            answer.headers_mut().insert(SUBJECT, subject);
        }
        Ok(answer)
    }

    /// Returns the records of the manifests that an index lists. A client does not push a part that the registry has, so
    /// a part that was removed since the client asked is recorded again.
    async fn secure_parts(
        &self,
        repository: &str,
        index: &Manifest,
        limits: &Limits,
    ) -> Result<BTreeMap<Digest, ManifestRecord>, Refusal> {
        let mut records = BTreeMap::new();
        let mut next = index.parts.clone();
        while let Some((digest, media_type)) = next.pop() {
            if records.contains_key(&digest) {
                continue;
            }
            let bytes = self.read_manifest(&digest).await?;
            let Ok(part) = Manifest::parse(&bytes, &media_type) else {
                continue;
            };
            self.copy(&part.needs).await?;
            next.extend(part.parts.iter().cloned());
            let record = ManifestRecord::new(part, bytes.len(), clock::unix_millis().as_secs());
            if self.index.manifest(repository, digest.as_str()).is_none() {
                self.admit_manifest(limits, (repository, None), &digest, &bytes)
                    .await?;
                self.index
                    .put(repository, &digest, &record, Vec::new())
                    .await?;
            }
            records.insert(digest, record);
        }
        Ok(records)
    }

    /// Reads content that a client has called a manifest, and that may be a large layer.
    async fn read_manifest(&self, digest: &Digest) -> Result<Vec<u8>, Refusal> {
        let mut body = self.blob(digest, &HeaderMap::new()).await?.into_body();
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| Refusal::unavailable(error.to_string()))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            if bytes.len() > MOST_BYTES {
                return Err(Refusal::manifest(format!("its part {digest} is too large")));
            }
        }
        Ok(bytes)
    }

    async fn delete_manifest(&self, repository: &str, reference: &str) -> Answer {
        let found = self.find(repository, reference).await;
        let (digest, _) = found.ok_or_else(|| Refusal::no_such("MANIFEST_UNKNOWN", reference))?;
        match Digest::parse(reference) {
            Some(_) => self.index.delete_manifest(repository, &digest).await?,
            None => self.index.delete_tag(repository, reference).await?,
        }
        head(StatusCode::ACCEPTED, &[])
    }

    /// Signatures, attestations and whatever else is about `subject`.
    pub(super) async fn referrers(
        &self,
        repository: &str,
        subject: &Digest,
        query: &Query,
    ) -> Answer {
        self.index.refresh().await;
        let known = self.index.repository(repository).unwrap_or_default();
        let wanted = query.get("artifactType");
        let mut found = Vec::new();
        for (digest, record) in &known.manifests {
            if record.subject.as_ref() != Some(subject) {
                continue;
            }
            let content = self.read(digest).await.unwrap_or_default();
            let content: Value = serde_json::from_slice(&content).unwrap_or_default();
            let kind = content["artifactType"].as_str();
            let kind = kind.or_else(|| content["config"]["mediaType"].as_str());
            if wanted.is_some_and(|wanted| kind != Some(wanted)) {
                continue;
            }
            let mut descriptor = json!({
                "mediaType": record.media_type, "size": record.size, "digest": digest.as_str(),
            });
            if let Some(kind) = kind {
                descriptor["artifactType"] = kind.into();
            }
            if content["annotations"].is_object() {
                descriptor["annotations"] = content["annotations"].clone();
            }
            found.push(descriptor);
        }
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": found });
        let mut answer = Response::builder().header(CONTENT_TYPE, INDEX);
        if wanted.is_some() {
            answer = answer.header(FILTERS, "artifactType");
        }
        Ok(answer.body(full(index.to_string()))?)
    }
}
