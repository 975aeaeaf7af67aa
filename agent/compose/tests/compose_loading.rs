//! Compares how projects are loaded with `docker compose config`, which `tests/setup.sh` installs.
#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use swarmer_compose::Project;

/// Cases are separated by `=== NAME`. `$ ...` has the shell's variables, then Compose's options, then
/// optionally `in DIRECTORY`. Each `--- PATH` starts a file.
const CASES: &str = include_str!("compose_loading.txt");

struct Case {
    directory: PathBuf,
    variables: Vec<(String, String)>,
    options: Vec<String>,
}

impl Case {
    fn write(root: &Path, text: &str) -> Self {
        let mut parts = text.split("\n--- ");
        let head = parts.next().unwrap();
        for part in parts {
            let (name, content) = part.split_once('\n').unwrap_or((part, ""));
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let content = content.replace("<CR>", "\r").replace("<BOM>", "\u{feff}");
            fs::write(path, content + "\n").unwrap();
        }
        let line = head.split_once("\n$ ").map_or("", |(_, line)| line);
        let (line, directory) = line.split_once(" in ").unwrap_or((line, ""));
        let mut words = line.split_whitespace().peekable();
        let mut variables = vec![("HOME".to_owned(), "/home/operator".to_owned())];
        while let Some(word) = words.next_if(|word| !word.starts_with('-')) {
            let (name, value) = word.split_once('=').unwrap();
            variables.push((name.to_owned(), value.to_owned()));
        }
        Self {
            directory: root.join(directory).canonicalize().unwrap(),
            variables,
            options: words.map(str::to_owned).collect(),
        }
    }

    fn with_compose(&self, program: &Path) -> Result<Value, String> {
        let mut command = Command::new(program);
        command.env_clear().envs(self.variables.clone());
        command.current_dir(&self.directory).args(&self.options);
        let output = command
            .args(["config", "--format", "json"])
            .output()
            .unwrap();
        // Compose writes a file that can be loaded again, so it doubles dollar signs.
        let text = String::from_utf8_lossy(&output.stdout).replace("$$", "$");
        serde_json::from_str(&text)
            .map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
    }

    fn with_swarmer(&self) -> Result<Value, String> {
        let values = |option: &str| -> Vec<String> {
            let pairs = self.options.chunks(2).filter(|pair| pair[0] == option);
            pairs.map(|pair| pair[1].clone()).collect()
        };
        let variable = |name: &str| {
            let found = self.variables.iter().find(|(known, _)| known == name);
            found.map(|(_, value)| value.clone())
        };
        let name = values("-p").pop();
        let directory = values("--project-directory").pop();
        let project = Project {
            stored: None,
            working_directory: self.directory.to_str().unwrap(),
            files: &values("-f"),
            env_files: &values("--env-file"),
            profiles: &values("--profile"),
            name: name.as_deref(),
            project_directory: directory.as_deref(),
            variable: &variable,
            file: &|path| Ok(fs::read(path).ok()),
        };
        let loaded = project.load().map_err(|errors| errors.to_string())?;
        let mut tree = loaded.to_json();
        tree["name"] = json!(loaded.name);
        Ok(tree)
    }
}

fn map(value: &Value, each: impl Fn(&Value) -> Value) -> Value {
    let entries = value.as_object().into_iter().flatten();
    let entries = entries.map(|(key, value)| (key.clone(), each(value)));
    Value::Object(entries.filter(|(_, value)| !value.is_null()).collect())
}

fn list(value: &Value, each: impl Fn(&Value) -> Value) -> Value {
    value.as_array().into_iter().flatten().map(each).collect()
}

/// Leaves out the defaults that Compose adds, and the forms that only the translation reads.
fn comparable(project: &Value) -> Value {
    let service = |service: &Value| {
        let mut networks = map(&service["networks"], |network| {
            list(&network["aliases"], Value::clone)
        });
        if networks == json!({}) {
            networks = json!({ "default": [] });
        }
        let mut hosts = service["extra_hosts"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        hosts.sort_by_key(Value::to_string);
        let lists = ["command", "entrypoint", "cap_add", "dns", "tmpfs"];
        json!({
            "texts": (["image", "user", "hostname", "container_name"].map(|key| &service[key])),
            "lists": lists.map(|key| list(&service[key], Value::clone)),
            "maps": (["environment", "labels", "logging", "sysctls"].map(|key| map(&service[key], Value::clone))),
            "healthcheck": [service["healthcheck"]["test"], service["healthcheck"]["retries"]],
            "build": [service["build"]["context"], service["build"]["target"], map(&service["build"]["args"], Value::clone)],
            "depends_on": map(&service["depends_on"], |options| options["condition"].clone()),
            "volumes": list(&service["volumes"], |one| json!([one["type"], one["source"], one["target"], one["read_only"] == true])),
            "counts": (["ports", "secrets", "configs"].map(|key| service[key].as_array().map_or(0, Vec::len))),
            "networks": networks,
            "extra_hosts": hosts,
        })
    };
    let resources = ["volumes", "configs", "secrets"];
    json!({
        "name": project["name"],
        "services": map(&project["services"], service),
        "resources": resources.map(|key| map(&project[key], |one| json!([one["file"]]))),
    })
}

#[test]
fn projects_are_loaded_as_docker_compose_loads_them() {
    let program =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/compose/bin/docker-compose");
    if !program.exists() {
        let line = "compose_loading: skipped, for want of target/compose (tests/setup.sh)";
        eprintln!("{line}");
        if let Some(path) = std::env::var_os("SWARMER_SKIPPED") {
            let file = fs::OpenOptions::new().create(true).append(true).open(path);
            writeln!(file.unwrap(), "{line}").unwrap();
        }
        return;
    }
    let mut differences = Vec::new();
    for text in CASES.split("\n=== ").skip(1) {
        let name = text.lines().next().unwrap();
        let root = tempfile::tempdir().unwrap();
        let case = Case::write(&root.path().join("_My Shop"), text);
        match (case.with_compose(&program), case.with_swarmer()) {
            (Err(_), Err(_)) if name.starts_with("refused") => {}
            (Ok(theirs), Ok(ours)) if !name.starts_with("refused") => {
                let theirs = comparable(&theirs);
                let ours = comparable(&ours);
                if theirs != ours {
                    differences.push(format!("{name}\nCompose: {theirs}\nSwarmer: {ours}"));
                }
            }
            (theirs, ours) => {
                differences.push(format!("{name}\nCompose: {theirs:?}\nSwarmer: {ours:?}"))
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}
