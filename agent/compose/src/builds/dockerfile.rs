//! Reads from a Dockerfile the images and the context paths that it names. BuildKit does the real parsing, so text
//! that is not understood here is skipped and is never an error.

use std::collections::{BTreeMap, BTreeSet};

use super::dockerignore::{Dockerignore, clean};
use crate::interpolation::fill;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Dockerfile {
    /// The images in `FROM` and `COPY --from`, without the file's own stages.
    pub images: BTreeSet<String>,
    /// The context paths in `COPY`, `ADD` and bind mounts.
    sources: BTreeSet<String>,
}

impl Dockerfile {
    pub fn parse(text: &str, args: &BTreeMap<String, String>) -> Self {
        let mut found = Self::default();
        let mut variables = BTreeMap::new();
        let mut stages = BTreeSet::from(["scratch".to_owned()]);
        for line in instructions(text) {
            let mut words = line.split_whitespace();
            let instruction = words.next().unwrap_or_default().to_uppercase();
            let words = words.map(|word| expand(word, &variables));
            let (flags, words): (Vec<_>, Vec<_>) = words.partition(|word| word.starts_with("--"));
            let from = flags.iter().find_map(|flag| flag.strip_prefix("--from="));
            let mut image = |name: &str| {
                if !stages.contains(&name.to_lowercase()) && name.parse::<usize>().is_err() {
                    found.images.insert(name.to_owned());
                }
            };
            match (instruction.as_str(), words.as_slice(), from) {
                ("ARG", _, _) => {
                    for word in &words {
                        let (name, default) = word.split_once('=').unwrap_or((word.as_str(), ""));
                        let value = args.get(name).map_or(default, String::as_str);
                        if !value.is_empty() {
                            variables.insert(name.to_owned(), value.to_owned());
                        }
                    }
                }
                ("FROM", [name, rest @ ..], _) => {
                    image(name);
                    stages.extend(rest.get(1).map(|stage| stage.to_lowercase()));
                }
                ("COPY", _, Some(name)) => image(name),
                ("COPY" | "ADD", [sources @ .., _], None) => {
                    let sources = sources.iter().flat_map(|word| word.split(','));
                    let sources = sources.filter(|word| !matches!(*word, "" | "["));
                    let sources = sources.map(|word| clean(word.trim_start_matches('[')));
                    found.sources.extend(sources);
                }
                ("RUN", _, _) => found.sources.extend(flags.iter().filter_map(|f| bound(f))),
                _ => {}
            }
        }
        found.images.remove("");
        found
    }

    pub fn copies_everything(&self) -> bool {
        self.sources.contains("")
    }

    /// Whether an instruction names this directory of the context, or a path below it.
    pub fn names(&self, directory: &str) -> bool {
        let depth = directory.split('/').count();
        self.sources.iter().any(|source| {
            let parts: Vec<&str> = source.split('/').take(depth).collect();
            let start = parts.join("/");
            // A bare `*` stands for everything, like `.`.
            let is_pattern = parts.len() == depth && parts.last() != Some(&"*");
            start == directory
                || is_pattern
                    && Dockerignore::parse(&format!("/{start}"))
                        .is_ok_and(|pattern| pattern.ignores(directory))
        })
    }
}

/// The context path of a `--mount` flag.
fn bound(flag: &str) -> Option<String> {
    let options = flag.strip_prefix("--mount=")?;
    let value = |key: &str| {
        options
            .split(',')
            .find_map(|option| option.strip_prefix(key))
    };
    let source = value("source=").or_else(|| value("src="))?;
    value("from=").is_none().then(|| clean(source))
}

/// Joins continued lines, and drops comments and the bodies of here-documents.
fn instructions(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut current = String::new();
    let mut lines = text.lines().map(str::trim);
    while let Some(line) = lines.next() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(start) = line.strip_suffix('\\') {
            current.push_str(start);
            continue;
        }
        current.push_str(line);
        let words = current.split_whitespace();
        for end in words.filter_map(|word| word.strip_prefix("<<")) {
            let end = end.trim_matches(['-', '"', '\'']);
            if end.starts_with(char::is_alphabetic) {
                lines.find(|line| *line == end);
            }
        }
        all.push(std::mem::take(&mut current));
    }
    all
}

/// Removes quotes, and fills in variables. A word with a form that only BuildKit knows ends at its first `$`.
fn expand(word: &str, variables: &BTreeMap<String, String>) -> String {
    let word = word.replace(['"', '\''], "");
    match fill(&word, &|name| variables.get(name).cloned()) {
        Ok(filled) => filled.text,
        Err(_) => word.split('$').next().unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_images_are_found_through_arguments_and_stages() {
        let args = BTreeMap::from([("BASE".to_owned(), "r:5000/base:1".to_owned())]);
        for (text, images) in [
            ("ARG BASE\nFROM ${BASE}", &["r:5000/base:1"][..]),
            ("ARG BASE=x\nfrom $BASE", &["r:5000/base:1"]),
            ("ARG V=\"3\"\nFROM a:$V-${W:-slim}", &["a:3-slim"]),
            ("FROM --platform=$P a AS One\nFROM one", &["a"]),
            ("FROM \\\n# note\n a\nCOPY --from=0 x y", &["a"]),
            ("FROM scratch\nCOPY --from=b:2 x y", &["b:2"]),
            ("FROM a\nRUN python <<EOF\nfrom os import x\nEOF", &["a"]),
            ("FROM $UNSET\nFROM\nCOPY\n$", &[]),
        ] {
            let found = Dockerfile::parse(text, &args).images;
            assert_eq!(found.iter().collect::<Vec<_>>(), images, "{text}");
        }
    }

    #[test]
    fn a_directory_is_named_only_explicitly() {
        for (text, is_named) in [
            ("COPY . /data", false),
            ("COPY database /x", false),
            ("COPY data*/ /seed/", true),
            ("COPY dat?/*.sql /seed/", true),
            ("COPY */*.csproj *.json ./", false),
            ("COPY --from=one data /x", false),
            ("COPY --chown=1 a ./data/ /x", true),
            ("ADD [\"data/seed.json\", \"/x\"]", true),
            ("RUN --mount=type=bind,source=data,target=/x ls", true),
        ] {
            let file = Dockerfile::parse(text, &BTreeMap::new());
            assert_eq!(file.names("data"), is_named, "{text}");
        }
    }
}
