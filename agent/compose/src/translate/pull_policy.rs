//! The key `pull_policy`.

use std::collections::BTreeSet;

use super::context::{Context, Service};

/// Returns the services that want the newest image at each deploy, from a registry or a new build.
pub(super) fn read(context: &Context<'_>, services: &[Service<'_>]) -> BTreeSet<String> {
    let pulled = services.iter().filter(|service| {
        let Some(field) = service.field.get("pull_policy") else {
            return false;
        };
        let policy = field.scalar().unwrap_or_default();
        let is_built = service.build_context.is_some();
        let is_periodic = ["daily", "weekly", "refresh"].contains(&policy.as_str()) || policy.starts_with("every_");
        let warn = |what: &str| context.notes.warn(service.name, format!("pull_policy {policy} {what}"));
        match policy.as_str() {
            "" | "missing" | "if_not_present" => false,
            "build" => is_built,
            "always" if !is_built => true,
            "never" if is_built => false,
            "never" => {
                warn("is ignored: a node that lacks the image pulls it, and a running service keeps its image");
                false
            }
            _ if is_built && (is_periodic || policy == "always") => {
                warn("is ignored: a service with `build` is built. To pull its base images, set `build.pull` and `pull_policy: build`");
                false
            }
            _ if is_periodic => {
                warn("works like always: each deploy looks for a newer image");
                true
            }
            _ => {
                let expected = "always, never, missing, build, daily, weekly or every_DURATION";
                context.errors.borrow_mut().wrong(&field, expected);
                false
            }
        }
    });
    pulled.map(Service::full_name).collect()
}
