//! Gives names to the anonymous volumes of a stack file, and finds those that remain. Each task gets new, empty ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmer_core::paths::normalized;

use super::holdings::ImmovableMount;
use crate::problem_code::ProblemCode;
use crate::risks::Risk;
use crate::spec::Spec;
use crate::spec::labels::{CACHE_LABEL, STACK_LABEL};
use crate::spec::pins::ServiceVolumes;
use crate::spec::stack::Stack;
use crate::spec::views::MountView;
use crate::stacks::stack_changes::{Act, StackPlan, StackProblem, name_in_file};

/// The paths of each image's `VOLUME` instructions, by the image's name in a service's specification.
pub type ImageVolumes = BTreeMap<String, BTreeSet<String>>;

/// Reads the `VOLUME` paths from the container settings of an image's configuration.
pub fn declared_volumes(config: &Value) -> BTreeSet<String> {
    let paths = config["Volumes"].as_object().into_iter().flatten();
    paths.map(|(path, _)| normalized(path)).collect()
}

/// The services whose anonymous volumes matter. A job's are only scratch space.
fn long_running(stack: &Stack) -> impl Iterator<Item = (&String, &Spec)> {
    stack
        .services
        .iter()
        .filter(|(name, spec)| !ServiceVolumes::of(name, spec).is_job && !spec.is_job_template())
}

/// The images whose `VOLUME` paths [`anonymous_volume_problems`] needs.
pub fn images_to_inspect(stack: &Stack) -> BTreeSet<String> {
    long_running(stack)
        .map(|(_, spec)| spec.image().to_owned())
        .collect()
}

fn mount_at<'s>(spec: &'s Spec, path: &str) -> Option<MountView<'s>> {
    spec.mounts()
        .find(|mount| normalized(mount.target()) == path)
}

fn is_anonymous(mount: MountView) -> bool {
    mount.is_volume()
        && mount.source().is_empty()
        && !mount.is_read_only()
        && mount.driver_options()["type"] != "tmpfs"
}

/// Whether a `VOLUME` at this path would be an anonymous volume with data. Only a mount at exactly the same path
/// replaces a `VOLUME`. One above or below it does not.
fn is_unnamed(spec: &Spec, path: &str) -> bool {
    mount_at(spec, path).is_none_or(is_anonymous) && !spec.is_marked(path, CACHE_LABEL)
}

/// The paths at which a service gets anonymous volumes. An image that is not in `images` counts as having no `VOLUME`.
fn anonymous_paths(spec: &Spec, images: &ImageVolumes) -> BTreeSet<String> {
    let in_file = spec
        .mounts()
        .filter(|mount| is_anonymous(*mount))
        .map(|mount| normalized(mount.target()));
    let declared = images.get(spec.image()).into_iter().flatten();
    let paths = in_file.chain(declared.cloned());
    paths.filter(|path| is_unnamed(spec, path)).collect()
}

/// The paths at which the service's present tasks have files in anonymous volumes.
fn paths_with_files(service: &str, with_files: &[ImmovableMount]) -> BTreeSet<String> {
    let own = with_files.iter().filter(|mount| mount.service == service);
    own.map(|mount| normalized(&mount.target)).collect()
}

fn gets_new_tasks(plan: &StackPlan, name: &str) -> bool {
    plan.services.iter().any(|service| {
        let restarts = service.act == Act::Update && service.restarts_tasks();
        service.name == name && (service.act == Act::Create || restarts)
    })
}

/// Appends a mount, and removes another one at its path.
fn set_mount(spec: &mut Spec, mount: Value) {
    let path = normalized(MountView(&mount).target());
    let mounts: Vec<Value> = spec
        .mounts()
        .filter(|other| normalized(other.target()) != path)
        .map(|other| other.0.clone())
        .chain([mount])
        .collect();
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.into();
}

/// The named volumes that replace the anonymous ones of a stack file.
pub struct GeneratedVolumes {
    /// Returns the name for a stack, a service's name in the file, and a path in the container.
    pub name: fn(&str, &str, &str) -> String,
}

impl GeneratedVolumes {
    fn name_of(&self, stack: &str, service: &str, path: &str) -> String {
        (self.name)(stack, name_in_file(service, stack).unwrap_or(service), path)
    }

    /// Keeps the volumes that earlier deploys have generated, even if the image cannot be inspected now.
    /// `present`: the specifications of the stack's services in the Swarm.
    pub fn keep(&self, stack: &mut Stack, present: &BTreeMap<String, Spec>) {
        for (name, spec) in &mut stack.services {
            for mount in present.get(name).into_iter().flat_map(|spec| spec.mounts()) {
                let path = normalized(mount.target());
                let is_generated = mount.source() == self.name_of(&stack.name, name, &path);
                if is_generated && is_unnamed(spec, &path) {
                    set_mount(spec, mount.0.clone());
                }
            }
        }
    }

    /// The services that need a volume, each with its path. A task that the plan leaves running keeps its anonymous
    /// volume. Two tasks that run at once must not share one.
    pub fn missing(
        &self,
        stack: &Stack,
        plan: &StackPlan,
        images: &ImageVolumes,
        with_files: &[ImmovableMount],
    ) -> Vec<(String, String)> {
        let mut missing = Vec::new();
        for (name, spec) in long_running(stack) {
            let service = ServiceVolumes::of(name, spec);
            let is_single = matches!(service.replicas, Some(0 | 1)) && !service.starts_first;
            if is_single && gets_new_tasks(plan, name) {
                let mut paths = paths_with_files(name, with_files);
                paths.retain(|path| is_unnamed(spec, path));
                paths.extend(anonymous_paths(spec, images));
                missing.extend(paths.into_iter().map(|path| (name.clone(), path)));
            }
        }
        missing
    }

    /// Mounts the [`Self::missing`] volumes.
    pub fn add(&self, stack: &mut Stack, missing: &[(String, String)]) {
        for (name, path) in missing {
            let mount = json!({
                "Type": "volume",
                "Source": self.name_of(&stack.name, name, path),
                "Target": path,
                "VolumeOptions": { "Labels": { STACK_LABEL: stack.name } },
            });
            if let Some(spec) = stack.services.get_mut(name) {
                set_mount(spec, mount);
            }
        }
    }
}

/// The risks of restarting or stopping a service's only task, which has files in anonymous volumes.
pub fn lost_with_task(spec: &Spec, with_files: &[ImmovableMount]) -> Vec<Risk> {
    let name = spec.name();
    let is_single = ServiceVolumes::of(name, spec).replicas == Some(1);
    let paths = paths_with_files(name, with_files).into_iter();
    paths
        .filter(|path| is_single && !spec.is_marked(path, CACHE_LABEL))
        .map(|path| Risk::new(ProblemCode::AnonymousDataLost, describe_loss(name, &path)))
        .collect()
}

fn describe_loss(name: &str, path: &str) -> String {
    format!(
        "{name} has files in an anonymous volume at {path}, which Docker deletes with the task. The new task starts without them, so first save them with `swarmer cp {name}:{path} DIRECTORY`."
    )
}

/// The risks of replacing tasks that have files in anonymous volumes, and warnings of the other anonymous volumes.
pub fn anonymous_volume_problems(
    stack: &Stack,
    plan: &StackPlan,
    images: &ImageVolumes,
    with_files: &[ImmovableMount],
) -> Vec<StackProblem> {
    let mut problems = Vec::new();
    for (name, spec) in long_running(stack) {
        let mut lost = paths_with_files(name, with_files);
        lost.retain(|path| gets_new_tasks(plan, name) && !spec.is_marked(path, CACHE_LABEL));
        for path in &lost | &anonymous_paths(spec, images) {
            let service = name_in_file(name, &stack.name).unwrap_or(name);
            let volume = format!("{service}-{}", path.rsplit('/').next().unwrap_or_default());
            let remedy = format!(
                "add `{volume}:{path}` to the service's `volumes` and `{volume}:` to the top-level `volumes`, or label the service with `{CACHE_LABEL}: {path}` if the data is temporary"
            );
            let (code, what) = if !lost.contains(&path) {
                (
                    ProblemCode::VolumeAnonymous,
                    format!(
                        "{name} has an anonymous volume at {path}, which is not backed up: {remedy}"
                    ),
                )
            } else if is_unnamed(spec, &path) {
                (
                    ProblemCode::DataPerReplica,
                    format!(
                        "Each task of {name} has files in its own anonymous volume at {path}, and every update deletes them. To keep such files, {remedy}."
                    ),
                )
            } else {
                (ProblemCode::AnonymousDataLost, describe_loss(name, &path))
            };
            problems.push(StackProblem {
                subject: Some(path),
                ..StackProblem::warning(code, what).of_service(name.clone())
            });
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(image: &str, mode: &str, mounts: &Value) -> Vec<String> {
        let spec = Spec(json!({
            "Mode": { mode: {} },
            "TaskTemplate": { "ContainerSpec": { "Image": image, "Mounts": mounts } },
        }));
        let stack = Stack {
            name: "shop".into(),
            services: [("shop_db".into(), spec)].into(),
            ..Stack::default()
        };
        let declared = declared_volumes(&json!({ "Volumes": { "/srv/db/data/": {} } }));
        let problems = anonymous_volume_problems(
            &stack,
            &StackPlan::default(),
            &[("postgres".into(), declared)].into(),
            &[],
        );
        assert!(problems.iter().all(|problem| !problem.fails));
        problems.into_iter().map(|problem| problem.what).collect()
    }

    #[test]
    fn a_deploy_names_each_path_that_gets_an_anonymous_volume() {
        let mount =
            |kind, source, target| json!([{ "Type": kind, "Source": source, "Target": target }]);
        for (name, mounts, count) in [
            ("postgres", Value::Null, 1),
            ("postgres", mount("volume", "db", "/srv/db"), 1),
            ("postgres", mount("volume", "db", "/srv/db/data/x"), 1),
            ("postgres", mount("volume", "", "/srv/db/data"), 1),
            ("unknown", mount("volume", "", "/srv/db/data"), 1),
            ("unknown", Value::Null, 0),
            ("postgres", mount("volume", "db", "/srv//db/data/"), 0),
            ("postgres", mount("bind", "/mnt", "/srv/db/data"), 0),
            ("postgres", mount("tmpfs", "", "/srv/db/data"), 0),
        ] {
            let found = warnings(name, "Replicated", &mounts);
            assert_eq!(found.len(), count, "{mounts}");
            for text in found {
                assert!(text.contains("add `db-data:/srv/db/data`"), "{text}");
            }
        }
    }

    #[test]
    fn a_job_that_uses_a_database_image_gets_no_warning() {
        assert!(warnings("postgres", "ReplicatedJob", &Value::Null).is_empty());
    }
}
