//! Decides when the images that `swarmer up` has built expire from the registry (rule I6).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::digest::Digest;
use super::names::ImageName;
use super::records::Repository;
use super::retention::{Unwanted, wanted};

/// The tag of a build is so many hexadecimal digits of the hash of its context.
pub const BUILD_TAG_LENGTH: usize = 20;
/// Ends the tag of a build whose context changed while it ran.
pub const CHANGED_SUFFIX: &str = "-changed";
/// After so many later deploys of its stack, no command is still about to deploy an image.
const LATER_DEPLOYS: usize = 10;
/// Builds of different contexts can give the same image. It keeps so many of their tags.
const TAGS_PER_IMAGE: usize = 20;

pub fn is_build_tag(tag: &str) -> bool {
    let hash = tag.trim_suffix(CHANGED_SUFFIX);
    hash.len() == BUILD_TAG_LENGTH && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Repository {
    /// Makes all images count as pushed by a user, so that none of them expires.
    pub fn keep_builds(&mut self) {
        self.set_built(None);
    }

    pub fn set_built(&mut self, time: Option<u64>) {
        let tags = self.tags.values_mut().map(|record| &mut record.built);
        let manifests = self.manifests.values_mut().map(|record| &mut record.built);
        tags.chain(manifests).for_each(|built| *built = time);
    }
}

/// A stack's unused images expire if they were built before this time. Later ones may be waiting for their deploy.
/// `deploys` has the times at which the stack's deploys began, the newest last. Times are in seconds.
pub fn expiry_time(deploys: &[u64], grace: u64, now: u64) -> u64 {
    let by_deploys = deploys.iter().rev().nth(LATER_DEPLOYS - 1);
    now.saturating_sub(grace)
        .max(by_deploys.copied().unwrap_or(0))
}

/// Returns the tags and manifests of the repository `name` that were built before the time `before`, and that neither
/// `in_use` nor anything that a user has pushed needs.
pub fn expired_builds(
    name: &str,
    repository: &Repository,
    in_use: &[ImageName],
    before: u64,
) -> Unwanted {
    let used = in_use.iter().filter(|image| image.repository == name);
    let used: Vec<&ImageName> = used.collect();
    let is_old = |built: Option<u64>| built.is_some_and(|built| built < before);
    let mut newest: Vec<_> = repository.tags.iter().collect();
    newest.sort_by_key(|(_, record)| Reverse(record.built));
    let mut tags = Vec::new();
    let mut roots = Vec::new();
    let mut counts: BTreeMap<&Digest, usize> = BTreeMap::new();
    for (tag, record) in newest {
        let count = counts.entry(&record.digest).or_default();
        *count += 1;
        // Without the tag of its present context, an unchanged project would be built again.
        let is_used = used.iter().any(|image| {
            let is_same = image.digest.as_ref() == Some(&record.digest);
            image.tag() == Some(tag) || (is_same && *count <= TAGS_PER_IMAGE)
        });
        if is_old(record.built) && !is_used {
            tags.push(tag.clone())
        } else {
            roots.push(&record.digest)
        }
    }
    let manifests = || repository.manifests.iter();
    let others = manifests().filter(|(_, record)| !is_old(record.built));
    roots.extend(others.map(|(digest, _)| digest));
    roots.extend(used.iter().filter_map(|image| image.digest.as_ref()));
    let stays = wanted(repository, roots.into_iter());
    let manifests = manifests().filter(|(digest, _)| !stays.contains(digest));
    let manifests = manifests.map(|(digest, _)| digest.clone()).collect();
    tags.sort_unstable();
    Unwanted { tags, manifests }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::{Algorithm, ManifestRecord, TagRecord};

    fn digest(byte: u8) -> Digest {
        Digest::new(Algorithm::Sha256, &[byte; 32])
    }

    /// Each image has a tag, which may be empty, the number of its manifest, and the time of its build.
    fn repository(images: &[(&str, u8, Option<u64>)]) -> Repository {
        let mut repository = Repository::default();
        for &(tag, number, built) in images {
            let manifest = ManifestRecord {
                media_type: "image".into(),
                size: 1,
                content: 1,
                pushed: 0,
                needs: Vec::new(),
                subject: None,
                own_name: true,
                built,
            };
            repository.manifests.insert(digest(number), manifest);
            let mut record = TagRecord::new(digest(number), 0);
            record.built = built;
            (repository.tags).extend((!tag.is_empty()).then(|| (tag.to_owned(), record)));
        }
        repository
    }

    fn expired(repository: &Repository, in_use: &[&str]) -> (String, Vec<u8>) {
        let in_use = in_use.iter().map(|name| ImageName::parse(name).unwrap());
        let gone = expired_builds("shop/web", repository, &in_use.collect::<Vec<_>>(), 100);
        let numbers = (0..10).filter(|number| gone.manifests.contains(&digest(*number)));
        (gone.tags.join(" "), numbers.collect())
    }

    #[test]
    fn i6_only_old_unused_builds_expire() {
        let mut repository = repository(&[
            ("old", 1, Some(1)),
            ("", 2, Some(1)),
            ("new", 3, Some(100)),
            ("deployed", 4, Some(1)),
            ("same-image", 4, Some(2)),
            ("by-tag", 5, Some(1)),
        ]);
        let deployed = format!("shop/web:deployed@{}", digest(4));
        let in_use = [deployed.as_str(), "shop/web:by-tag", "blog/web:old"];
        assert_eq!(expired(&repository, &in_use), ("old".into(), vec![1, 2]));
        repository.keep_builds();
        assert_eq!(expired(&repository, &[]), (String::new(), vec![]));
    }

    #[test]
    fn i6_what_users_have_pushed_into_the_same_repository_stays() {
        let mut repository = repository(&[
            ("0123456789abcdef0123", 1, None),
            ("", 2, None),
            ("stable", 3, None),
            ("also-stable", 3, Some(1)),
            ("in-index", 4, Some(1)),
            ("index", 5, None),
        ]);
        repository.manifests.get_mut(&digest(5)).unwrap().needs = vec![digest(4)];
        let tags = "also-stable in-index".to_owned();
        assert_eq!(expired(&repository, &[]), (tags, vec![]));
    }

    #[test]
    fn an_image_in_use_keeps_only_its_newest_tags() {
        let tags: Vec<String> = (0..22).map(|number| number.to_string()).collect();
        let images = tags.iter().zip(0..).map(|(tag, at)| (&**tag, 1, Some(at)));
        let repository = repository(&images.collect::<Vec<_>>());
        let deployed = format!("shop/web:0@{}", digest(1));
        assert_eq!(expired(&repository, &[&deployed]), ("1".into(), vec![]));
    }

    #[test]
    fn an_image_waits_for_its_deploy_until_the_grace_time_or_many_other_deploys_have_passed() {
        for (deploys, expected) in [(0, 400), (9, 400), (10, 3001), (12, 3003)] {
            let times: Vec<u64> = (3001..).take(deploys).collect();
            assert_eq!(expiry_time(&times, 3600, 4000), expected, "{deploys}");
        }
    }
}
