//! What makes two builds the same, and how services name the result.

use serde_json::json;
use swarmer_plan::registry::ImageSummary;

use crate::Build;

/// Lists a build's settings for the hash that becomes its tag. Local paths are left out, so that another checkout
/// has the same tag. Like BuildKit's cache, the tag does not depend on the values of secrets.
///
/// A change to this text makes the next `swarmer up` rebuild every image.
pub fn settings(build: &Build, platform: &str) -> String {
    let url = |context: &str| is_remote(context).then(|| context.to_owned());
    let additional = build.additional_contexts.iter();
    let additional: Vec<_> = additional.map(|(name, it)| (name, url(it))).collect();
    let remote = url(&build.context).map(|url| (url, &build.dockerfile, &build.dockerfile_inline));
    let secrets: Vec<&String> = build.secrets.keys().collect();
    let args: Vec<_> = build.args.iter().collect();
    let labels: Vec<_> = build.labels.iter().collect();
    let target = &build.target;
    let hosts = &build.extra_hosts;
    json!([
        platform, target, args, labels, remote, additional, secrets, hosts
    ])
    .to_string()
}

/// Whether a context is a URL. The loader has made every local path absolute.
pub fn is_remote(context: &str) -> bool {
    !context.starts_with('/')
}

/// Returns `HOST/REPOSITORY:TAG@DIGEST` for the newest of the stack's images that has this tag. All repositories of the
/// stack count, because a shared build is named after its first service, which profiles can change.
///
/// A change to a file that the Dockerfile does not use gives the same image a second tag. The result is then the name
/// in `deployed`, so that nothing restarts.
pub fn reference(
    images: &[ImageSummary],
    host: &str,
    (repository, tag): (&str, &str),
    deployed: &[&str],
) -> Option<String> {
    let stack = repository.split('/').next();
    let own = || {
        images
            .iter()
            .filter(|it| it.repository.split('/').next() == stack)
    };
    let tagged = own().filter(|it| it.tag.as_deref() == Some(tag));
    let found = tagged.max_by_key(|it| (it.pushed, it.repository == repository))?;
    let digest = &found.digest;
    let is_same = |name: &&&str| {
        let mut holders = own().filter(|it| it.digest == *digest);
        name.ends_with(digest.as_str())
            && holders.any(|it| name.starts_with(&format!("{host}/{}:", it.repository)))
    };
    Some(match deployed.iter().find(is_same) {
        Some(name) => (*name).to_owned(),
        None => format!("{host}/{}:{tag}@{digest}", found.repository),
    })
}

#[cfg(test)]
mod tests {
    use swarmer_plan::registry::{Algorithm, Digest};

    use super::*;

    #[test]
    fn settings_count_but_local_paths_and_secret_values_do_not() {
        let base = Build {
            context: "/home/a/app".into(),
            secrets: [("token".into(), b"one".to_vec())].into(),
            ..Build::default()
        };
        let text = r#"["linux/amd64",null,[],[],null,[],["token"],[]]"#;
        assert_eq!(settings(&base, "linux/amd64"), text);
        let changes: [fn(&mut Build); 4] = [
            |build| build.target = Some("test".into()),
            |build| build.args = [("A".into(), String::new())].into(),
            |build| build.labels = [("A".into(), String::new())].into(),
            |build| build.context = "https://example.com/app.git#v2".into(),
        ];
        for change in changes {
            let mut build = base.clone();
            change(&mut build);
            assert_ne!(settings(&build, "linux/amd64"), text);
        }
    }

    #[test]
    fn an_unchanged_image_keeps_its_deployed_name() {
        let digest = |byte| Digest::new(Algorithm::Sha256, &[byte; 32]);
        let images = [("a", 1), ("b", 1), ("c", 2)].map(|(tag, byte)| ImageSummary {
            repository: "shop/web".into(),
            tag: Some(tag.into()),
            digest: digest(byte),
            bytes: 0,
            pushed: 0,
        });
        let name = |tag: &str, byte| format!("r/shop/web:{tag}@{}", digest(byte));
        let deployed = name("a", 1);
        for (wanted, found) in [
            (("shop/web", "b"), Some(name("a", 1))),
            (("shop/web", "c"), Some(name("c", 2))),
            (("shop/admin", "c"), Some(name("c", 2))),
            (("shop/web", "d"), None),
            (("blog/web", "a"), None),
        ] {
            assert_eq!(reference(&images, "r", wanted, &[&deployed]), found);
        }
    }
}
