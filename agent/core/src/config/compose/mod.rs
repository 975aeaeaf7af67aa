//! Compose files, read as `docker stack deploy` reads them, into what Docker's API takes. What a Swarm
//! can't do is refused with its line, or noted if nobody misses it.

mod container;
mod depends_on;
mod deploy;
mod keys;
mod mounts;
mod ports;
mod sections;
mod variables;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::keys::Keys;
use self::sections::Sections;
use super::diagnostics::Diagnostics;
use super::error::{ConfigError, ConfigErrors, Problem};
use super::field::Field;
use super::yaml::{self, Node};

pub use self::depends_on::Condition;

/// A key with the keys above it, such as `environment`, `DATABASE_URL`.
pub type KeyPath = Vec<String>;

/// With it Docker knows a stack's services, networks, configs and secrets.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The image as the file names it; the service's own has a digest.
pub const IMAGE_LABEL: &str = "com.docker.stack.image";

/// A Compose file, and what it refers to.
pub struct ComposeFile<'a> {
    /// As errors call it.
    pub name: &'a str,
    pub text: &'a str,
    /// The stack's name. It begins the names of all that the file makes.
    pub stack: &'a str,
    /// Where relative paths of bind mounts begin.
    pub folder: Option<&'a str>,
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// The content of the file at this path.
    pub file: &'a dyn Fn(&str) -> Option<Vec<u8>>,
}

/// What a Compose file makes, by its name in Docker, as Docker's API takes it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stack {
    pub name: String,
    pub services: BTreeMap<String, Value>,
    pub networks: BTreeMap<String, Value>,
    /// They must exist.
    pub external_networks: BTreeSet<String>,
    pub configs: BTreeMap<String, StackFile>,
    pub secrets: BTreeMap<String, StackFile>,
    /// What the file says in vain.
    pub notes: Vec<String>,
    /// For each dependent service, its dependencies and their conditions. Names are as in `services`.
    #[serde(default)]
    pub depends_on: BTreeMap<String, BTreeMap<String, Condition>>,
    /// For each service, the keys whose values come from a variable or an env file. A service is missing if
    /// that is unknown, as in a stack that version 0.2.0 stored.
    #[serde(default)]
    pub from_environment: BTreeMap<String, BTreeSet<KeyPath>>,
}

/// The content of a config or secret, and the rest of its specification.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StackFile {
    pub spec: Value,
    #[serde(with = "content")]
    pub content: Vec<u8>,
    /// The one that is in the Swarm stays, whatever its content.
    #[serde(default)]
    pub keeps: bool,
}

/// In base64, as Docker's API has it.
mod content {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(content: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&STANDARD.encode(content))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(from)?;
        STANDARD.decode(text).map_err(D::Error::custom)
    }
}

/// What the file itself calls its stack.
#[must_use]
pub fn name_in_compose_file(text: &str) -> Option<String> {
    let root = yaml::read(text).ok()?;
    Field::root(&root).get("name")?.scalar()
}

impl ComposeFile<'_> {
    pub fn read(&self) -> Result<Stack, ConfigErrors> {
        let mut root = self.parse()?;
        let mut errors = Diagnostics::default();
        let filled = variables::fill_in(&mut root, self.variable, &mut errors);
        let errors = RefCell::new(errors);
        let mut stack = self.stack(&root, &filled, &errors);
        let mut errors = errors.into_inner();
        stack.notes = self.notes(errors.take_notes());
        match errors.is_empty() {
            true => Ok(stack),
            false => Err(errors.locate(self.name, self.text, &[])),
        }
    }

    /// One for each key, with all its lines.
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
        yaml::read(self.text).map_err(|(place, problem)| {
            ConfigErrors(vec![ConfigError {
                file: self.name.to_owned(),
                place,
                key: String::new(),
                problem,
            }])
        })
    }

    fn stack(&self, root: &Node, filled: &[KeyPath], errors: &RefCell<Diagnostics>) -> Stack {
        let mut keys = Keys::new(Field::root(root), errors);
        // The one is Docker's past, and the other is `stack`, unless somebody has chosen another.
        keys.skip(&["version", "name"]);
        let sections = Sections::read(self, &mut keys);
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
        Stack {
            depends_on: depends_on::read(&entries, &services, &sections, errors),
            from_environment,
            ..sections.stack(services)
        }
    }

    /// Finds the line of a key, or of the nearest one above it that the file has.
    pub fn lines(&self) -> impl Fn(&[&str]) -> Option<usize> {
        let root = self.parse().ok();
        move |path| {
            let mut field = Field::root(root.as_ref()?);
            for name in path {
                match field.get(name) {
                    Some(inner) => field = inner,
                    None => break,
                }
            }
            if field.path.is_empty() {
                return None;
            }
            Some(yaml::locate(self.text, field.place())?.line)
        }
    }
}
