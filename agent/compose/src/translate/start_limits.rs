//! When a new container has used up the tries of its health check, so that Compose would call it unhealthy.

use std::collections::BTreeMap;

use swarmer_plan::spec::choices::HealthTiming;

use super::context::{Context, Service};

const SECOND: u64 = 1_000_000_000;
const DEFAULT_INTERVAL: u64 = 30 * SECOND;
const DEFAULT_RETRIES: u64 = 3;
/// A check with a few quick tries must not fail every deploy on a busy node.
const SHORTEST: u64 = 30 * SECOND;

/// Returns milliseconds, by the services' names in Docker. The services must still have their own start periods.
pub(super) fn of(context: &Context<'_>, services: &[Service<'_>]) -> BTreeMap<String, u64> {
    let limits = services.iter().filter_map(|service| {
        let check = &service.spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"];
        let image = context.inputs.images.get(&service.full_name());
        let inherited = image.and_then(|image| image.health_check);
        if check["Test"][0] == "NONE" || !service.has_health_check() && inherited.is_none() {
            return None;
        }
        let timing = HealthTiming::of(check, inherited.unwrap_or_default());
        let or = |value: u64, default| Some(value).filter(|set| *set > 0).unwrap_or(default);
        // Docker's default timeout of 30 s does not count, because nearly all checks fail at once.
        let one_try = or(timing.interval, DEFAULT_INTERVAL).saturating_add(timing.timeout);
        let tries = or(timing.retries, DEFAULT_RETRIES).saturating_add(1);
        let limit = one_try
            .saturating_mul(tries)
            .saturating_add(timing.start_period);
        Some((service.full_name(), limit.max(SHORTEST) / 1_000_000))
    });
    limits.collect()
}
