//! Resolves the images of a stack to digests, and reports those that a registry does not provide.

use futures_util::future::join_all;
use serde_json::Value;

use super::local::LocalEngine;
use super::specs::registry_of;
use super::stack_files::text;
use super::stacks::{Found, StackOptions};
use swarmer_core::config::{IMAGE_LABEL, Stack};
use swarmer_core::plan::docker::json::{container_spec, string};
use swarmer_core::plan::docker::stack_changes::{StackPlan, StackProblem};

impl LocalEngine {
    /// Gives each image its digest.
    pub(super) async fn pin_images(
        &self,
        stack: &mut Stack,
        found: &Found,
        options: &StackOptions,
        plan: &mut StackPlan,
    ) {
        let is_asked = |(name, spec): &(&String, &mut Value)| {
            let stays = found.service(name).is_some_and(|one| one["Spec"] == **spec);
            let image = &container_spec(spec)["Image"];
            // Whoever carries a deploy out has what its plan has found.
            let is_known = options.go_on.is_some() && text(image).contains('@');
            !stays && !is_known
        };
        let asked = stack.services.iter_mut().filter(is_asked);
        let pinned = asked.map(async |(name, spec)| {
            let login = options.login(spec);
            let problem = self.pin_image(spec, login).await;
            (name, spec, problem)
        });
        let pinned = join_all(pinned).await;
        for (name, spec, problem) in pinned {
            let host = registry_of(string(&spec["Labels"][IMAGE_LABEL]));
            if options.logins.contains_key(host) {
                plan.logins.insert(host.to_owned());
            }
            let Some(error) = problem else { continue };
            let why = error.reason();
            if is_refused(&why) {
                plan.want_login.insert(host.to_owned());
            }
            let image = text(&container_spec(spec)["Image"]);
            let what = format!("cannot find image {image} in registry {host}: {why}");
            keep_digest(spec, found.service(name).map(|one| &one["Spec"]));
            // Several services may have one image.
            if plan.problems.iter().any(|problem| problem.what == what) {
                continue;
            }
            plan.problems.push(StackProblem {
                fails: options.back.is_some() && (is_refused(&why) || is_unknown(&why)),
                ..StackProblem::warning(what)
            });
        }
    }
}

/// Whether a registry wants to know who asks.
fn is_refused(why: &str) -> bool {
    let why = why.to_lowercase();
    let words = [
        "unauthorized",
        "authentication required",
        "no basic auth",
        "denied",
    ];
    words.iter().any(|word| why.contains(word))
}

/// Whether a registry has answered that it does not have the image.
fn is_unknown(why: &str) -> bool {
    why.contains("manifest unknown") || why.contains("not found")
}

/// What the registry can't tell now, the running service may know.
fn keep_digest(spec: &mut Value, present: Option<&Value>) {
    let Some(present) = present else { return };
    if present["Labels"][IMAGE_LABEL] == spec["Labels"][IMAGE_LABEL] {
        let image = &container_spec(present)["Image"];
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.clone();
        let platforms = &present["TaskTemplate"]["Placement"]["Platforms"];
        spec["TaskTemplate"]["Placement"]["Platforms"] = platforms.clone();
    }
}
