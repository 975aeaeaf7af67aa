//! Finds the anonymous volumes that a deploy would create. Each task gets new, empty ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::spec::labels::CACHE_LABEL;
use crate::spec::pins::ServiceVolumes;
use crate::spec::stack::Stack;
use crate::spec::views::{MountView, SpecView};
use crate::stacks::stack_changes::{StackProblem, name_in_file};

/// The paths of each image's `VOLUME` instructions, by the image's name in a service's specification.
pub type ImageVolumes = BTreeMap<String, BTreeSet<String>>;

/// Reads the `VOLUME` paths from the container settings of an image's configuration.
#[must_use]
pub fn declared_volumes(config: &Value) -> BTreeSet<String> {
    let paths = config["Volumes"].as_object().into_iter().flatten();
    paths.map(|(path, _)| normalized(path)).collect()
}

/// Docker ignores repeated and trailing slashes when it compares mount points.
fn normalized(path: &str) -> String {
    let parts = path.split('/').filter(|part| !matches!(*part, "" | "."));
    format!("/{}", parts.collect::<Vec<_>>().join("/"))
}

/// The services whose anonymous volumes matter. A job's are only scratch space.
fn long_running(stack: &Stack) -> impl Iterator<Item = (&String, &Value)> {
    let services = stack.services.iter();
    services.filter(|(name, spec)| {
        !ServiceVolumes::of(name, spec).is_job && !crate::spec::job_labels::is_template(spec)
    })
}

/// The images whose `VOLUME` paths [`anonymous_volume_warnings`] needs.
#[must_use]
pub fn images_to_inspect(stack: &Stack) -> BTreeSet<String> {
    let images = long_running(stack).map(|(_, spec)| SpecView(spec).image().to_owned());
    images.collect()
}

/// Warns of each path at which a service gets an anonymous volume. An image that is not in `images` counts as
/// having no `VOLUME`.
#[must_use]
pub fn anonymous_volume_warnings(stack: &Stack, images: &ImageVolumes) -> Vec<StackProblem> {
    let mut problems = Vec::new();
    for (name, spec) in long_running(stack) {
        let mounts = || SpecView(spec).mounts();
        let target = |mount: MountView| normalized(mount.target());
        let in_file = mounts().filter(|mount| {
            mount.is_volume()
                && mount.source().is_empty()
                && !mount.is_read_only()
                && mount.driver_options()["type"] != "tmpfs"
                && mount.label(CACHE_LABEL) != "true"
        });
        let in_file = in_file.map(|mount| (target(mount), "the Compose file gives it no name"));
        // Only a mount at exactly the same path replaces a `VOLUME`. One above or below it does not.
        let declared = images.get(SpecView(spec).image()).into_iter().flatten();
        let declared = declared.filter(|path| mounts().all(|mount| target(mount) != **path));
        let declared = declared.map(|path| (path.clone(), "its image declares that VOLUME"));
        for (path, reason) in in_file.chain(declared) {
            let service = name_in_file(name, &stack.name).unwrap_or(name);
            let volume = format!("{service}-{}", path.rsplit('/').next().unwrap_or_default());
            problems.push(StackProblem {
                service: Some(name.clone()),
                ..StackProblem::warning("volume_anonymous", format!(
                    "{name} gets an anonymous volume at {path}, because {reason}. Each new task starts without that data, and it is not backed up: add `{volume}:{path}` to the service's `volumes` and `{volume}:` to the top-level `volumes`, or mount a tmpfs there if the data is temporary"
                ))
            });
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn warnings(image: &str, mode: &str, mounts: &Value) -> Vec<String> {
        let spec = json!({
            "Mode": { mode: {} },
            "TaskTemplate": { "ContainerSpec": { "Image": image, "Mounts": mounts } },
        });
        let stack = Stack {
            name: "shop".into(),
            services: [("shop_db".into(), spec)].into(),
            ..Stack::default()
        };
        let declared = declared_volumes(&json!({ "Volumes": { "/srv/db/data/": {} } }));
        let problems = anonymous_volume_warnings(&stack, &[("postgres".into(), declared)].into());
        assert!(problems.iter().all(|problem| !problem.fails));
        problems.into_iter().map(|problem| problem.what).collect()
    }

    #[test]
    fn a_deploy_names_each_path_that_gets_an_anonymous_volume() {
        let mount =
            |kind, source, target| json!([{ "Type": kind, "Source": source, "Target": target }]);
        let image = Some("declares that VOLUME");
        let file = Some("gives it no name");
        for (name, mounts, reason) in [
            ("postgres", Value::Null, image),
            ("postgres", mount("volume", "db", "/srv/db"), image),
            ("postgres", mount("volume", "db", "/srv/db/data/x"), image),
            ("postgres", mount("volume", "", "/srv/db/data"), file),
            ("unknown", mount("volume", "", "/srv/db/data"), file),
            ("unknown", Value::Null, None),
            ("postgres", mount("volume", "db", "/srv//db/data/"), None),
            ("postgres", mount("bind", "/mnt", "/srv/db/data"), None),
            ("postgres", mount("tmpfs", "", "/srv/db/data"), None),
        ] {
            let found = warnings(name, "Replicated", &mounts);
            assert_eq!(found.len(), usize::from(reason.is_some()), "{mounts}");
            for (text, reason) in found.iter().zip(reason) {
                assert!(text.contains(reason), "{text}");
                assert!(text.contains("add `db-data:/srv/db/data`"), "{text}");
            }
        }
    }

    #[test]
    fn a_job_that_uses_a_database_image_gets_no_warning() {
        assert!(warnings("postgres", "ReplicatedJob", &Value::Null).is_empty());
    }
}
