//! Finds what the commits after the deployed one have removed from a project. Such a removal is deliberate.
//!
//! The project is loaded as both commits have it, with the same shell and the same untracked files, so only the commits
//! can cause a difference.

use std::collections::BTreeSet;

use serde_json::json;
use swarmer_compose::LoadedProject;
use swarmer_plan::proxy::claimed_places;
use swarmer_plan::spec::Spec;

use super::git;
use super::input_checks::names;
use crate::client::project::{ProjectOptions, read};

/// The first two fields are parts of those in [`swarmer_plan::deploys::inputs::ProjectInputs`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Removals {
    pub(super) variables: BTreeSet<String>,
    pub(super) service_variables: BTreeSet<String>,
    pub(super) hosts: BTreeSet<String>,
}

impl Removals {
    /// `None`: the checkout does not follow the `deployed` commit, or one of the two cannot be loaded.
    pub(super) fn find(options: &ProjectOptions, directory: &str, deployed: &str) -> Option<Self> {
        if !git::follows(directory, deployed) {
            return None;
        }
        let load = |commit: &str, other: &str| {
            options.load_from(&|path| match git::file(directory, commit, path) {
                Some(text) => Ok(Some(text.into_bytes())),
                None if git::file(directory, other, path).is_some() => Ok(None),
                None => read(path),
            })
        };
        let old = load(deployed, "HEAD")?;
        let new = load("HEAD", deployed)?;
        Some(Self {
            variables: &names(&old.used_variables, true) - &names(&new.used_variables, true),
            service_variables: &old.uses.of_env_files - &new.uses.of_env_files,
            hosts: &hosts(&old) - &hosts(&new),
        })
    }
}

fn hosts(project: &LoadedProject) -> BTreeSet<String> {
    let file = project.to_json();
    let services = file["services"].as_object().into_iter().flatten();
    let specs = services.map(|(_, service)| Spec(json!({ "Labels": service["deploy"]["labels"] })));
    specs
        .flat_map(|spec| claimed_places(&spec))
        .filter_map(|place| place.split('/').next().map(str::to_owned))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const PROJECT: &str = r#"
        commit() { git add -A; git -c user.name=a -c user.email=a@example.com commit -qm change; }
        git init -q; mkdir app; cd app; echo local.env >.gitignore
        printf 'OLD=1\nKEPT=1\n' >../app.env; echo LOCAL=1 >local.env; echo SHOP_ALIAS=c.com >.env; echo a.com >README
        echo 'services: {web: {image: a, env_file: [../app.env, local.env],
          deploy: {labels: ["swarmer.host=a.com b.com:81/x ${SHOP_ALIAS:-}"]}}}' >compose.yaml
        commit; git rev-parse HEAD
    "#;

    fn removals_after(change: &str) -> Option<Removals> {
        let root = tempfile::tempdir().unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{PROJECT}{change}")]);
        let output = shell.current_dir(&root).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let deployed = String::from_utf8(output.stdout).unwrap();
        let directory = root.path().join("app");
        let options = ProjectOptions::of_file(&directory.join("compose.yaml"), Some("shop"));
        Removals::find(&options, directory.to_str().unwrap(), deployed.trim())
    }

    #[test]
    fn only_a_later_commit_removes_something_deliberately() {
        if Command::new("git").arg("version").output().is_err() {
            return;
        }
        let removed = |variables: &str, service_variables: &str, hosts: &str| {
            let set = |names: &str| names.split_whitespace().map(str::to_owned).collect();
            Some(Removals {
                variables: set(variables),
                service_variables: set(service_variables),
                hosts: set(hosts),
            })
        };
        let edit = "echo KEPT=1 >../app.env; echo >.env; echo >local.env";
        let replace = "sed s/b.com/d.com/ compose.yaml >compose.yml; mv compose.yml compose.yaml";
        for (change, expected) in [
            (edit.to_owned(), None),
            (
                format!("{edit}; commit"),
                removed("SHOP_ALIAS", "OLD", "c.com"),
            ),
            (format!("{replace}; commit"), removed("", "", "b.com")),
            (format!("echo >README; commit; {edit}"), removed("", "", "")),
            (
                format!("git checkout -q --orphan other; {edit}; commit"),
                None,
            ),
        ] {
            assert_eq!(removals_after(&change), expected, "{change}");
        }
    }
}
