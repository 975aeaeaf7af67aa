//! Decides which tags and manifests of a repository are removed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::names::ImageName;
use super::records::{ImageSummary, Repository};

/// For this many seconds, a manifest without a tag may belong to a push that is still running.
const PUSH: u64 = 3600;

/// A retention rule for the repositories that match a pattern. It removes the tags that are neither among the
/// newest nor recent. At least one of the two limits is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Retention {
    /// `*` stands for any text: `team/*`.
    pub repository: String,
    /// So many of the newest tags stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<usize>,
    /// What was pushed within so many seconds stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub older_than: Option<u64>,
}

impl Retention {
    pub fn is_about(&self, repository: &str) -> bool {
        let mut parts = self.repository.split('*');
        let Some(mut rest) = repository.strip_prefix(parts.next().unwrap_or_default()) else {
            return false;
        };
        let Some(last) = parts.next_back() else {
            return rest.is_empty();
        };
        for part in parts {
            match rest.split_once(part) {
                Some((_, after)) => rest = after,
                None => return false,
            }
        }
        rest.ends_with(last)
    }
}

/// Both lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unwanted {
    pub tags: Vec<String>,
    pub manifests: Vec<Digest>,
}

/// The answer to one request of a removal that takes several.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RemovalStep {
    pub removed: Vec<ImageSummary>,
    /// The number of images that remain to be removed.
    pub left: usize,
    /// The parameter `step` of the next request. It is the Raft index at which the removal began.
    pub next: u64,
}

impl Unwanted {
    /// All tags and manifests of a repository.
    pub fn all(repository: &Repository) -> Self {
        Self {
            tags: repository.tags.keys().cloned().collect(),
            manifests: repository.manifests.keys().cloned().collect(),
        }
    }

    pub fn has_tag(&self, tag: &str) -> bool {
        let found = self.tags.binary_search_by(|other| other.as_str().cmp(tag));
        found.is_ok()
    }

    pub fn has_manifest(&self, digest: &Digest) -> bool {
        self.manifests.binary_search(digest).is_ok()
    }

    /// Spares the manifests that the remaining tags and manifests need.
    #[must_use]
    pub fn without_needed(mut self, repository: &Repository) -> Self {
        let tags = repository.tags.iter().filter(|(tag, _)| !self.has_tag(tag));
        let by_tag = tags.map(|(_, record)| &record.digest);
        let manifests = repository.manifests.keys();
        let others = manifests.filter(|digest| !self.has_manifest(digest));
        let stays = wanted(repository, by_tag.chain(others));
        self.manifests.retain(|digest| !stays.contains(digest));
        self
    }

    /// The images that are removed from the repository `name`, each with the manifests that no later image needs. An
    /// index comes before its parts, so a removal that stops anywhere leaves only complete images.
    pub fn by_image(
        &self,
        name: &str,
        repository: &Repository,
    ) -> Vec<(ImageSummary, Vec<Digest>)> {
        let mut images = repository.images(name);
        images.retain(|image| match &image.tag {
            Some(tag) => self.has_tag(tag),
            None => self.has_manifest(&image.digest),
        });
        let needs = |digest: &Digest| {
            let record = repository.manifests.get(digest);
            record.map_or(&[][..], |record| &record.needs[..])
        };
        let mut references: BTreeMap<&Digest, usize> = BTreeMap::new();
        let parts = self.manifests.iter().flat_map(needs);
        for digest in images.iter().map(|image| &image.digest).chain(parts) {
            if self.has_manifest(digest) {
                *references.entry(digest).or_default() += 1;
            }
        }
        let mut found = Vec::new();
        for image in &images {
            let mut freed = Vec::new();
            let mut next = vec![&image.digest];
            while let Some(digest) = next.pop() {
                let Some(count) = references.get_mut(digest) else {
                    continue;
                };
                *count -= 1;
                if *count == 0 {
                    freed.push(digest.clone());
                    next.extend(needs(digest));
                }
            }
            found.push((image.clone(), freed));
        }
        found
    }
}

/// Returns what the rule removes from the repository `name`; `now` is in Unix seconds. The images of `in_use`
/// stay, and so do the parts and referrers of all images that stay.
///
/// `written` gives a tag's Raft index, which orders the pushes of one second. It is `None` for a tag that was pushed
/// after the removal began. Such a tag stays, and does not take the place of an older one.
pub fn unwanted(
    name: &str,
    repository: &Repository,
    rule: &Retention,
    in_use: &[ImageName],
    now: u64,
    written: impl Fn(&str) -> Option<u64>,
) -> Unwanted {
    if rule.keep.is_none() && rule.older_than.is_none() {
        return Unwanted::default();
    }
    let used = in_use.iter().filter(|image| image.repository == name);
    let used: Vec<&ImageName> = used.collect();
    let used_tags: BTreeSet<&str> = used.iter().filter_map(|image| image.tag()).collect();
    let is_old = |pushed: u64, age: u64| now.saturating_sub(pushed) >= age;
    let mut newest: Vec<_> = repository.tags.iter().collect();
    newest.retain(|(tag, _)| written(tag).is_some());
    newest.sort_by_cached_key(|(tag, record)| Reverse((record.pushed, written(tag))));
    let tags = newest.into_iter().skip(rule.keep.unwrap_or_default());
    let tags = tags.filter(|(tag, record)| {
        is_old(record.pushed, rule.older_than.unwrap_or_default())
            && !used_tags.contains(tag.as_str())
    });
    let mut tags: Vec<String> = tags.map(|(tag, _)| tag.clone()).collect();
    tags.sort_unstable();
    let left = repository
        .tags
        .iter()
        .filter(|(tag, _)| tags.binary_search(tag).is_err());
    let by_tag = left.map(|(_, record)| &record.digest);
    let by_digest = used.iter().filter_map(|image| image.digest.as_ref());
    let wanted = wanted(repository, by_tag.chain(by_digest));
    let attestations = attestations(repository);
    // A manifest that has a tag was pushed completely.
    let tagged: BTreeSet<&Digest> = repository.tags.values().map(|tag| &tag.digest).collect();
    let manifests = repository.manifests.iter();
    let manifests = manifests.filter(|(digest, record)| {
        let age = PUSH.max(rule.older_than.unwrap_or_default());
        !wanted.contains(*digest) && (is_old(record.pushed, age) || tagged.contains(*digest))
    });
    let mut manifests: BTreeSet<&Digest> = manifests.map(|(digest, _)| digest).collect();
    // Without its index, an attestation would look like a signature, and stay as long as its subject.
    let orphaned = attestations.iter().filter(|(attestation, indexes)| {
        !wanted.contains(**attestation) && indexes.is_subset(&manifests)
    });
    let orphaned: Vec<&Digest> = orphaned.map(|(attestation, _)| *attestation).collect();
    manifests.extend(orphaned);
    let manifests = manifests.into_iter().cloned().collect();
    Unwanted { tags, manifests }.without_needed(repository)
}

/// Returns what is removed with an image, given by its tag or digest, or with a whole repository. Manifests
/// without a tag stay, unless only this image needs them.
pub fn removed(repository: &Repository, image: &ImageName) -> Unwanted {
    let means = |tag: &str, digest: &Digest| match (&image.tag, &image.digest) {
        (Some(removed), _) => removed == tag,
        (None, Some(removed)) => removed == digest,
        (None, None) => true,
    };
    let tags = repository.tags.iter();
    let gone: Vec<_> = tags
        .filter(|(tag, record)| means(tag, &record.digest))
        .collect();
    let all = repository.manifests.keys();
    let named = all.filter(|digest| image.tag.is_none() && means("", digest));
    let removed = wanted(
        repository,
        gone.iter().map(|(_, tag)| &tag.digest).chain(named),
    );
    let unwanted = Unwanted {
        tags: gone.into_iter().map(|(tag, _)| tag.clone()).collect(),
        manifests: removed.into_iter().cloned().collect(),
    };
    unwanted.without_needed(repository)
}

/// Finds the manifests that an index lists together with their subject, as BuildKit does with attestations, and
/// returns each with those indexes. Such a manifest describes one build, so it belongs to its index.
fn attestations(repository: &Repository) -> BTreeMap<&Digest, BTreeSet<&Digest>> {
    let mut found: BTreeMap<&Digest, BTreeSet<&Digest>> = BTreeMap::new();
    for (index, record) in &repository.manifests {
        for part in &record.needs {
            let subject = repository
                .manifests
                .get(part)
                .and_then(|part| part.subject.as_ref());
            if subject.is_some_and(|subject| record.needs.contains(subject)) {
                found.entry(part).or_default().insert(index);
            }
        }
    }
    found
}

/// Returns these manifests, the manifests that they need, and their signatures and other referrers.
pub fn wanted<'a>(
    repository: &'a Repository,
    from: impl Iterator<Item = &'a Digest>,
) -> BTreeSet<&'a Digest> {
    let attestations = attestations(repository);
    let mut referrers: BTreeMap<&Digest, Vec<&Digest>> = BTreeMap::new();
    for (digest, record) in &repository.manifests {
        if let Some(subject) = &record.subject
            && !attestations.contains_key(digest)
        {
            referrers.entry(subject).or_default().push(digest);
        }
    }
    let mut found = BTreeSet::new();
    let mut next: Vec<&Digest> = from.collect();
    while let Some(digest) = next.pop() {
        let Some(record) = repository.manifests.get(digest) else {
            continue;
        };
        if found.insert(digest) {
            next.extend(&record.needs);
            next.extend(referrers.get(digest).into_iter().flatten().copied());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::{Algorithm, ManifestRecord, TagRecord};

    const DAY: u64 = 24 * 3600;

    fn digest(byte: u8) -> Digest {
        Digest::new(Algorithm::Sha256, &[byte; 32])
    }

    /// Tag `N` was pushed on day N and means manifest N; 9 is a signature of 1, and 8 has no tag.
    fn repository(tags: u8) -> Repository {
        let mut repository = Repository::default();
        let mut add = |number: u8, subject: Option<Digest>| {
            let record = ManifestRecord {
                media_type: "image".into(),
                size: 1,
                content: 1,
                pushed: u64::from(number) * DAY,
                needs: vec![digest(100 + number)],
                subject,
                own_name: true,
                built: None,
            };
            repository.manifests.insert(digest(number), record);
        };
        (1..=tags).for_each(|number| add(number, None));
        add(9, Some(digest(1)));
        add(8, None);
        for number in 1..=tags {
            let record = TagRecord::new(digest(number), u64::from(number) * DAY);
            repository.tags.insert(number.to_string(), record);
        }
        repository
    }

    fn goes(keep: Option<usize>, days: Option<u64>, in_use: &[&str]) -> (Vec<String>, Vec<u8>) {
        let rule = Retention {
            repository: "*".into(),
            keep,
            older_than: days.map(|days| days * DAY),
        };
        let in_use = in_use.iter().map(|name| ImageName::parse(name).unwrap());
        let in_use: Vec<ImageName> = in_use.collect();
        let gone = unwanted("app", &repository(4), &rule, &in_use, 10 * DAY, |_| Some(1));
        let numbers = (1..10).filter(|number| gone.manifests.contains(&digest(*number)));
        (gone.tags, numbers.collect())
    }

    #[test]
    fn old_tags_go_with_their_manifests_and_signatures() {
        let tags = |tags: &[&str]| tags.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(goes(None, None, &[]), (vec![], vec![]));
        assert_eq!(goes(Some(3), None, &[]), (tags(&["1"]), vec![1, 8, 9]));
        assert_eq!(goes(None, Some(8), &[]), (tags(&["1", "2"]), vec![1, 2]));
        assert_eq!(goes(Some(3), Some(8), &[]), (tags(&["1"]), vec![1]));
        assert_eq!(goes(Some(4), Some(1), &[]), (vec![], vec![8]));
    }

    #[test]
    fn the_newest_tags_are_the_last_ones_before_the_removal_began() {
        let mut repository = repository(4);
        for record in repository.tags.values_mut() {
            record.pushed = DAY;
        }
        let rule = Retention {
            keep: Some(1),
            ..Retention::default()
        };
        let written = |tag: &str| tag.parse().ok().filter(|index| *index <= 3);
        let gone = unwanted("app", &repository, &rule, &[], DAY, written);
        assert_eq!(gone.tags, ["1", "2"]);
    }

    #[test]
    fn an_image_that_a_service_uses_stays() {
        let by_tag = goes(Some(0), None, &["host:5000/app:1", "other:2"]);
        assert_eq!(by_tag.1, [2, 3, 4, 8]);
        let by_digest = format!("app:gone@{}", digest(8));
        assert_eq!(goes(Some(0), None, &[&by_digest]).1, [1, 2, 3, 4, 9]);
    }

    #[test]
    fn an_image_is_removed_with_what_only_it_needs() {
        let mut repository = repository(3);
        // 2 is a list of images, of which 1 is one.
        let list = repository.manifests.get_mut(&digest(2)).unwrap();
        list.needs = vec![digest(1), digest(8)];
        let gone = |image: &str| {
            let gone = removed(&repository, &ImageName::parse(image).unwrap());
            let numbers = (1..10).filter(|number| gone.manifests.contains(&digest(*number)));
            (gone.tags.join(" "), numbers.collect::<Vec<u8>>())
        };
        assert_eq!(gone("app:1"), ("1".into(), vec![]));
        assert_eq!(gone("app:2"), ("2".into(), vec![2, 8]));
        assert_eq!(gone("app:none"), (String::new(), vec![]));
        assert_eq!(gone(&format!("app@{}", digest(3))), ("3".into(), vec![3]));
        assert_eq!(gone("app"), ("1 2 3".into(), vec![1, 2, 3, 8, 9]));
    }

    #[test]
    fn an_attestation_is_removed_with_its_index_and_a_signature_stays() {
        // Tags 2 and 3 are two builds of image 1, with the attestations 5 and 6. 9 is the image's signature.
        let mut repository = repository(6);
        repository.manifests.remove(&digest(4));
        repository.manifests.remove(&digest(8));
        repository.tags.retain(|tag, _| tag == "2" || tag == "3");
        for (index, attestation) in [(2, 5), (3, 6)] {
            let record = repository.manifests.get_mut(&digest(index)).unwrap();
            record.needs = vec![digest(1), digest(attestation)];
            let record = repository.manifests.get_mut(&digest(attestation)).unwrap();
            record.subject = Some(digest(1));
        }
        let gone = removed(&repository, &ImageName::parse("app:2").unwrap());
        assert_eq!(gone.manifests, [digest(2), digest(5)]);
        let rule = Retention {
            repository: "*".into(),
            keep: Some(1),
            older_than: None,
        };
        // At the time 0, everything has just been pushed.
        for now in [0, 10 * DAY] {
            assert_eq!(
                unwanted("app", &repository, &rule, &[], now, |_| Some(1)),
                gone
            );
        }
    }

    #[test]
    fn an_index_that_is_being_pushed_keeps_its_old_parts() {
        let mut repository = repository(2);
        let index = repository.manifests.get_mut(&digest(8)).unwrap();
        index.needs = vec![digest(2)];
        let rule = Retention {
            keep: Some(0),
            ..Retention::default()
        };
        let gone = unwanted("app", &repository, &rule, &[], 8 * DAY, |_| Some(1));
        assert_eq!(gone.tags, ["1", "2"]);
        assert_eq!(gone.manifests, [digest(1)]);
    }

    #[test]
    fn a_shared_part_is_removed_with_the_last_image_that_needs_it() {
        let mut repository = repository(3);
        for index in [1, 2] {
            let record = repository.manifests.get_mut(&digest(index)).unwrap();
            record.needs = vec![digest(8)];
        }
        repository
            .tags
            .insert("4".into(), TagRecord::new(digest(3), 0));
        let images = Unwanted::all(&repository).by_image("app", &repository);
        let freed: Vec<Vec<Digest>> = images.into_iter().map(|(_, freed)| freed).collect();
        let expected = [vec![1], vec![2, 8], vec![], vec![3], vec![9]];
        let expected = expected.map(|numbers| Vec::from_iter(numbers.into_iter().map(digest)));
        assert_eq!(freed, expected);
    }

    #[test]
    fn a_pattern_names_repositories() {
        for (pattern, name, is_about) in [
            ("app", "app", true),
            ("app", "apps", false),
            ("*", "team/app", true),
            ("team/*", "team/app", true),
            ("team/*", "other/app", false),
            ("*/app", "team/app", true),
            ("a*b*c", "a-b-c", true),
            ("a*b*c", "a-c", false),
            ("ab*ba", "aba", false),
        ] {
            let repository = pattern.to_owned();
            let rule = Retention {
                repository,
                ..Retention::default()
            };
            assert_eq!(rule.is_about(name), is_about, "{pattern} {name}");
        }
    }
}
