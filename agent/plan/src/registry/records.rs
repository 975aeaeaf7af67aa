//! The registry's entries in the cluster's state. A repository's name has no colon, so keys are clear.
//! They have no version: a new field has a default, and what older programs would misread gets another
//! key.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::manifest::Manifest;

/// All keys begin with it.
pub const PREFIX: &str = "images/";
const TAG: &str = ":tag:";
const MANIFEST: &str = ":manifest:";

/// A manifest of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestRecord {
    pub media_type: String,
    /// Of the manifest itself, in bytes.
    pub size: u64,
    /// Of the layers and manifests that it needs.
    pub content: u64,
    /// In Unix seconds.
    pub pushed: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<Digest>,
    /// What it is about, for signatures and the like.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<Digest>,
    /// The repository has the name under which this was pushed. Records of 0.1.0 lack it
    /// ([`super::short_name`]).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_name: bool,
    /// As in [`TagRecord`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub built: Option<u64>,
}

impl ManifestRecord {
    /// `size`: of the manifest itself. `pushed`: now, in Unix seconds.
    pub fn new(manifest: Manifest, size: usize, pushed: u64) -> Self {
        Self {
            media_type: manifest.media_type,
            size: size as u64,
            content: manifest.content,
            pushed,
            needs: manifest.needs,
            subject: manifest.subject,
            own_name: true,
            built: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagRecord {
    pub digest: Digest,
    /// In Unix seconds.
    pub pushed: u64,
    /// As in [`ManifestRecord`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_name: bool,
    /// What version 0.1.0 had stored under this tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Digest>,
    /// When `swarmer up` last built or chose this image, in Unix seconds. Such an image expires with the deploy
    /// history. A push replaces the record, so what a user pushes has no such time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub built: Option<u64>,
}

impl TagRecord {
    pub fn new(digest: Digest, pushed: u64) -> Self {
        Self {
            digest,
            pushed,
            own_name: true,
            earlier: None,
            built: None,
        }
    }
}

/// What the cluster's state has of one repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub tags: BTreeMap<String, TagRecord>,
    pub manifests: BTreeMap<Digest, ManifestRecord>,
}

/// A tag, or a manifest without one, as `swarmer registry ls` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSummary {
    pub repository: String,
    pub tag: Option<String>,
    pub digest: Digest,
    /// With all that it needs.
    pub bytes: u64,
    /// In Unix seconds.
    pub pushed: u64,
}

impl Repository {
    /// How much an image takes that may be a list of others.
    pub fn bytes(&self, digest: &Digest) -> u64 {
        let Some(record) = self.manifests.get(digest) else {
            return 0;
        };
        let parts = record.needs.iter().filter(|part| *part != digest);
        let parts = parts.filter_map(|part| self.manifests.get(part));
        let parts = parts.map(|part| part.content);
        parts.fold(
            record.size.saturating_add(record.content),
            u64::saturating_add,
        )
    }

    /// Tags in their order, then what has none and is no part of another image.
    pub fn images(&self, name: &str) -> Vec<ImageSummary> {
        let image = |tag: Option<&String>, digest: &Digest, pushed| ImageSummary {
            repository: name.to_owned(),
            tag: tag.cloned(),
            digest: digest.clone(),
            bytes: self.bytes(digest),
            pushed,
        };
        let tags = self.tags.iter();
        let tagged = tags.map(|(tag, record)| image(Some(tag), &record.digest, record.pushed));
        let parts = self.manifests.values().flat_map(|record| &record.needs);
        let parts = parts.filter(|part| self.manifests.contains_key(part));
        let with_tag = self.tags.values().map(|record| &record.digest);
        let listed: BTreeSet<&Digest> = with_tag.chain(parts).collect();
        let manifests = self.manifests.iter();
        let others = manifests.filter(|(digest, _)| !listed.contains(digest));
        let others = others.map(|(digest, record)| image(None, digest, record.pushed));
        tagged.chain(others).collect()
    }
}

/// What a key is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageRecord<'a> {
    Tag { repository: &'a str, tag: &'a str },
    Manifest { repository: &'a str, digest: Digest },
}

pub fn tag_key(repository: &str, tag: &str) -> String {
    format!("{PREFIX}{repository}{TAG}{tag}")
}

pub fn manifest_key(repository: &str, digest: &Digest) -> String {
    format!("{PREFIX}{repository}{MANIFEST}{digest}")
}

impl<'a> ImageRecord<'a> {
    pub fn parse(key: &'a str) -> Option<Self> {
        let key = key.strip_prefix(PREFIX)?;
        if let Some((repository, tag)) = key.split_once(TAG) {
            return Some(Self::Tag { repository, tag });
        }
        let (repository, digest) = key.split_once(MANIFEST)?;
        let digest = Digest::parse(digest)?;
        Some(Self::Manifest { repository, digest })
    }

    pub fn repository(&self) -> &'a str {
        match self {
            Self::Tag { repository, .. } | Self::Manifest { repository, .. } => repository,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Algorithm;

    #[test]
    fn keys_say_what_they_are_about() {
        let repository = "team/app";
        let tag = "1.0";
        let key = tag_key(repository, tag);
        assert_eq!(
            ImageRecord::parse(&key),
            Some(ImageRecord::Tag { repository, tag })
        );
        let digest = Digest::new(Algorithm::Sha256, &[1; 32]);
        let key = manifest_key(repository, &digest);
        let manifest = ImageRecord::Manifest { repository, digest };
        assert_eq!(ImageRecord::parse(&key), Some(manifest));
        assert_eq!(ImageRecord::parse("swarm/nodes"), None);
    }
}
