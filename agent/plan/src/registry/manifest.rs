//! What a manifest says of the content that it needs.

use serde::Deserialize;

use super::digest::Digest;

/// Images, lists of images, and whatever else has the form of one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub media_type: String,
    /// What this manifest is about: it is a signature or an attestation, for example.
    pub subject: Option<Digest>,
    /// Configuration, layers and other manifests. Without all of them an image can't be pulled.
    pub needs: Vec<Digest>,
    /// Those of `needs` that are manifests, each with its media type.
    pub parts: Vec<(Digest, String)>,
    /// The size of all that it needs, in bytes, as the manifest says.
    pub content: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    #[error("the JSON does not describe a manifest: {0}")]
    Malformed(String),
    #[error("its schemaVersion must be 2")]
    Version,
    #[error("it has no media type")]
    MediaType,
    #[error("{0:?} is not a valid digest")]
    Digest(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Content {
    schema_version: u64,
    media_type: Option<String>,
    config: Option<Descriptor>,
    #[serde(default)]
    layers: Vec<Descriptor>,
    #[serde(default)]
    manifests: Vec<Descriptor>,
    subject: Option<Descriptor>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: String,
    #[serde(default)]
    size: u64,
}

impl Descriptor {
    fn digest(&self) -> Result<Digest, ManifestError> {
        Digest::parse(&self.digest).ok_or_else(|| ManifestError::Digest(self.digest.clone()))
    }

    /// BuildKit's cache is an index that lists layers.
    fn is_manifest(&self) -> bool {
        self.media_type.contains(".manifest.") || self.media_type.contains(".index.")
    }

    /// Windows' base layers come from their maker only.
    fn is_elsewhere(&self) -> bool {
        self.media_type.contains("nondistributable") || self.media_type.contains("foreign")
    }
}

impl Manifest {
    /// `declared` is the media type that the client sent beside it.
    pub fn parse(bytes: &[u8], declared: &str) -> Result<Self, ManifestError> {
        let content: Content = serde_json::from_slice(bytes)
            .map_err(|error| ManifestError::Malformed(error.to_string()))?;
        if content.schema_version != 2 {
            return Err(ManifestError::Version);
        }
        let media_type = content.media_type.unwrap_or_else(|| declared.to_owned());
        if media_type.is_empty() {
            return Err(ManifestError::MediaType);
        }
        let layers = content.layers.iter().filter(|layer| !layer.is_elsewhere());
        let needs = layers.chain(&content.manifests).chain(&content.config);
        let sizes = needs.clone().map(|needed| needed.size);
        let parts = content.manifests.iter().filter(|part| part.is_manifest());
        let parts = parts.map(|part| {
            part.digest()
                .map(|digest| (digest, part.media_type.clone()))
        });
        Ok(Self {
            media_type,
            parts: parts.collect::<Result<_, _>>()?,
            subject: content.subject.map(|of| of.digest()).transpose()?,
            content: sizes.fold(0, u64::saturating_add),
            needs: needs.map(Descriptor::digest).collect::<Result<_, _>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::Algorithm;

    #[test]
    fn an_image_needs_its_configuration_and_the_layers_that_are_not_elsewhere() {
        let digest = |byte: u8| Digest::new(Algorithm::Sha256, &[byte; 32]);
        let text = format!(
            r#"{{"schemaVersion": 2, "config": {{"digest": "{}", "size": 7}}, "subject": {{"digest": "{}"}},
                "layers": [{{"digest": "{}", "size": 5}}, {{"mediaType": "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", "digest": "{}"}}]}}"#,
            digest(1),
            digest(2),
            digest(3),
            digest(4)
        );
        let manifest = Manifest::parse(text.as_bytes(), "application/x").unwrap();
        assert_eq!(manifest.needs, [digest(3), digest(1)]);
        assert_eq!(
            (manifest.content, &manifest.subject),
            (12, &Some(digest(2)))
        );
        assert_eq!(manifest.media_type, "application/x");
        for (bad, error) in [
            (r#"{"schemaVersion": 1}"#, ManifestError::Version),
            (r#"{"schemaVersion": 2}"#, ManifestError::MediaType),
            (
                r#"{"schemaVersion": 2, "mediaType": "x", "config": {"digest": "../x"}}"#,
                ManifestError::Digest("../x".into()),
            ),
        ] {
            assert_eq!(Manifest::parse(bad.as_bytes(), ""), Err(error), "{bad}");
        }
        assert!(matches!(
            Manifest::parse(b"[]", "x"),
            Err(ManifestError::Malformed(_))
        ));
    }
}
