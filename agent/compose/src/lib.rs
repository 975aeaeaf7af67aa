//! Converts Compose files into the specifications of Docker's API. It reads two dialects: that of `docker stack
//! deploy`, and that of `docker compose up`. A setting that a Swarm does not support is refused with its line number,
//! or ignored with a note.
//!
//! `project` loads the files of a Compose project, and `translate` adapts the project to a Swarm. `container`, `deploy`
//! and `sections` build the specifications. [`builds`] plans image builds, and [`export`] writes a running service as a
//! Compose file.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::expect_used, clippy::panic))]

#[cfg(test)]
mod plan_tests;

mod budget;
pub mod builds;
mod container;
mod depends_on;
mod deploy;
pub mod export;
mod interpolation;
mod keys;
mod mounts;
mod ports;
mod project;
mod sections;
mod translate;
mod variables;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use self::budget::Budget;
pub use self::deploy::MAX_REPLICAS;
use self::keys::Keys;
pub use self::project::{
    LoadedProject, Project, ReadFile, environment, read_env_file, variable_changes, write_env_file,
};
use self::sections::Sections;
pub use self::translate::{
    Build, Inputs, LocalData, LocalEntry, LocalFiles, MountQuestion, Note, PinnedVolume,
    PortQuestion, SourceData, SourceMount, Translation, mount_key, set_image,
    withhold_declined_ports,
};
pub use keys::bytes;
use swarmer_core::config::diagnostics::Diagnostics;
use swarmer_core::config::error::{ConfigErrors, Problem};
use swarmer_core::config::field::Field;
use swarmer_core::config::yaml::{self, Node, Value};
use swarmer_core::paths;
use swarmer_plan::spec::stack::{KeyPath, Stack};

/// The command whose rules apply to a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    /// `docker stack deploy`
    Stack,
    /// `docker compose up`
    Compose,
}

/// A Compose file, and what it refers to.
pub struct ComposeFile<'a> {
    /// The file's name in error messages.
    pub name: &'a str,
    pub text: &'a str,
    /// The stack's name. It is the prefix of every name in Docker.
    pub stack: &'a str,
    /// The directory against which the relative paths of bind mounts are resolved.
    pub directory: Option<&'a str>,
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// The content of the file at this path.
    pub file: &'a dyn Fn(&str) -> Option<Vec<u8>>,
}

/// Returns the file's top-level `name`.
pub fn name_in_compose_file(text: &str) -> Option<String> {
    let root = yaml::read_stack(text).ok()?;
    Field::root(&root).get("name")?.scalar()
}

impl ComposeFile<'_> {
    pub fn read(&self) -> Result<Stack, ConfigErrors> {
        let mut root = self.parse()?;
        let budget = Budget::default();
        let too_large = |problem| ConfigErrors::of_file(self.name, None, problem);
        let metered = ComposeFile {
            variable: &|name| budget.meter(|| (self.variable)(name)),
            file: &|path| budget.meter(|| (self.file)(path)),
            ..*self
        };
        let mut errors = Diagnostics::default();
        let filled = variables::fill_in(&mut root, metered.variable, &mut errors);
        let errors = RefCell::new(errors);
        let mut stack = metered.stack(&root, &filled, &errors);
        budget.check().map_err(too_large)?;
        let mut errors = errors.into_inner();
        stack.notes = self.notes(errors.take_notes());
        if errors.is_empty() {
            Ok(stack)
        } else {
            Err(errors.locate(self.name, self.text, &[]))
        }
    }

    /// Returns one note for each ignored key, with all its lines.
    fn notes(&self, found: Diagnostics) -> Vec<String> {
        let mut lines: BTreeMap<(String, String), Vec<String>> = BTreeMap::new();
        for note in found.locate(self.name, self.text, &[]).0 {
            let key = note.key.rsplit('.').next().unwrap_or_default().to_owned();
            let line = note.place.map(|place| place.line.to_string());
            let all = lines.entry((key, note.problem.to_string())).or_default();
            all.extend(line);
        }
        let notes = lines.into_iter().map(|((key, what), lines)| {
            let name = if lines.len() == 1 { "line" } else { "lines" };
            format!("{key} ({name} {}) is {what}", lines.join(", "))
        });
        notes.collect()
    }

    fn parse(&self) -> Result<Node, ConfigErrors> {
        yaml::read_stack(self.text)
            .map_err(|(place, problem)| ConfigErrors::of_file(self.name, place, problem))
    }

    fn stack(
        &self,
        root: &Node,
        filled: &BTreeSet<KeyPath>,
        errors: &RefCell<Diagnostics>,
    ) -> Stack {
        let mut keys = Keys::new(Field::root(root), errors);
        // `version` is obsolete, and the caller has already chosen the stack's name.
        keys.skip(&["version", "name"]);
        let sections = Sections::read(self, Dialect::Stack, &mut keys);
        let mut services = BTreeMap::new();
        let mut from_environment = BTreeMap::new();
        let entries = keys.entries("services");
        for (name, field) in &entries {
            let mut external = variables::of_service(filled, name);
            let spec = container::service(name, field.clone(), &sections, &mut external, errors);
            services.insert(sections.full_name(name), spec);
            from_environment.insert(sections.full_name(name), external);
        }
        if services.is_empty() {
            let missing = Problem::Missing {
                expected: "at least one service".to_owned(),
            };
            errors.borrow_mut().add(root.number, "services", missing);
        }
        let mut stack = Stack {
            from_environment,
            ..sections.stack(services)
        };
        depends_on::read(&entries, &mut stack, &sections, errors);
        stack
    }

    /// Finds the line of a key, or of the nearest one above it that the file has.
    pub fn lines(&self) -> impl Fn(&[&str]) -> Option<usize> {
        let lines = yaml::lines(self.text);
        let root = self.parse().map(|root| KeyLines::of(root, &lines));
        let root = root.unwrap_or_default();
        move |path| {
            let mut keys = &root;
            let mut found = None;
            for name in path {
                let Some((line, below)) = keys.0.get(*name) else {
                    break;
                };
                found = line.or(found);
                keys = below;
            }
            found
        }
    }
}

/// The keys of a map, each with its line and the keys below it.
#[derive(Default)]
struct KeyLines(BTreeMap<String, (Option<usize>, KeyLines)>);

impl KeyLines {
    fn of(node: Node, lines: &BTreeMap<u32, usize>) -> Self {
        let Value::Map(entries) = node.value else {
            return Self::default();
        };
        let keys = entries.into_iter().filter_map(|(key, value)| {
            let line = lines.get(&key.number).copied();
            Some((Field::root(&key).scalar()?, (line, Self::of(value, lines))))
        });
        Self(keys.collect())
    }
}
