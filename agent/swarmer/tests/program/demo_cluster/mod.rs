//! A demo cluster of the built program, and the program's commands.

use std::process::{Command, Output, Stdio};

use serde_json::Value;

pub(crate) const SWARMER: &str = env!("CARGO_BIN_EXE_swarmer");
/// Keeps a demo's health independent of this machine's free disk space.
pub(crate) const DISK_SPACE: (&str, &str) = ("SWARMER_TEST_DISK_SPACE", "100000000000:80000000000");

/// Stops the demo when it is dropped.
pub(crate) struct Demo {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) object: Value,
}

impl Demo {
    pub(crate) fn start(servers: u8, workers: u8) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let servers = servers.to_string();
        let workers = workers.to_string();
        let path = dir.path().to_str().unwrap();
        let arguments = [
            "demo",
            "--servers",
            &servers,
            "--workers",
            &workers,
            "--detach",
            "--json",
            "--dir",
            path,
        ];
        let object = serde_json::from_str(&succeed(&arguments)).unwrap();
        Self { dir, object }
    }

    pub(crate) fn text<'v>(&'v self, number: usize, key: &str) -> &'v str {
        self.object["nodes"][number][key].as_str().unwrap()
    }

    pub(crate) fn stop(&self) -> Output {
        run(&["demo", "stop", "--dir", self.dir.path().to_str().unwrap()])
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        self.stop();
    }
}

pub(crate) fn run(arguments: &[&str]) -> Output {
    let mut command = Command::new(SWARMER);
    for name in [
        "SWARMER_HTTP",
        "SWARMER_CLUSTER",
        "SWARMER_CA",
        "SWARMER_TOKEN",
    ] {
        command.env_remove(name);
    }
    command
        .envs([DISK_SPACE])
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

/// Runs a command that must succeed; returns its output.
pub(crate) fn succeed(arguments: &[&str]) -> String {
    let output = run(arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {error}");
    String::from_utf8(output.stdout).unwrap()
}
