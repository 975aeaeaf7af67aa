//! What a deployer may do in the registry: push and pull the images below its stack's name.
//!
//! All repositories share their blobs, and so do volume backups. A digest is not a secret, so a deployer may use
//! only the blobs that it has uploaded, and those of its stack's images.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use swarmer_core::state::Record;

use super::digest::Digest;
use super::is_build_tag;
use super::names::{ImageName, belongs_to_stack};
use super::records::Repository;
use super::target::Target;
use crate::spec::image_copy::is_copy_repository;

/// By stack.
pub const UPLOADED_BLOBS: Record<UploadedBlobs> = Record::new("access/uploads/");
/// An upload is needed only until its manifest arrives, and an image has at most 128 layers.
const REMEMBERED_UPLOADS: usize = 256;

/// The blobs that a stack's deployers have uploaded last, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadedBlobs {
    digests: Vec<Digest>,
}

impl UploadedBlobs {
    pub fn add(&mut self, digest: &Digest) {
        self.digests.retain(|known| known != digest);
        self.digests.push(digest.clone());
        let surplus = self.digests.len().saturating_sub(REMEMBERED_UPLOADS);
        self.digests.drain(..surplus);
    }
}

/// The content that a stack's deployers may read, and refer to in a manifest.
#[derive(Default)]
pub struct StackContent {
    pub repositories: BTreeMap<String, Repository>,
    pub uploaded: UploadedBlobs,
}

impl StackContent {
    pub fn has_blob(&self, digest: &Digest) -> bool {
        let mut manifests = self
            .repositories
            .values()
            .flat_map(|repository| &repository.manifests);
        self.uploaded.digests.contains(digest)
            || manifests.any(|(own, record)| own == digest || record.needs.contains(digest))
    }

    fn has_manifest(&self, digest: &Digest) -> bool {
        let mut repositories = self.repositories.values();
        repositories.any(|repository| repository.manifests.contains_key(digest))
    }

    /// Checks that a manifest refers to nothing but the stack's content.
    pub fn check_manifest(&self, bytes: &[u8]) -> Result<(), String> {
        let manifest: StrictManifest = serde_json::from_slice(bytes)
            .map_err(|error| format!("a deployer may push only standard manifests: {error}"))?;
        let mut blobs = manifest.layers.iter().flatten().chain(&manifest.config);
        // An engine would also accept an uploaded blob as a part of an index, whose own references nobody has checked.
        let mut parts = manifest.manifests.iter().flatten();
        let missing = blobs.find(|blob| !self.has_blob(&blob.digest));
        match missing.or_else(|| parts.find(|part| !self.has_manifest(&part.digest))) {
            Some(missing) => Err(format!(
                "the manifest refers to {}, which was not pushed to this stack's repositories: push the image again",
                missing.digest
            )),
            None => Ok(()),
        }
    }
}

/// Docker ignores the case of field names, so an unknown field such as `Layers` could hide a reference.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StrictManifest {
    config: Option<StrictDescriptor>,
    layers: Option<Vec<StrictDescriptor>>,
    manifests: Option<Vec<StrictDescriptor>>,
    #[serde(rename = "schemaVersion")]
    _version: Option<IgnoredAny>,
    #[serde(rename = "mediaType")]
    _media_type: Option<IgnoredAny>,
    #[serde(rename = "artifactType")]
    _artifact_type: Option<IgnoredAny>,
    #[serde(rename = "subject")]
    _subject: Option<IgnoredAny>,
    #[serde(rename = "annotations")]
    _annotations: Option<IgnoredAny>,
}

/// It lacks `urls`, from which a node would download the layer.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StrictDescriptor {
    digest: Digest,
    #[serde(rename = "mediaType")]
    _media_type: Option<IgnoredAny>,
    #[serde(rename = "artifactType")]
    _artifact_type: Option<IgnoredAny>,
    #[serde(rename = "size")]
    _size: Option<IgnoredAny>,
    #[serde(rename = "platform")]
    _platform: Option<IgnoredAny>,
    #[serde(rename = "data")]
    _data: Option<IgnoredAny>,
    #[serde(rename = "annotations")]
    _annotations: Option<IgnoredAny>,
}

/// Checks the repository and the method of a deployer's request.
pub fn check_request(stack: &str, method: &str, target: Target<'_>) -> Result<(), String> {
    match target.repository() {
        Some(repository) if !belongs_to_stack(repository, stack) => Err(format!(
            "the deployer token of stack {stack} cannot use repository {repository}: name the image {stack}/NAME"
        )),
        _ if method == "DELETE" && !matches!(target, Target::Upload { .. }) => Err(
            "a deployer token cannot delete images: an operator can, with `swarmer registry rm`"
                .to_owned(),
        ),
        _ => Ok(()),
    }
}

/// Checks a worker's request. A copy stands for an image with a digest, which no worker may be able to replace.
pub fn check_worker_request(method: &str, target: Target<'_>) -> Result<(), String> {
    let is_copy = target.repository().is_some_and(is_copy_repository);
    if is_copy && !["GET", "HEAD"].contains(&method) {
        Err("a worker cannot change the cluster's copies of outside images".to_owned())
    } else {
        Ok(())
    }
}

/// A service that a deployer cannot change, and its image.
pub struct ProtectedService {
    pub name: String,
    pub image: ImageName,
    /// Otherwise the service is only outside the deployer's stack.
    pub has_host_access: bool,
}

/// Checks that a push cannot change what a protected service runs. `moved` is the tag that gets another image.
///
/// A service with host access protects its whole repository, because an operator's `swarmer up` reuses an image
/// that already has the tag of its build.
pub fn check_push(
    repository: &str,
    moved: Option<&str>,
    services: &[ProtectedService],
) -> Result<(), String> {
    let mut users = services
        .iter()
        .filter(|service| service.image.repository == repository);
    if let Some(service) = users.clone().find(|service| service.has_host_access) {
        return Err(format!(
            "only an operator can push to {repository}, because service {} uses it and has access to its host",
            service.name
        ));
    }
    match moved.filter(|tag| users.any(|service| service.image.tag() == Some(*tag))) {
        Some(tag) => Err(format!(
            "only an operator can replace {repository}:{tag}, because a service outside the stack uses it: push another tag"
        )),
        None => Ok(()),
    }
}

/// Checks that a worker, which gives `tag` another image, cannot change what runs on other nodes. `swarmer up` reuses
/// an image that already has the tag of its build, so a service with host access protects such tags too.
pub fn check_worker_push(
    repository: &str,
    tag: &str,
    services: &[ProtectedService],
) -> Result<(), String> {
    let mut users = services.iter().filter(|service| {
        service.image.repository == repository
            && (service.image.tag() == Some(tag) || service.has_host_access && is_build_tag(tag))
    });
    users.next().map_or(Ok(()), |service| {
        Err(format!(
            "a worker cannot replace {repository}:{tag}, because service {} would run it: push another tag, or push from a server or with an operator's token",
            service.name
        ))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::registry::{Algorithm, Manifest, ManifestRecord};

    fn digest(byte: u8) -> Digest {
        Digest::new(Algorithm::Sha256, &[byte; 32])
    }

    #[test]
    fn a_deployer_uses_only_repositories_below_its_stack_and_deletes_nothing() {
        for (method, path, allowed) in [
            ("GET", "/v2/", true),
            ("GET", "/v2/_catalog", true),
            ("PUT", "/v2/shop/web/manifests/1", true),
            ("GET", "/v2/shop/a/b/tags/list", true),
            ("DELETE", "/v2/shop/web/blobs/uploads/17", true),
            ("DELETE", "/v2/shop/web/manifests/1", false),
            ("DELETE", "/v2/shop/web/blobs/sha256:0f", false),
            ("PUT", "/v2/shop/manifests/1", false),
            ("PUT", "/v2/shop_eu/web/manifests/1", false),
            ("PUT", "/v2/shopping/web/manifests/1", false),
            ("PUT", "/v2/blog/shop/web/manifests/1", false),
            ("GET", "/v2/blog/web/tags/list", false),
            ("GET", "/v2/blog/web/blobs/sha256:0f", false),
            ("GET", "/v2/blog/web/referrers/sha256:0f", false),
            ("POST", "/v2/blog/web/blobs/uploads/", false),
        ] {
            let checked = check_request("shop", method, Target::parse(path).unwrap());
            assert_eq!(checked.is_ok(), allowed, "{method} {path}");
        }
    }

    #[test]
    fn i7_no_deployer_and_no_worker_can_change_a_copy() {
        let path = format!("/v2/swarmer-copies/shop/{}/db/manifests/1", "0f".repeat(32));
        let copy = Target::parse(&path).unwrap();
        for stack in ["shop", "blog", "swarmer-copies"] {
            assert!(check_request(stack, "PUT", copy).is_err());
            assert!(check_request(stack, "GET", copy).is_err());
        }
        let own = Target::parse("/v2/swarmer-copies/web/manifests/1").unwrap();
        assert!(check_request("swarmer-copies", "PUT", own).is_ok());
        let allowed = ["GET", "HEAD", "PUT", "DELETE"]
            .map(|method| check_worker_request(method, copy).is_ok());
        assert_eq!(allowed, [true, true, false, false]);
        assert!(check_worker_request("PUT", own).is_ok());
    }

    #[test]
    fn a_deployers_manifest_refers_only_to_its_stacks_content() {
        let of = |byte| json!({ "mediaType": "m", "digest": digest(byte), "size": 1 });
        let stored = json!({ "schemaVersion": 2, "layers": [of(2)] }).to_string();
        let stored = ManifestRecord::new(Manifest::parse(stored.as_bytes(), "m").unwrap(), 1, 0);
        let mut content = StackContent::default();
        let web = content.repositories.entry("shop/web".into()).or_default();
        web.manifests.insert(digest(3), stored);
        content.uploaded.add(&digest(1));
        let foreign = json!({ "mediaType": "foreign", "digest": digest(9) });
        let remote = json!({ "digest": digest(1), "urls": ["https://example.com"] });
        let ambiguous = json!({ "digest": digest(1), "Digest": digest(9) });
        for (manifest, allowed) in [
            (json!({ "config": of(1), "layers": [of(2)] }), true),
            (json!({ "manifests": [of(3)], "annotations": {} }), true),
            (json!({ "config": of(9), "layers": [of(2)] }), false),
            (json!({ "config": of(1), "layers": [of(9)] }), false),
            (json!({ "manifests": [of(9)] }), false),
            (json!({ "manifests": [of(1)] }), false),
            (json!({ "layers": [foreign] }), false),
            (json!({ "layers": [remote] }), false),
            (json!({ "layers": [ambiguous] }), false),
            (json!({ "Layers": [of(9)] }), false),
        ] {
            let checked = content.check_manifest(manifest.to_string().as_bytes());
            assert_eq!(checked.is_ok(), allowed, "{manifest}");
        }
    }

    #[test]
    fn only_the_newest_uploads_are_remembered() {
        let mut content = StackContent::default();
        for byte in (0..=255).chain([0]) {
            content.uploaded.add(&digest(byte));
        }
        let newest = Digest::new(Algorithm::Sha512, &[0; 64]);
        content.uploaded.add(&newest);
        assert!(content.has_blob(&newest) && content.has_blob(&digest(0)));
        assert!(!content.has_blob(&digest(1)));
    }

    #[test]
    fn a_push_changes_no_service_with_host_access_or_of_another_stack() {
        let service = |image: &str, has_host_access| ProtectedService {
            name: "x".to_owned(),
            image: ImageName::parse(image).unwrap(),
            has_host_access,
        };
        let services = [
            service("registry:5000/shop/agent:1", true),
            service("registry:5000/shop/web", false),
            service(&format!("registry:5000/shop/web:1@{}", digest(1)), false),
        ];
        for (repository, moved, allowed) in [
            ("shop/agent", Some("1"), false),
            ("shop/agent", Some("2"), false),
            ("shop/agent", None, false),
            ("shop/web", Some("latest"), false),
            ("shop/web", Some("1"), false),
            ("shop/web", Some("2"), true),
            ("shop/web", None, true),
            ("shop/api", Some("1"), true),
        ] {
            let checked = check_push(repository, moved, &services);
            assert_eq!(checked.is_ok(), allowed, "{repository} {moved:?}");
        }
    }

    #[test]
    fn t20_a_worker_cannot_replace_an_image_in_use() {
        const BUILD_TAG: &str = "0123456789abcdef0123";
        let service = |image: &str, has_host_access| ProtectedService {
            name: "user".to_owned(),
            image: ImageName::parse(&format!("registry:5000/{image}")).unwrap(),
            has_host_access,
        };
        let services = [service("web:1", false), service("monitor:1", true)];
        for (repository, tag, is_allowed) in [
            ("web", "1", false),
            ("web", "2", true),
            ("web", BUILD_TAG, true),
            ("monitor", "2", true),
            ("monitor", BUILD_TAG, false),
            ("other", "1", true),
        ] {
            let checked = check_worker_push(repository, tag, &services);
            assert_eq!(checked.is_ok(), is_allowed, "{repository}:{tag}");
        }
    }
}
