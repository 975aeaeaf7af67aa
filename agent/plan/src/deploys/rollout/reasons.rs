//! Says what a deploy waits for, and why it has failed.

use super::super::readiness::{Readiness, Stage};
use super::commands::COMMAND_FAILED;
use super::{CHANGED_OUTSIDE, Failure, REMOVED_OUTSIDE, STOPPED_OUTSIDE, Services};

pub(super) fn with_cause(text: String, readiness: &Readiness) -> String {
    match &readiness.cause {
        Some((_, cause)) => format!("{text}: {cause}"),
        None => text,
    }
}

fn blame(name: &str, readiness: &Readiness, failure: Failure) -> Failure {
    Failure {
        service: Some(name.to_owned()),
        task: readiness.cause.as_ref().map(|(task, _)| task.clone()),
        ..failure
    }
}

pub(super) fn failure(services: &Services) -> Option<Failure> {
    let failures = services.iter().filter_map(|(name, (readiness, _))| {
        let what = readiness.failure?;
        let failure = Failure {
            is_outside_change: [CHANGED_OUTSIDE, REMOVED_OUTSIDE, STOPPED_OUTSIDE].contains(&what),
            is_of_command: what == COMMAND_FAILED,
            ..Failure::new(with_cause(format!("{name} {what}"), readiness))
        };
        Some(blame(name, readiness, failure))
    });
    failures.min_by_key(|failure| !failure.is_outside_change)
}

pub(super) fn missing(services: &Services) -> Vec<String> {
    // Services that only have to keep running are not worth mentioning while the deploy waits for others.
    let is_settling = |(readiness, is_job): &(Readiness, bool)| {
        readiness.stage >= Stage::Healthy && !is_job && readiness.cause.is_none()
    };
    let has_others = services
        .values()
        .any(|service| service.0.stage < Stage::Finished && !is_settling(service));
    let unfinished = services.iter();
    let unfinished = unfinished.filter(|(_, service)| {
        service.0.stage < Stage::Finished && !(has_others && is_settling(service))
    });
    let texts = unfinished.map(|(name, (readiness, _))| {
        with_cause(format!("{name}: {}", readiness.missing), readiness)
    });
    texts.collect()
}

pub(super) fn timeout(services: &Services, waiting: &[String]) -> Failure {
    let failure = if waiting.is_empty() {
        Failure::timeout("not all services had been written to the Swarm")
    } else {
        Failure::timeout(&waiting.join("; "))
    };
    let unfinished = services.iter();
    let unfinished = unfinished.filter(|(_, (readiness, _))| readiness.stage < Stage::Finished);
    match unfinished.min_by_key(|(_, (readiness, _))| (readiness.cause.is_none(), readiness.stage))
    {
        Some((name, (one, _))) => blame(name, one, failure),
        None => failure,
    }
}
