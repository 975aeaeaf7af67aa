//! Image names, as far as the policy needs them.

use std::collections::BTreeSet;

use crate::registry::{ImageName, belongs_to_stack, manifest_key};
use crate::spec::image::ImageRef;

/// Docker Hub's names for itself and for its official images.
const HUB: [&str; 4] = [
    "index.docker.io/",
    "registry-1.docker.io/",
    "docker.io/",
    "library/",
];

/// What a server verifies before it accepts a deployer's image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImageCheck {
    /// The image's registry must provide it to the deployer. Swarm falls back to a node's local copy of
    /// an image that it may not pull, and that copy may be another stack's.
    Pull,
    /// The state must have this internal entry. All repositories share their blobs, so a digest alone could name
    /// another stack's image.
    Manifest(String),
}

impl ImageCheck {
    /// Completes "The service".
    pub(super) fn failure(&self, image: &str) -> String {
        match self {
            Self::Pull => format!(
                "uses the image {image}, which its registry does not provide to you: check its name and your `docker login`, or push it to the cluster's registry"
            ),
            Self::Manifest(_) => format!(
                "uses the image {image}, whose repository does not have that digest: push the image again"
            ),
        }
    }
}

pub(super) fn manifest_check(image: &str) -> Option<ImageCheck> {
    let name = ImageName::parse(image)?;
    Some(ImageCheck::Manifest(manifest_key(
        &name.repository,
        &name.digest?,
    )))
}

/// Whether this is a valid name, and not the ID of an image that some node has.
pub(super) fn is_name(image: &str) -> bool {
    let is_id = |name: &str| {
        name == "sha256" || name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    ImageName::parse(image).is_some_and(|name| !is_id(&name.repository))
}

/// Whether the image may be in the cluster's registry, which has several names and listens on `ports`.
pub(super) fn is_internal(image: &str, ports: &BTreeSet<u16>) -> bool {
    let Some(host) = ImageRef(image).host() else {
        return false;
    };
    let port = host
        .rsplit_once(':')
        .map_or(Some(443), |(_, port)| port.parse().ok());
    let is_named = host.to_ascii_lowercase().starts_with("registry.service.");
    is_named || port.is_none_or(|port| ports.contains(&port))
}

/// Whether the image's host is a domain name, and none that evidently names a node or a service of the cluster.
pub(super) fn has_outside_name(image: &str) -> bool {
    let host = image.split(['/', ':']).next().unwrap_or_default();
    let host = host.to_ascii_lowercase();
    let is_domain = host
        .rsplit_once('.')
        .is_some_and(|(_, last)| last.starts_with(char::is_alphabetic));
    let is_reserved = |label| ["localhost", "node", "service"].contains(&label);
    is_domain && !host.split('.').any(is_reserved)
}

/// Whether no push to the cluster's registry can change this image. A name without a host may resolve to a mirror.
pub fn is_in_another_registry(image: &str, ports: &BTreeSet<u16>) -> bool {
    image.contains('/') && has_outside_name(image) && !is_internal(image, ports)
}

pub(super) fn is_below(stack: &str, image: &str) -> bool {
    ImageName::parse(image).is_some_and(|name| belongs_to_stack(&name.repository, stack))
}

/// The image with its tag, as Docker shortens it. An image that has only a digest keeps that.
pub fn without_digest(image: &str) -> String {
    let image = HUB
        .iter()
        .fold(image, |name, prefix| name.trim_prefix(prefix));
    let image = ImageRef(image);
    if image.tag().is_none() && image.digest().is_none_or(str::is_empty) {
        format!("{}:latest", image.repository())
    } else {
        image.short().to_owned()
    }
}

/// The image's registry and repository, without tag and digest.
pub fn repository(image: &str) -> String {
    ImageRef(&without_digest(image)).repository().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_domain_with_another_port_is_certainly_another_registry() {
        for (image, expected) in [
            ("ghcr.io/shop/web:latest", true),
            ("registry.example.com:8443/shop/web", true),
            ("registry.example.com:5000/shop/web", false),
            ("registry.service.dev.test:5001/shop/web", false),
            ("10.0.0.1:5000/shop/web", false),
            ("shop/web:1", false),
        ] {
            let found = is_in_another_registry(image, &BTreeSet::from([5000]));
            assert_eq!(found, expected, "{image}");
        }
    }

    #[test]
    fn names_are_shortened_and_classified() {
        // Columns: the image, `without_digest`, `repository`, and the predicates that hold.
        let table = "\
            nginx                      nginx:latest            nginx                name
            docker.io/library/nginx:1  nginx:1                 nginx                name
            index.docker.io/shop/web   shop/web:latest         shop/web             name below
            shop/web:1@DIGEST          shop/web:1              shop/web             name below
            shop/web@DIGEST            shop/web@DIGEST         shop/web             name below
            r:5000/shop/web            r:5000/shop/web:latest  r:5000/shop/web      name internal below
            r:5001/shop/web:1          r:5001/shop/web:1       r:5001/shop/web      name below
            r:x/shop/web:1             r:x/shop/web:1          r:x/shop/web         name internal below
            localhost/shop/web:1       localhost/shop/web:1    localhost/shop/web   name below
            Registry.Service./b:1      Registry.Service./b:1   Registry.Service./b  name internal
            a@r:5000/shop/web          a@r:5000/shop/web       a                    name internal below
            r:5000                     r:5000                  r                    name
            shop/web@                  shop/web:latest         shop/web
            shop/web:1:2               shop/web:1:2            shop/web:1
            DIGEST                     DIGEST                  sha256";
        let table = table.replace("DIGEST", &format!("sha256:{}", "0f".repeat(32)));
        for row in table.lines() {
            let expected: Vec<&str> = row.split_whitespace().collect();
            let image = expected[0];
            let short = without_digest(image);
            let repository = repository(image);
            let mut found = vec![image, &short, &repository];
            found.extend(is_name(image).then_some("name"));
            found.extend(is_internal(image, &BTreeSet::from([5000])).then_some("internal"));
            found.extend(is_below("shop", image).then_some("below"));
            assert_eq!(found, expected);
        }
    }
}
