//! Rule 1: a service, or its successor, must find at the same path the data that it last wrote.

use std::collections::BTreeSet;
use std::path::Path;

use super::questions::Lookup;
use super::record::{ServiceStorage, StackStorage};
use super::{Planner, Purpose, risk};
use crate::problem_code::ProblemCode;
use crate::spec::Spec;
use crate::spec::labels::CACHE_LABEL;
use crate::spec::storage::{Mount, Source};
use crate::stacks::stack_changes::{StackProblem, name_in_file};

/// Data that a service no longer finds.
struct Loss {
    service: String,
    path: String,
    source: Source,
    /// What the service finds there instead, if anything is mounted.
    instead: Option<Source>,
}

/// The innermost mount that contains `path`.
fn mount_with<'m>(mounts: &'m [Mount], path: &str) -> Option<&'m Mount> {
    mounts
        .iter()
        .filter(|mount| !mount.path.is_empty() && Path::new(path).starts_with(&mount.path))
        .max_by_key(|mount| mount.path.len())
}

impl Planner<'_> {
    pub(super) fn lost_data(&self) -> Vec<StackProblem> {
        let own = self.losses(&self.change.stack, &self.before);
        let mut problems: Vec<_> = own.iter().map(|loss| self.describe(loss, None)).collect();
        // A project that has a staging stack too continues only one of them.
        let predecessors = self.change.predecessors.iter();
        let closest = predecessors
            .map(|stack| (stack, self.losses(stack, &self.facts.storage_of(stack))))
            .min_by_key(|(stack, losses)| (losses.len(), stack.len()));
        if let Some((stack, losses)) = closest {
            problems.extend(losses.iter().map(|loss| self.describe(loss, Some(stack))));
        }
        problems
    }

    /// What the change's services would not find of the `storage` of `stack`.
    fn losses(&self, stack: &str, storage: &StackStorage) -> Vec<Loss> {
        let own_name = |name: &str| match name_in_file(name, stack) {
            Some(short) => format!("{}_{short}", self.change.stack),
            None => name.to_owned(),
        };
        let known: BTreeSet<String> = storage.services.keys().map(|name| own_name(name)).collect();
        let is_added = |spec: &&Spec| {
            self.change.purpose != Purpose::Operation
                && self.present(spec.name()).is_none()
                && !known.contains(spec.name())
        };
        let mut losses = Vec::new();
        for (name, old) in &storage.services {
            let name = own_name(name);
            if let Some(spec) = self.after.get(&name) {
                losses.extend(self.not_found_by(spec, old));
            } else if self.is_gone(&name) {
                let successors = (self.after.values().filter(is_added))
                    .filter(|spec| ServiceStorage::of(spec, None).succeeds(old));
                let each = successors.map(|spec| self.not_found_by(spec, old));
                losses.extend(each.min_by_key(Vec::len).unwrap_or_default());
            }
        }
        losses
    }

    /// Compares the old and the new view of the files at each path where either has a mount.
    fn not_found_by(&self, spec: &Spec, old: &ServiceStorage) -> Vec<Loss> {
        let mounts = spec.all_mounts();
        let all = old.mounts.iter().chain(&mounts);
        let paths: BTreeSet<&str> = all.map(|mount| mount.path.as_str()).collect();
        let losses = paths.iter().filter_map(|path| {
            let written = mount_with(&old.mounts, path)?;
            let wanted = mount_with(&mounts, path);
            // The label gives up the volume that was generated in place of an anonymous one.
            let is_given_up = spec.is_marked(&written.path, CACHE_LABEL)
                && wanted.is_none_or(|mount| mount.source == Source::Anonymous);
            let is_lost = written.is_storage
                && written.source != Source::Anonymous
                && wanted.map(|mount| Lookup::at(mount, path)) != Some(Lookup::at(written, path))
                && !is_given_up
                && self.holds_data(old, written, path, paths.iter().copied());
            is_lost.then(|| Loss {
                service: spec.name().to_owned(),
                path: (*path).to_owned(),
                source: written.source.clone(),
                instead: wanted.map(|mount| mount.source.clone()),
            })
        });
        losses.collect()
    }

    fn describe(&self, loss: &Loss, predecessor: Option<&str>) -> StackProblem {
        let Loss {
            service,
            path,
            source,
            instead,
        } = loss;
        let effect = match instead {
            Some(other) if other != source => format!(
                "{service} would start with {other} at {path}, instead of the data in {source}."
            ),
            _ => format!("{service} would no longer find the data of {source} at {path}."),
        };
        let is_rollback = self.change.purpose == Purpose::Rollback;
        let remedy = match (predecessor, source) {
            (Some(stack), _) => format!(
                "This project was deployed as {stack}, which keeps that data. To continue that stack, add `--name {stack}`. For a separate one, add `--name {}`.",
                self.change.stack
            ),
            _ if is_rollback => "That data is kept. To go on using it, deploy the earlier version with the present volumes instead.".to_owned(),
            (None, Source::Volume(name)) => format!(
                "That data is kept. To go on using it, mount a volume with `name: {name}` as before."
            ),
            (None, _) => "That data is kept. To go on using it, mount it as before.".to_owned(),
        };
        let code = if is_rollback {
            ProblemCode::VolumeAbandoned
        } else {
            ProblemCode::VolumeReplaced
        };
        risk(code, service, path, format!("{effect} {remedy}"))
    }
}
