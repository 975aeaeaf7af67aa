//! The parts of an image reference, `[HOST/]PATH[:TAG][@DIGEST]`, as Docker divides it.

/// Splits a reference without validating it. [`crate::registry::ImageName`] is the validated form.
#[derive(Clone, Copy, Debug)]
pub struct ImageRef<'t>(pub &'t str);

impl<'t> ImageRef<'t> {
    /// The registry's host and port, if the reference has one. `team` in `team/app` is not a host.
    pub fn host(self) -> Option<&'t str> {
        let (first, _) = self.0.split_once('/')?;
        (first.contains(['.', ':']) || first == "localhost").then_some(first)
    }

    /// The name with its host, and without tag and digest.
    pub fn repository(self) -> &'t str {
        self.split_tag()
            .map_or(self.without_digest(), |(repository, _)| repository)
    }

    pub fn tag(self) -> Option<&'t str> {
        self.split_tag().map(|(_, tag)| tag)
    }

    pub fn digest(self) -> Option<&'t str> {
        self.0.split_once('@').map(|(_, digest)| digest)
    }

    pub fn without_digest(self) -> &'t str {
        self.0.split_once('@').map_or(self.0, |(name, _)| name)
    }

    /// Whether the reference has a tag or a digest.
    pub fn has_version(self) -> bool {
        self.tag().or(self.digest()).is_some()
    }

    /// Drops the digest if there is a tag. An image without a tag keeps its digest.
    pub fn short(self) -> &'t str {
        self.tag().map_or(self.0, |_| self.without_digest())
    }

    /// A colon before the last slash belongs to the host.
    fn split_tag(self) -> Option<(&'t str, &'t str)> {
        let parts = self.without_digest().rsplit_once(':');
        parts.filter(|(_, tag)| !tag.contains('/'))
    }
}

/// Where an image comes from, as Docker's file of logins calls it.
pub fn registry_of(image: &str) -> &str {
    ImageRef(image).host().unwrap_or("docker.io")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_and_a_digest_are_not_tags() {
        for (text, expected) in [
            ("app", ["", "app", "", ""]),
            ("team/app:1", ["", "team/app", "1", ""]),
            ("app.v2:5000", ["", "app.v2", "5000", ""]),
            ("localhost/app", ["localhost", "localhost/app", "", ""]),
            ("r:5000/app", ["r:5000", "r:5000/app", "", ""]),
            ("[::1]:5/app:1", ["[::1]:5", "[::1]:5/app", "1", ""]),
            ("app@sha256:ab", ["", "app", "", "sha256:ab"]),
            ("a.io/b:1@sha256:ab", ["a.io", "a.io/b", "1", "sha256:ab"]),
        ] {
            let image = ImageRef(text);
            let repository = Some(image.repository());
            let found = [image.host(), repository, image.tag(), image.digest()];
            assert_eq!(found.map(Option::unwrap_or_default), expected, "{text}");
        }
    }
}
