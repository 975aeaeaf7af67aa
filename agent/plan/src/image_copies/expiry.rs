//! Decides which copies expire.

use std::collections::{BTreeMap, BTreeSet};

use super::stack_of;
use crate::deploys::History;
use crate::spec::Service;
use crate::spec::image_copy::{copy_repository, is_copy_repository, repository_of_copy};

/// Returns the repositories of the copies that no history and no service needs. `services` is Docker's list, whose
/// previous specifications count too. A deploy enters the history before it copies, so no copy expires half made.
pub fn expired<'r>(
    repositories: impl Iterator<Item = &'r str>,
    histories: &BTreeMap<String, History>,
    services: &[Service],
) -> Vec<&'r str> {
    let deployed = histories.iter().flat_map(|(stack, history)| {
        let images = history
            .deploys
            .iter()
            .flat_map(|deploy| deploy.images.values());
        images.map(move |image| (stack.as_str(), image.as_str()))
    });
    let running = services
        .iter()
        .flat_map(Service::both_specs)
        .map(|spec| (stack_of(spec), spec.image()));
    let needed = deployed.chain(running).filter_map(|(stack, image)| {
        let named = repository_of_copy(image).map(str::to_owned);
        named.or_else(|| copy_repository(stack, image))
    });
    let needed: BTreeSet<String> = needed.collect();
    let copies = repositories.filter(|repository| is_copy_repository(repository));
    copies
        .filter(|repository| !needed.contains(*repository))
        .collect()
}
