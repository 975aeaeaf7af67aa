//! Each test loads a project from files in memory, and translates it.

mod backends;
mod changes;
mod services;
mod storage;
mod variables;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmer_plan::spec::choices::ImageFacts;

use super::*;
use crate::Project;

const HOME: &str = "/home/ann";

/// A project in `directory`, whose files have paths relative to it. A path that ends with `/` is a directory.
struct Case {
    directory: &'static str,
    files: BTreeMap<String, String>,
    choices: Choices,
    stored: Option<BTreeMap<String, String>>,
    has_ipvs: bool,
    images: BTreeMap<String, ImageFacts>,
    deployed: BTreeMap<String, String>,
}

impl Case {
    fn new(compose: &str) -> Self {
        Self {
            directory: "/home/ann/shop",
            files: [("compose.yaml".to_owned(), compose.to_owned())].into(),
            choices: Choices::default(),
            stored: None,
            has_ipvs: true,
            images: BTreeMap::new(),
            deployed: BTreeMap::new(),
        }
    }

    /// A project with the service `web`, which has an image and these keys. They are in line 2.
    fn web(keys: &str) -> Self {
        Self::new(&format!("services:\n  web: {{image: nginx, {keys}}}\n"))
    }

    fn with(mut self, files: &[(&str, &str)]) -> Self {
        let files = files
            .iter()
            .map(|(path, text)| ((*path).to_owned(), (*text).to_owned()));
        self.files.extend(files);
        self
    }

    fn absolute(&self) -> impl Iterator<Item = (String, &String, bool)> {
        self.files.iter().map(|(path, text)| {
            let absolute = names::normalized(&names::join(self.directory, path));
            (absolute, text, path.ends_with('/'))
        })
    }

    fn translate(&self) -> Result<Translation, String> {
        let variable = |name: &str| match name {
            "HOME" => Some(HOME.to_owned()),
            "TOKEN" => Some("from the shell".to_owned()),
            _ => None,
        };
        let project = Project {
            stored: self.stored.as_ref(),
            working_directory: self.directory,
            files: &[],
            env_files: &[],
            profiles: &[],
            name: Some("shop"),
            project_directory: None,
            variable: &variable,
            file: &|path| Ok(self.read(path).ok()),
        };
        let inputs = Inputs {
            files: self,
            variable: &variable,
            choices: &self.choices,
            has_ipvs: self.has_ipvs,
            reserved_ports: &[(53, "the agent".to_owned())].into(),
            images: &self.images,
            deployed: &self.deployed,
        };
        let translation = project.load().and_then(|loaded| loaded.translate(&inputs));
        translation.map_err(|errors| errors.to_string())
    }

    fn done(&self) -> Translation {
        self.translate().unwrap()
    }
}

impl LocalFiles for Case {
    fn entry(&self, path: &str) -> Result<Option<LocalEntry>, String> {
        Ok(self.absolute().find_map(|(known, text, is_directory)| {
            Some(match names::below(&known, path)? {
                "" if !is_directory => LocalEntry::File {
                    bytes: text.len() as u64,
                    is_executable: text.starts_with("#!"),
                },
                _ => LocalEntry::Directory,
            })
        }))
    }

    fn list(&self, path: &str, limit: usize) -> Result<Vec<String>, String> {
        if path.ends_with("/locked") {
            return Err("permission denied".to_owned());
        }
        let names = self.absolute().filter_map(|(known, ..)| {
            let name = names::below(&known, path)?.split('/').next()?;
            (!name.is_empty()).then(|| name.to_owned())
        });
        let names: BTreeSet<String> = names.collect();
        Ok(names.into_iter().take(limit).collect())
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        let found = self.absolute().find(|(known, ..)| known == path);
        found
            .map(|(_, text, _)| text.clone().into_bytes())
            .ok_or_else(|| "no such file".to_owned())
    }

    /// Files below `private` have mode 0600, and those named `chowned` belong to a container's user.
    fn mode_and_owner(&self, path: &str) -> Option<(u32, u32)> {
        let mode = if path.contains("/private/") {
            0o600
        } else {
            0o644
        };
        Some((mode, if path.contains("chowned") { 999 } else { 1000 }))
    }

    fn stays_inside(&self, path: &str, _: &str) -> bool {
        !path.ends_with("/link-to-home")
    }
}

impl Translation {
    /// The value at a JSON pointer in a service's specification, in which `C` stands for its container.
    fn at(&self, service: &str, pointer: &str) -> Value {
        let pointer = pointer.replace("/C/", "/TaskTemplate/ContainerSpec/");
        let spec = &self.stack.services[&format!("shop_{service}")];
        spec.pointer(&pointer).cloned().unwrap_or_default()
    }

    fn lines(&self) -> String {
        let lines: Vec<String> = self.notes.iter().map(Note::to_string).collect();
        lines.join("\n")
    }
}
