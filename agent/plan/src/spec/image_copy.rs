//! The names of the cluster's copies of outside images.
//!
//! The name of a copy contains the whole name of its original, so every reader of a specification can recover it:
//! `ghcr.io/a/db:1@sha256:HEX` in stack `shop` becomes `REGISTRY/swarmer-copies/shop/HEX/ghcr.io/a/db:1@DIGEST`.

use serde_json::Value;

use super::image::ImageRef;
use crate::spec::Spec;

/// The beginning of every copy's repository.
pub const COPIES: &str = "swarmer-copies/";
/// An operator's label. The value `false` keeps the service's image from being copied.
pub const COPY_LABEL: &str = "swarmer.copy-image";
const SHA256: &str = "sha256:";
/// Replaces the colon before a registry's port, which a repository cannot contain.
const BEFORE_PORT: &str = "__";

/// The repository for a stack's copy of an image. `None`: the image has no SHA-256 digest, or its name could not be
/// recovered. The result may still contain characters that a registry refuses.
pub fn copy_repository(stack: &str, image: &str) -> Option<String> {
    let image = ImageRef(image);
    let hex = image.digest()?.strip_prefix(SHA256)?;
    let path = image.repository().replacen(':', BEFORE_PORT, 1);
    let repository = format!("{COPIES}{}/{hex}/{path}", stack_component(stack));
    let is_recoverable = parse(&repository)?.0 == image.repository();
    is_recoverable.then_some(repository)
}

/// Stack names allow more than repositories do. They have no dots, so an encoded name is not another stack's.
fn stack_component(stack: &str) -> String {
    let is_word = |word: &str| {
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        !word.is_empty() && word.bytes().all(is_plain)
    };
    if stack.split(['-', '_']).all(is_word) {
        stack.to_owned()
    } else {
        format!("x.{}", hex::encode(stack))
    }
}

/// Returns the original's repository, and its digest without the algorithm.
fn parse(repository: &str) -> Option<(String, &str)> {
    let (_stack, rest) = repository.strip_prefix(COPIES)?.split_once('/')?;
    let (hex, path) = rest.split_once('/')?;
    if hex.len() != 64 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let with_port = path.split_once('/').and_then(|(first, rest)| {
        let (host, port) = first.rsplit_once(BEFORE_PORT)?;
        port.parse::<u16>().ok()?;
        Some(format!("{host}:{port}/{rest}"))
    });
    Some((with_port.unwrap_or_else(|| path.to_owned()), hex))
}

/// Whether a repository is reserved for a copy. A stack that is named `swarmer-copies` keeps all other repositories.
pub fn is_copy_repository(repository: &str) -> bool {
    parse(repository).is_some()
}

/// The repository of a copy, whichever name of the registry comes before it. `None`: the image is not a copy.
pub fn repository_of_copy(image: &str) -> Option<&str> {
    let image = ImageRef(image);
    image.host()?;
    let (_, repository) = image.repository().split_once('/')?;
    is_copy_repository(repository).then_some(repository)
}

/// The user's name for an image, with its digest. An image that is not a copy is returned unchanged.
pub fn original(image: &str) -> String {
    let Some((repository, hex)) = repository_of_copy(image).and_then(parse) else {
        return image.to_owned();
    };
    match ImageRef(image).tag() {
        Some(tag) => format!("{repository}:{tag}@{SHA256}{hex}"),
        None => format!("{repository}@{SHA256}{hex}"),
    }
}

impl Spec {
    /// The user's name for the image of a service's specification.
    pub fn original_image(&self) -> String {
        original(self.image())
    }

    /// Replaces a copy in a service's specification with its original.
    pub fn name_original_image(&mut self) {
        if let Some(Value::String(image)) = self.pointer_mut("/TaskTemplate/ContainerSpec/Image") {
            *image = original(image);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_copy_leads_back_to_its_original() {
        let hex = "0f".repeat(32);
        for (name, path, tag) in [
            ("postgres", "postgres", ":16"),
            ("postgres", "postgres", ""),
            ("docker.io/library/nginx", "docker.io/library/nginx", ":1"),
            ("my__team/app", "my__team/app", ":v1.2"),
            ("10.0.0.1:5443/a/db", "10.0.0.1__5443/a/db", ":1"),
        ] {
            let image = format!("{name}{tag}@sha256:{hex}");
            let repository = copy_repository("shop", &image).unwrap();
            assert_eq!(repository, format!("swarmer-copies/shop/{hex}/{path}"));
            let copy = format!("registry:5000/{repository}{tag}@sha256:ab");
            assert_eq!((original(&copy), original(&image)), (image.clone(), image));
        }
        for image in [
            "postgres:16",
            "db@sha512:ab",
            &format!("a__1/b@sha256:{hex}"),
        ] {
            assert_eq!(copy_repository("shop", image), None, "{image}");
        }
    }

    #[test]
    fn each_stack_has_repositories_of_its_own() {
        for (stack, component) in [
            ("my_shop-2", "my_shop-2"),
            ("Shop", "x.53686f70"),
            ("a-_", "x.612d5f"),
        ] {
            assert_eq!(stack_component(stack), component);
        }
        assert!(!is_copy_repository("swarmer-copies/web"));
        assert!(!is_copy_repository("swarmer-copies/a/b/c"));
    }
}
