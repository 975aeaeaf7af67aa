//! The files of a project. The nodes of each file get a range of numbers of their own, so that a number in the
//! merged tree identifies a file and a line.

use swarmer_core::config::error::{ConfigError, ConfigErrors, Place, Problem};
use swarmer_core::config::yaml::{self, MAX_NODES, Node, Tags};

#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The name and the text of each file.
    files: Vec<(String, String)>,
    pub(super) tags: Tags,
}

impl Sources {
    pub(super) fn count(&self) -> usize {
        self.files.len()
    }

    pub(super) fn parse(&mut self, name: String, text: String) -> Result<Node, ConfigErrors> {
        let first = u32::try_from(self.files.len()).unwrap_or_default() * MAX_NODES;
        match yaml::read_with_tags(&text, first) {
            Ok((root, tags)) => {
                self.tags.extend(tags);
                self.files.push((name, text));
                Ok(root)
            }
            Err((place, problem)) => Err(ConfigErrors::of_file(name, place, problem)),
        }
    }

    pub(super) fn locate(&self, number: u32) -> (String, Option<Place>) {
        let index = usize::try_from(number / MAX_NODES).unwrap_or(usize::MAX);
        let found = self.files.get(index);
        let found =
            found.map(|(name, text)| (name.clone(), yaml::locate(text, number % MAX_NODES)));
        found.unwrap_or_default()
    }

    pub(super) fn error(&self, number: u32, key: &str, problem: Problem) -> ConfigErrors {
        let (file, place) = self.locate(number);
        ConfigErrors(vec![ConfigError {
            file,
            place,
            key: key.to_owned(),
            problem,
        }])
    }
}
