//! The risks of a release that exchanges a service's data, or gives it a second writer (safety.md, V10).

use std::collections::{BTreeMap, BTreeSet};

use crate::problem_code::ProblemCode;
use crate::spec::Spec;
use crate::spec::pins::ServiceVolumes;
use crate::spec::stack::Stack;
use crate::spec::views::MountView;
use crate::stacks::stack_changes::{Act, StackPlan, StackProblem};

/// The mounts of local volumes and host directories in which a service keeps data.
fn data_mounts(spec: &Spec) -> impl Iterator<Item = MountView<'_>> {
    let volumes = ServiceVolumes::of("", spec).writes;
    let directories = spec.host_directories();
    spec.unmarked_mounts().filter(move |mount| {
        volumes.contains(mount.source()) || directories.contains(&mount.source())
    })
}

fn sources<'s>(specs: impl Iterator<Item = &'s Spec>) -> BTreeSet<&'s str> {
    specs
        .flat_map(|spec| spec.mounts())
        .map(MountView::source)
        .collect()
}

/// The risks of mounting new data where the stack has had other data, which no service keeps. `is_checked` exempts a
/// pair of the old and the new mount.
pub fn replaced_data(
    stack: &Stack,
    present: &BTreeMap<String, Spec>,
    plan: &StackPlan,
    is_checked: impl Fn(MountView<'_>, MountView<'_>) -> bool,
) -> Vec<StackProblem> {
    let left = plan
        .services
        .iter()
        .filter(|service| service.act == Act::Leave);
    let left = left.filter_map(|service| present.get(&service.name));
    let kept = sources(stack.services.values().chain(left));
    let earlier = sources(present.values());
    let dropped: Vec<MountView> = present
        .values()
        .flat_map(data_mounts)
        .filter(|mount| !kept.contains(mount.source()))
        .collect();
    let mut risks = Vec::new();
    for (name, spec) in &stack.services {
        for new in data_mounts(spec).filter(|mount| !earlier.contains(mount.source())) {
            let old = dropped
                .iter()
                .find(|old| old.target() == new.target() && !is_checked(**old, new));
            risks.extend(old.map(|old| {
                let what = format!(
                    "{name} starts with {} at {}, instead of the data in {}.",
                    new.source(),
                    new.target(),
                    old.source()
                );
                risk(ProblemCode::VolumeReplaced, name, what)
            }));
        }
    }
    risks
}

/// The risks of a stack file that lets a service's only container share its data with a second one.
pub fn added_writers(stack: &Stack, present: &BTreeMap<String, Spec>) -> Vec<StackProblem> {
    let has_several = |spec: &Spec| {
        let service = ServiceVolumes::of("", spec);
        service
            .replicas
            .map(|replicas| replicas > 1 || service.starts_first)
    };
    let risks = stack.services.iter().filter_map(|(name, spec)| {
        let before = present.get(name)?;
        let written: Vec<&str> = data_mounts(before).map(MountView::source).collect();
        let data = data_mounts(spec).map(MountView::source).find(|source| written.contains(source))?;
        (has_several(before) == Some(false) && has_several(spec) == Some(true)).then(|| {
            let what = format!(
                "Two containers of {name} would write to {data} at the same time. That corrupts most databases. Keep one replica and the order stop-first, or label the mount with swarmer.shared."
            );
            risk(ProblemCode::WriterAdded, name, what)
        })
    });
    risks.collect()
}

fn risk(code: ProblemCode, service: &str, what: String) -> StackProblem {
    StackProblem::warning(code, what).of_service(service)
}
