//! Decides which images of a node's Docker Engine are deleted (rule I5).
//!
//! An image is Swarmer's if `swarmer up` has built it here, if the agent has pulled it, if it is a copy of an outside
//! image, or if a deploy has named it by its digest. Swarm pulls by digest, so any other tag is the work of a user,
//! and makes the image theirs for good.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::model::UnixMillis;

use super::build_cache::Builds;
use super::image_uses::{ImageUses, key};
use crate::deploys::project::is_in_cluster_registry;
use crate::registry::CHANGED_SUFFIX;
use crate::spec::image_copy::repository_of_copy;
use crate::spec::json::{items, string};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineImage {
    pub id: String,
    /// The references with a tag, and then those with a digest.
    pub references: Vec<String>,
}

impl EngineImage {
    /// Reads the answer to `GET /images/json`.
    pub fn parse_all(answer: &Value) -> Vec<Self> {
        let images = items(answer).map(|image| {
            let all = items(&image["RepoTags"]).chain(items(&image["RepoDigests"]));
            let named = all.map(string).filter(|name| !name.starts_with("<none>"));
            Self {
                id: string(&image["Id"]).to_owned(),
                references: named.map(str::to_owned).collect(),
            }
        });
        images.collect()
    }

    fn tags(&self) -> impl Iterator<Item = &String> {
        self.references.iter().filter(|name| !name.contains('@'))
    }
}

/// What a node knows when it decides. `grace` is in milliseconds.
pub struct Observation<'a> {
    pub images: &'a [EngineImage],
    /// The IDs of the images of all containers, including stopped ones.
    pub of_containers: &'a BTreeSet<String>,
    pub uses: &'a ImageUses,
    pub builds: &'a Builds,
    pub is_low: bool,
    pub now: UnixMillis,
    /// How long an image may wait for its deploy.
    pub grace: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct OwnImage {
    /// The tags that Swarmer has given it.
    tags: BTreeSet<String>,
    /// When it was built, pulled or found. `None` once a deploy has used it.
    waits_since: Option<UnixMillis>,
    is_users: bool,
}

/// The images that Swarmer has brought to this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnImages {
    /// By ID.
    images: BTreeMap<String, OwnImage>,
    /// The references that the agent has pulled lately, and when.
    pulled: BTreeMap<String, UnixMillis>,
}

fn is_copy(reference: &str) -> bool {
    is_in_cluster_registry(reference) && repository_of_copy(reference).is_some()
}

impl OwnImages {
    pub fn record_pull(&mut self, reference: &str, now: UnixMillis) {
        self.pulled.insert(key(reference), now);
    }

    /// Takes note of the engine's present images, and returns those to delete.
    pub fn collect<'a>(&mut self, seen: &Observation<'a>) -> Vec<&'a EngineImage> {
        let mut known = std::mem::take(&mut self.images);
        let mut unwanted = Vec::new();
        for image in seen.images {
            let Some(own) = self.update(known.remove(&image.id), image, seen) else {
                continue;
            };
            unwanted.extend(is_unwanted(&own, image, seen).then_some(image));
            self.images.insert(image.id.clone(), own);
        }
        (self.pulled).retain(|_, time| seen.now - *time < Duration::from_millis(seen.grace));
        unwanted
    }

    /// Returns `None` for an image that Swarmer has not brought here.
    fn update(
        &self,
        known: Option<OwnImage>,
        image: &EngineImage,
        seen: &Observation<'_>,
    ) -> Option<OwnImage> {
        let built = |name: &String| {
            let name = name.trim_suffix(CHANGED_SUFFIX);
            let builds = seen.builds.0.iter().filter(|build| build.image == name);
            builds.map(|build| build.ended).max()
        };
        let is_own = |name: &&String| {
            is_copy(name) || built(name).is_some() || self.pulled.contains_key(&key(name))
        };
        let is_deployed = image.references.iter().any(|name| {
            name.contains('@') && seen.uses.get(name).is_some_and(|used| used.by_history)
        });
        let of_preview = |name: &String| seen.uses.get(name).is_some_and(|used| used.of_preview);
        let is_new = is_deployed
            || image
                .references
                .iter()
                .any(|name| is_own(&name) || of_preview(name));
        let mut own = known.or_else(|| {
            is_new.then(|| OwnImage {
                waits_since: Some(seen.now),
                ..OwnImage::default()
            })
        })?;
        own.tags.retain(|tag| image.references.contains(tag));
        own.tags.extend(image.tags().filter(is_own).cloned());
        own.is_users |= image.tags().any(|tag| !own.tags.contains(tag));
        let last_build = image.tags().filter_map(built).max();
        own.waits_since = (own.waits_since)
            .filter(|_| !is_deployed)
            .map(|since| since.max(last_build.unwrap_or(UnixMillis::ZERO)));
        Some(own)
    }
}

fn is_unwanted(own: &OwnImage, image: &EngineImage, seen: &Observation<'_>) -> bool {
    let is_waiting =
        (own.waits_since).is_some_and(|since| seen.now - since < Duration::from_millis(seen.grace));
    // On a low disk, a rollback has to pull its image from the cluster's registry again.
    let is_needed = image.references.iter().any(|name| {
        let is_spare = seen.is_low && is_in_cluster_registry(name);
        (seen.uses.get(name)).is_some_and(|used| used.by_service || used.by_history && !is_spare)
    });
    !(own.is_users || is_waiting || is_needed || seen.of_containers.contains(&image.id))
}

#[cfg(test)]
mod tests {
    use super::super::{Build, image_uses};
    use super::*;

    const GRACE: u64 = 100;

    /// An engine with one image. `R` in a name stands for the cluster's registry, and `HEX` for a digest.
    #[derive(Default)]
    struct Node {
        own: OwnImages,
        builds: Builds,
        containers: BTreeSet<String>,
        is_low: bool,
    }

    fn names(text: &str) -> Vec<String> {
        let full = |name: &str| name.replace("R/", "registry.service.dev.test:5000/");
        let text = text.replace("HEX", &"0f".repeat(32));
        text.split_whitespace().map(full).collect()
    }

    impl Node {
        fn deletes(&mut self, now: u64, image: &str, services: &str, history: &str) -> bool {
            let references = names(image);
            let uses = image_uses(&references, &names(services), &names(history));
            let id = "id".to_owned();
            let seen = Observation {
                images: &[EngineImage { id, references }],
                of_containers: &self.containers,
                uses: &uses,
                builds: &self.builds,
                is_low: self.is_low,
                now: UnixMillis(now),
                grace: GRACE,
            };
            !self.own.collect(&seen).is_empty()
        }

        fn builds(&mut self, image: &str, ended: u64) {
            let image = names(image).remove(0);
            let began = 0;
            self.builds.record(Build {
                image,
                began: UnixMillis(began),
                ended: UnixMillis(ended),
            });
        }
    }

    #[test]
    fn i5_a_deployed_image_goes_when_no_history_service_or_container_needs_it() {
        for image in ["R/shop/web@sha256:1", "postgres@sha256:1"] {
            let mut node = Node::default();
            let deployed = "name:tag@sha256:1";
            assert!(!node.deletes(0, image, "", deployed));
            assert!(!node.deletes(1, image, deployed, ""));
            node.containers.insert("id".to_owned());
            assert!(!node.deletes(2, image, "", ""));
            node.containers.clear();
            assert!(node.deletes(3, image, "", ""));
        }
    }

    #[test]
    fn i5_images_of_users_stay() {
        for (image, service, history) in [
            ("", "", ""),
            ("postgres@sha256:1", "", ""),
            ("postgres@sha256:1", "postgres:16@sha256:1", ""),
            ("loaded:1", "loaded:1", "loaded:1"),
            ("R/shop/web:v1 R/shop/web@sha256:1", "", "web@sha256:1"),
            ("R/shop/web:0123456789abcdef0123", "", ""),
            ("R/shop/web:built mine:1", "", ""),
            ("example.com/swarmer-copies/shop/HEX/db:1", "", ""),
        ] {
            let mut node = Node::default();
            node.builds("R/shop/web:built", 0);
            node.is_low = true;
            assert!(!node.deletes(0, image, service, history), "{image}");
            assert!(!node.deletes(9 * GRACE, image, "", ""), "{image}");
            assert!(!node.deletes(9 * GRACE, "", "", ""), "{image} lost its tag");
        }
    }

    #[test]
    fn i5_a_new_image_waits_for_its_push_and_its_deploy() {
        for image in [
            "R/shop/web:built",
            "R/shop/web:built-changed",
            "R/swarmer-copies/shop/HEX/db:1 postgres@sha256:2",
            "redis@sha256:3",
        ] {
            let mut node = Node::default();
            node.builds("R/shop/web:built", 0);
            node.own.record_pull("redis:7@sha256:3", UnixMillis::ZERO);
            node.is_low = true;
            assert!(!node.deletes(0, image, "", ""), "{image}");
            assert!(!node.deletes(GRACE - 1, image, "", ""), "{image}");
            assert!(node.deletes(GRACE, image, "", ""), "{image}");
            assert!(node.deletes(GRACE, "", "", ""), "{image} lost its tag");
        }
        let mut node = Node::default();
        for now in [0, 5 * GRACE] {
            node.builds("R/shop/web:built", now);
            assert!(
                !node.deletes(now, "R/shop/web:built", "", ""),
                "a slow push"
            );
        }
    }

    #[test]
    fn i5_a_low_disk_costs_only_images_that_the_cluster_s_registry_has() {
        let mut node = Node {
            is_low: true,
            ..Node::default()
        };
        let used = "web@sha256:1";
        assert!(!node.deletes(0, "postgres@sha256:1", "", used));
        assert!(!node.deletes(0, "R/shop/web@sha256:1", used, used));
        assert!(node.deletes(0, "R/shop/web@sha256:1", "", used));
    }
}
