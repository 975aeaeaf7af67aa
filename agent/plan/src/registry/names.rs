//! Names of repositories and tags, as the OCI Distribution Specification allows them.

use swarmer_core::model::REGISTRY_SERVICE;

use super::digest::Digest;
use crate::spec::image::ImageRef;
use crate::spec::image_copy::is_copy_repository;

const LONGEST_REPOSITORY: usize = 255;
const LONGEST_TAG: usize = 128;

/// `team/app`: parts of lower-case letters and digits, which `.`, `_`, `__` or dashes may join.
pub fn is_repository(name: &str) -> bool {
    let is_part = |part: &str| {
        let is_letter = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
        let between = part.trim_matches(is_letter);
        let mut joints = between.split(is_letter).filter(|joint| !joint.is_empty());
        part.starts_with(is_letter)
            && part.ends_with(is_letter)
            && joints.all(|joint| {
                matches!(joint, "." | "_" | "__") || joint.bytes().all(|byte| byte == b'-')
            })
    };
    name.len() <= LONGEST_REPOSITORY && name.split('/').all(is_part)
}

/// Whether the repository is below the stack's name, as `shop/web` is for `shop`. Copies belong to the cluster.
pub fn belongs_to_stack(repository: &str, stack: &str) -> bool {
    repository
        .split_once('/')
        .is_some_and(|(first, _)| first == stack)
        && !is_copy_repository(repository)
}

pub fn is_tag(tag: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=LONGEST_TAG).contains(&tag.len())
        && !tag.starts_with(['.', '-'])
        && tag.bytes().all(is_letter)
}

/// `REPOSITORY[:TAG][@DIGEST]`, as people and services name an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageName {
    pub repository: String,
    pub tag: Option<String>,
    pub digest: Option<Digest>,
}

impl ImageName {
    /// As the engine reads it: a registry's host may stand before it, and is left out.
    pub fn parse(text: &str) -> Option<Self> {
        Self::after_host(text, |_| true)
    }

    /// As people name an image of this registry: `example.com/app` is a repository here, and another one
    /// than `app`.
    pub fn parse_own(text: &str) -> Option<Self> {
        let own = format!("{REGISTRY_SERVICE}.service.");
        Self::after_host(text, |host| host.contains(':') || host.starts_with(&own))
    }

    fn after_host(text: &str, is_host: impl Fn(&str) -> bool) -> Option<Self> {
        let path = match ImageRef(text).host().filter(|host| is_host(host)) {
            Some(_) => ImageRef(text.split_once('/')?.1),
            None => ImageRef(text),
        };
        let digest = match path.digest() {
            Some(digest) => Some(Digest::parse(digest)?),
            None => None,
        };
        let is_valid = is_repository(path.repository()) && path.tag().is_none_or(is_tag);
        is_valid.then(|| Self {
            repository: path.repository().to_owned(),
            tag: path.tag().map(str::to_owned),
            digest,
        })
    }

    /// Without tag and digest, `latest` is meant.
    pub fn tag(&self) -> Option<&str> {
        let latest = || self.digest.is_none().then_some("latest");
        self.tag.as_deref().or_else(latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_named_with_and_without_its_registry() {
        let digest = format!("sha256:{}", "0f".repeat(32));
        for (text, repository, tag, by_digest) in [
            ("app", "app", None, false),
            ("team/app:1.0", "team/app", Some("1.0"), false),
            (
                "registry.service.dev.demo:5000/team/app:1.0",
                "team/app",
                Some("1.0"),
                false,
            ),
            (&format!("localhost/app:1@{digest}"), "app", Some("1"), true),
            (&format!("app@{digest}"), "app", None, true),
        ] {
            let name = ImageName::parse(text).unwrap();
            assert_eq!((&*name.repository, name.tag.as_deref()), (repository, tag));
            assert_eq!(name.digest.is_some(), by_digest);
        }
        for bad in ["", "App", "app:", "app@sha256:1", "a:b:c"] {
            assert_eq!(ImageName::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_repository_may_begin_like_a_host() {
        for (text, own, engine) in [
            ("example.com/app:1", "example.com/app", "app"),
            ("localhost/app:1", "localhost/app", "app"),
            (
                "node-1:5000/example.com/app:1",
                "example.com/app",
                "example.com/app",
            ),
            ("registry.service.dev.demo/app:1", "app", "app"),
            ("team/app:1", "team/app", "team/app"),
        ] {
            let repository = |name: Option<ImageName>| name.unwrap().repository;
            assert_eq!(repository(ImageName::parse_own(text)), own, "{text}");
            assert_eq!(repository(ImageName::parse(text)), engine, "{text}");
        }
    }

    #[test]
    fn names_are_those_of_the_specification() {
        for (name, good) in [
            ("app", true),
            ("team/app", true),
            ("a.b/c_d/e__f/g--h", true),
            ("", false),
            ("App", false),
            ("a..b", false),
            ("a___b", false),
            ("-a", false),
            ("a/", false),
            ("a:b", false),
            ("../a", false),
        ] {
            assert_eq!(is_repository(name), good, "{name}");
        }
        assert!(!is_repository(&"a".repeat(256)));
        for (tag, good) in [
            ("1.0", true),
            ("_A-b", true),
            (".a", false),
            ("a/b", false),
            ("", false),
        ] {
            assert_eq!(is_tag(tag), good, "{tag}");
        }
        assert!(!is_tag(&"a".repeat(129)));
    }
}
