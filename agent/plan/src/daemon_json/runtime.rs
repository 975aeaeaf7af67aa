//! The settings that make Docker start containers through the start guard's script.

use std::path::Path;
use swarmer_core::model::Fact;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{DaemonJson, Members, PATH, object_text, parse_members};
use crate::node_checks::{config_file, options};

/// The runtime that the agent points at its wrapper. Docker records a container's runtime by name. This name is built
/// in, so those containers still start after the setting has been removed.
pub const RUNTIME: &str = "io.containerd.runc.v2";
pub const RUNTIME_WRAPPER: &str = "/etc/docker/swarmer-runc";
/// An engine before Docker 25 cannot have the runtime, so this copy of the wrapper precedes runc in containerd's `PATH`.
pub const PATH_WRAPPER: &str = "/etc/docker/swarmer-path/runc";
/// containerd's unit records its `PATH` here, because the agent may not read the environment of that process.
pub const CONTAINERD_PATH: &str = "/run/swarmer-containerd/path";
const DEFAULT_RUNTIME: &str = "default-runtime";

/// Why an engine has no start guard. A node reports no free text, because the remedies are commands for root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    /// The engine is older than Docker 25, and its containerd does not find [`PATH_WRAPPER`].
    OldEngine,
    /// An old engine still has the default runtime that 0.6.0 has set, which can crash it.
    NotRemoved,
    /// `dockerd` has a flag for runtimes, or reads another file.
    Flag,
    OtherRuntime,
    InvalidFile,
    FileNotWritable,
    ScriptUnusable,
    /// The engine uses the script, which it cannot run or the agent cannot update.
    ScriptBroken,
    /// The file has the settings, but the engine has not applied them.
    NotReloaded,
    /// A newer node has reported a cause that this version does not know.
    #[serde(other)]
    Unknown,
}

impl Obstacle {
    /// What to report for an engine that `is_guarded` or not, and that `has_run_script` for `docker info` or has failed
    /// to. A guard that works is not missing, even if the agent could not install it again.
    pub fn reported(self, is_guarded: bool, has_run_script: bool) -> Option<Self> {
        match self {
            Self::OldEngine | Self::NotRemoved => Some(self),
            _ if !is_guarded => Some(self),
            _ => (self == Self::ScriptUnusable || !has_run_script).then_some(Self::ScriptBroken),
        }
    }

    /// Whether it also endangers containers that have no data.
    pub fn is_harmful(self) -> bool {
        matches!(self, Self::NotRemoved | Self::ScriptBroken)
    }
}

/// Why the node's Docker Engine has no start guard. Empty if it has one.
pub const START_GUARD_MISSING: Fact<MissingGuard> = Fact::sorted_json("start_guard_missing");

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingGuard {
    pub obstacle: Obstacle,
    /// Whether a task on the node writes to a volume or a host directory that the guard would protect.
    pub has_task_with_data: bool,
}

/// Before version 25, Docker crashes after a reload that drops the default runtime's entry but sets no other default.
/// A version without a number is a recent build from source.
pub fn supports_runtime(version: &str) -> bool {
    let major = version.split('.').next().unwrap_or_default();
    major.parse().ok().is_none_or(|major: u32| major >= 25)
}

/// Whether a containerd with this `PATH` runs [`PATH_WRAPPER`] in place of runc.
pub fn finds_path_wrapper(path: &str) -> bool {
    let first = path.trim_end().split(':').next();
    first.map(Path::new) == Path::new(PATH_WRAPPER).parent()
}

impl DaemonJson {
    /// The text with the wrapper as the default runtime of a `dockerd` with these arguments.
    pub fn with_runtime(&self, arguments: &[&str]) -> Result<String, Obstacle> {
        let text = self.with_runtime_entry(arguments)?;
        match self.get(DEFAULT_RUNTIME) {
            None => Ok(edited(&text)?.with_setting(DEFAULT_RUNTIME, &format!("\"{RUNTIME}\""))),
            Some(name) if name == RUNTIME => Ok(text),
            Some(_) => Err(Obstacle::OtherRuntime),
        }
    }

    /// The text with the wrapper among the runtimes, where containers that were created with it look for it.
    pub fn with_runtime_entry(&self, arguments: &[&str]) -> Result<String, Obstacle> {
        // Docker does not start if a setting is both a flag and in the file.
        let has_flag = |flag| options(arguments, flag).next().is_some();
        if has_flag("--default-runtime")
            || has_flag("--add-runtime")
            || config_file(arguments) != PATH
        {
            return Err(Obstacle::Flag);
        }
        match self.runtime_path() {
            Some(path) if path == RUNTIME_WRAPPER => Ok(self.text.clone()),
            Some(_) => Err(Obstacle::OtherRuntime),
            None => {
                let mut runtimes = self.runtimes().ok_or(Obstacle::InvalidFile)?;
                let entry = format!(r#"{{"path": "{RUNTIME_WRAPPER}"}}"#);
                runtimes.insert(RUNTIME.to_owned(), entry);
                Ok(self.with_runtimes(&runtimes))
            }
        }
    }

    /// The text in which the wrapper is not the default runtime, but keeps its entry.
    pub fn without_default_runtime(&self) -> String {
        if self.has_wrapper()
            && self
                .get(DEFAULT_RUNTIME)
                .is_some_and(|name| name == RUNTIME)
        {
            self.without_setting(DEFAULT_RUNTIME)
        } else {
            self.text.clone()
        }
    }

    /// The text that makes a running engine return to runc, unless it names a default runtime. A reload keeps the
    /// present default if the file has none.
    pub fn with_explicit_default_runtime(&self) -> String {
        match self.get(DEFAULT_RUNTIME) {
            Some(_) => self.text.clone(),
            None => self.with_setting(DEFAULT_RUNTIME, "\"runc\""),
        }
    }

    /// Takes back [`Self::with_runtime`]. Returns `None` if the file does not have the wrapper.
    pub fn without_runtime(&self) -> Option<String> {
        if !self.has_wrapper() {
            return None;
        }
        let file = edited(&self.without_default_runtime()).ok()?;
        let mut runtimes = file.runtimes()?;
        runtimes.shift_remove(RUNTIME);
        Some(if runtimes.is_empty() {
            file.without_setting("runtimes")
        } else {
            file.with_runtimes(&runtimes)
        })
    }

    /// Like [`Self::without_runtime`], but `runtimes` stays, because a reload keeps the entries if the file lacks it.
    pub fn without_runtime_entry(&self) -> String {
        let text = self.without_runtime().unwrap_or_else(|| self.text.clone());
        match edited(&text) {
            Ok(file) if file.get("runtimes").is_none() => file.with_setting("runtimes", "{}"),
            _ => text,
        }
    }

    fn has_wrapper(&self) -> bool {
        self.runtime_path()
            .is_some_and(|path| path == RUNTIME_WRAPPER)
    }

    fn runtime_path(&self) -> Option<&Value> {
        Some(&self.get("runtimes")?.get(RUNTIME)?["path"])
    }

    /// The entries of `runtimes`, or `None` if that setting is not an object.
    fn runtimes(&self) -> Option<Members> {
        parse_members(self.members.get("runtimes").map_or("{}", String::as_str)).ok()
    }

    fn with_runtimes(&self, runtimes: &Members) -> String {
        self.with_setting("runtimes", &object_text(runtimes, "  "))
    }
}

fn edited(text: &str) -> Result<DaemonJson, Obstacle> {
    DaemonJson::parse(Some(text)).map_err(|_| Obstacle::InvalidFile)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> DaemonJson {
        edited(text).unwrap()
    }

    #[test]
    fn the_runtime_is_added_and_removed_without_touching_other_settings() {
        for before in [
            "{\n  \"mtu\": 1400\n}\n",
            "{\n  \"runtimes\": {\n    \"nvidia\": {\"path\": \"nvidia-container-runtime\"}\n  },\n  \"mtu\": 1400\n}\n",
        ] {
            let after = parsed(&parsed(before).with_runtime(&["dockerd"]).unwrap());
            assert_eq!(after.settings["default-runtime"], RUNTIME);
            assert_eq!(after.settings["runtimes"][RUNTIME]["path"], RUNTIME_WRAPPER);
            assert_eq!(after.with_runtime(&[]).as_ref(), Ok(&after.text));
            assert_eq!(after.without_runtime().as_deref(), Some(before));
            assert_eq!(parsed(before).without_runtime(), None);
        }
        for before in ["", r#"{"runtimes": {}}"#] {
            let after = parsed(&parsed(before).with_runtime(&[]).unwrap());
            assert!(
                parsed(&after.without_runtime().unwrap())
                    .settings
                    .is_empty()
            );
        }
    }

    #[test]
    fn the_runtime_never_replaces_a_choice_of_the_user() {
        for (arguments, file) in [
            ("dockerd", r#"{"default-runtime": "runc"}"#),
            (
                "dockerd",
                r#"{"runtimes": {"io.containerd.runc.v2": {"path": "crun"}}}"#,
            ),
            ("dockerd", r#"{"runtimes": null}"#),
            ("dockerd --default-runtime nvidia", "{}"),
            ("dockerd --add-runtime=nvidia=/usr/bin/nvidia", "{}"),
            ("dockerd --config-file /opt/daemon.json", "{}"),
        ] {
            let words: Vec<&str> = arguments.split(' ').collect();
            assert!(
                parsed(file).with_runtime(&words).is_err(),
                "{arguments} {file}"
            );
            assert_eq!(parsed(file).without_runtime(), None);
        }
    }

    #[test]
    fn v8_what_the_engine_reports_decides_whether_the_guard_is_missing() {
        use Obstacle::{FileNotWritable, NotRemoved, ScriptBroken, ScriptUnusable};
        for (obstacle, is_guarded, has_run_script, expected) in [
            (FileNotWritable, false, true, Some(FileNotWritable)),
            (FileNotWritable, true, true, None),
            (FileNotWritable, true, false, Some(ScriptBroken)),
            (ScriptUnusable, false, true, Some(ScriptUnusable)),
            (ScriptUnusable, true, true, Some(ScriptBroken)),
            (NotRemoved, true, true, Some(NotRemoved)),
        ] {
            assert_eq!(obstacle.reported(is_guarded, has_run_script), expected);
        }
    }

    #[test]
    fn v8_the_wrapper_must_be_first_in_the_path_of_containerd() {
        for (path, expected) in [
            ("/etc/docker/swarmer-path:/usr/sbin\n", true),
            ("/etc/docker/swarmer-path/:/usr/sbin", true),
            ("/usr/sbin:/etc/docker/swarmer-path", false),
            ("/etc/docker/swarmer-path2:/usr/sbin", false),
            ("", false),
        ] {
            assert_eq!(finds_path_wrapper(path), expected, "{path}");
        }
    }

    #[test]
    fn a_reload_can_take_the_entry_of_a_script_that_cannot_run() {
        let guarded = parsed(&parsed("").with_runtime(&[]).unwrap());
        let settings = parsed(&guarded.without_runtime_entry()).settings;
        assert_eq!(
            Value::Object(settings),
            serde_json::json!({ "runtimes": {} })
        );
    }

    #[test]
    fn v8_an_engine_before_25_loses_the_default_runtime_but_keeps_its_entry() {
        for (version, expected) in [
            ("20.10.24+dfsg1", false),
            ("24.0.9", false),
            ("25.0.0", true),
            ("dev", true),
        ] {
            assert_eq!(supports_runtime(version), expected, "{version}");
        }
        let guarded = parsed(&parsed(r#"{"mtu": 1400}"#).with_runtime(&[]).unwrap());
        let unguarded = parsed(&guarded.without_default_runtime());
        assert!(unguarded.has_wrapper() && unguarded.get(DEFAULT_RUNTIME).is_none());
        let reloaded = parsed(&unguarded.with_explicit_default_runtime());
        assert_eq!(reloaded.settings[DEFAULT_RUNTIME], "runc");
        let nvidia = parsed(&reloaded.text.replace("\"runc\"", "\"nvidia\""));
        assert_eq!(nvidia.without_default_runtime(), nvidia.text);
        assert_eq!(nvidia.with_explicit_default_runtime(), nvidia.text);
    }
}
