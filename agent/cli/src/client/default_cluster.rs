//! The default cluster: the one that commands use after `swarmer login` when no option names another.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::operator_files::{self, OperatorFiles};
use crate::failure::Failure;
use swarmer_runtime::disk;

/// In `~/.swarmer`. No cluster name contains a dot, so no cluster's directory has this name.
const FILE: &str = "default.json";

#[derive(Serialize, Deserialize)]
struct Choice {
    version: u32,
    /// `STACK:DC`, or an absolute path.
    cluster: String,
}

/// The clusters that this user is logged in to.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    /// Each as `STACK:DC`, sorted.
    pub(crate) clusters: Vec<String>,
    /// What `swarmer use` has stored.
    pub(crate) chosen: Option<String>,
}

impl Logins {
    pub(crate) fn read() -> Result<Self, Failure> {
        let Ok(root) = operator_files::root() else {
            return Ok(Self::default());
        };
        Ok(Self {
            clusters: clusters_in(&root),
            chosen: read_choice(&root.join(FILE))?,
        })
    }

    /// Never guesses among several clusters, and never falls back from the chosen one to another.
    pub(crate) fn default_cluster(&self) -> Result<Option<String>, Failure> {
        match (&self.chosen, self.clusters.as_slice()) {
            (Some(chosen), all) if !chosen.contains('/') && !all.contains(chosen) => {
                Err(Failure::new(
                    format!(
                        "the default cluster is {chosen}, but you are no longer logged in to it"
                    ),
                    "Log in again with `swarmer login ADDRESS`, or choose another cluster with `swarmer use STACK:DC`.",
                ))
            }
            (Some(cluster), _) | (None, [cluster]) => Ok(Some(cluster.clone())),
            (None, []) => Ok(None),
            (None, several) => Err(Failure::new(
                format!(
                    "you are logged in to several clusters: {}",
                    several.join(", ")
                ),
                "Choose the default with `swarmer use STACK:DC`, or add --cluster STACK:DC to this command.",
            )),
        }
    }
}

/// Stores the user's choice, and returns it as stored.
pub(crate) fn choose(cluster: &str) -> Result<String, Failure> {
    let files = OperatorFiles::find(cluster)?;
    let cluster = if cluster.contains('/') {
        fs::canonicalize(files.directory())
            .map_err(|error| Failure::file("find", cluster, error))?
            .display()
            .to_string()
    } else {
        name_of(files.directory()).unwrap_or_default()
    };
    let root = operator_files::root()?;
    let path = root.join(FILE);
    let choice = Choice {
        version: 1,
        cluster,
    };
    let write = || {
        disk::make_directory(&root)?;
        disk::replace_user_file(&path, &serde_json::to_vec(&choice)?, 0o644)
    };
    write().map_err(|error| Failure::file("write", path.display(), error))?;
    Ok(choice.cluster)
}

fn read_choice(path: &Path) -> Result<Option<String>, Failure> {
    let choice =
        crate::text_file::load(path).and_then(|text| Ok(serde_json::from_str::<Choice>(&text)?));
    match choice {
        Ok(choice) => Ok(Some(choice.cluster)),
        // A service account may have a HOME that it cannot enter.
        Err(error) if error.kind() == ErrorKind::NotFound || !path.exists() => Ok(None),
        Err(error) => Err(Failure::new(
            format!(
                "cannot read the default cluster from {}: {error}",
                path.display()
            ),
            "Choose it again with `swarmer use STACK:DC`.",
        )),
    }
}

/// A directory that only holds the token of a cluster that is being created is not a login.
fn clusters_in(root: &Path) -> Vec<String> {
    fn children(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries.map(|entry| entry.path())
    }
    let names = children(root.to_owned()).flat_map(children);
    let mut names: Vec<String> = names.filter_map(|path| name_of(&path)).collect();
    names.retain(|name| OperatorFiles::find(name).is_ok());
    names.sort();
    names
}

fn name_of(directory: &Path) -> Option<String> {
    let stack = directory.parent()?.file_name()?;
    let dc = directory.file_name()?;
    Some(format!("{}:{}", stack.to_str()?, dc.to_str()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_the_only_login_or_the_chosen_one() {
        for (clusters, chosen, expected) in [
            (&[][..], None, Ok(None)),
            (&["a:1"], None, Ok(Some("a:1"))),
            (&["a:1", "b:2"], Some("b:2"), Ok(Some("b:2"))),
            (&["a:1"], Some("/ci/login"), Ok(Some("/ci/login"))),
            (&["a:1", "b:2"], None, Err("several clusters: a:1, b:2")),
            (&["a:1"], Some("b:2"), Err("b:2, but you are no longer")),
        ] {
            let logins = Logins {
                clusters: clusters.iter().map(ToString::to_string).collect(),
                chosen: chosen.map(str::to_owned),
            };
            match (logins.default_cluster(), expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found.as_deref(), expected),
                (Err(found), Err(part)) => assert!(found.to_string().contains(part), "{found}"),
                (found, _) => panic!("{logins:?}: {found:?}"),
            }
        }
    }
}
