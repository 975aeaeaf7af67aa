//! The digests that a stack has run. Compose keeps its local images across `down` and `up`. Likewise, a service that
//! `swarmer up` creates gets the digest that its tag had before, so that a database does not change its version.

use std::collections::BTreeMap;

use super::History;
use crate::spec::image::ImageRef;

/// Services with their images, the newest first.
#[derive(Clone, Debug, Default)]
pub struct EarlierImages(Vec<(String, String)>);

impl EarlierImages {
    /// `expired` has the last images of a history that has been deleted.
    pub fn of(history: &History, expired: &BTreeMap<String, String>) -> Self {
        let deploys = history.deploys.iter().rev().map(|deploy| &deploy.images);
        Self(deploys.chain([expired]).flat_map(Clone::clone).collect())
    }

    /// The image with its digest. The service's own comes first, and another service's covers a rename.
    pub fn find(&self, service: &str, tagged: &str) -> Option<&str> {
        let mut same_tag = self.0.iter().filter(|(_, image)| {
            ImageRef(image).digest().is_some() && ImageRef(image).without_digest() == tagged
        });
        let own = same_tag.clone().find(|(name, _)| name == service);
        let (_, image) = own.or_else(|| same_tag.next())?;
        Some(image)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_gets_the_newest_digest_that_it_had_with_its_tag() {
        let all = [
            ("dump", "pg:latest@sha256:18"),
            ("db", "pg:latest"),
            ("db", "pg:latest@sha256:15"),
            ("db", "pg:latest@sha256:14"),
        ];
        let all = all.map(|(service, image)| (service.to_owned(), image.to_owned()));
        let earlier = EarlierImages(all.into());
        for (service, tagged, expected) in [
            ("db", "pg:latest", Some("pg:latest@sha256:15")),
            ("renamed", "pg:latest", Some("pg:latest@sha256:18")),
            ("db", "pg:16", None),
            ("db", "pg:latest@sha256:13", None),
        ] {
            assert_eq!(
                earlier.find(service, tagged),
                expected,
                "{service} {tagged}"
            );
        }
    }
}
