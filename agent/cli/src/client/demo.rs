//! Finds the nodes of a running demo by their command lines.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::process::Pid;

/// Whether a node of any demo that was started with this user's home directory is running.
pub(crate) fn is_running() -> bool {
    let mut home = b"HOME=".to_vec();
    home.extend(std::env::var_os("HOME").unwrap_or_default().as_bytes());
    let is_ours = |pid: Pid| {
        let variables = fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero()));
        variables.is_ok_and(|all| {
            all.split(|byte| *byte == 0)
                .any(|variable| variable == home)
        })
    };
    command_lines().any(|(pid, line)| {
        demo_of(&line).is_some_and(|directory| record_file(directory).exists()) && is_ours(pid)
    })
}

pub fn command_lines() -> impl Iterator<Item = (Pid, Vec<u8>)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        Some((pid, fs::read(entry.path().join("cmdline")).ok()?))
    })
}

/// Returns `DIRECTORY` of the command line `swarmer agent --config DIRECTORY/NODE/swarmer.yaml`.
pub fn demo_of(line: &[u8]) -> Option<&Path> {
    config_of(line)?.ancestors().nth(2)
}

pub fn config_of(line: &[u8]) -> Option<&Path> {
    let mut words = line.split(|byte| *byte == 0);
    words.nth(1).filter(|word| *word == b"agent")?;
    let config = words.skip_while(|word| *word != b"--config").nth(1)?;
    Some(Path::new(std::ffi::OsStr::from_bytes(config)))
}

pub fn record_file(demo: &Path) -> PathBuf {
    demo.join("demo.json")
}
