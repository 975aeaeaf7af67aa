//! Installs and removes packages. An installation never removes another package.

use std::time::Duration;

use swarmer_cli::failure::Failure;
use swarmer_runtime::task::clock;

use super::program::{self, Outcome};
use super::report;

/// cloud-init and unattended-upgrades hold apt's locks for minutes after a host's first boot.
const LOCK_TIMEOUT: Duration = Duration::from_secs(600);
const LOCK_POLL: Duration = Duration::from_secs(2);
const INSTALL: [&str; 7] = [
    "install",
    "--quiet",
    "--yes",
    "--no-remove",
    "--no-install-recommends",
    "-oDpkg::Options::=--force-confdef",
    "-oDpkg::Options::=--force-confold",
];

/// dpkg's state of a package, such as `installed` or `unpacked`, and its version.
pub(super) fn status(package: &str) -> Option<(String, String)> {
    let format = "--showformat=${db:Status-Status} ${Version}";
    let text = program::output("dpkg-query", &["--show", format, package])?;
    let (state, version) = text.lines().last()?.split_once(' ')?;
    let is_present = !["not-installed", "config-files"].contains(&state);
    is_present.then(|| (state.to_owned(), version.to_owned()))
}

/// Installs as many of the packages as possible. The error names the others.
pub(super) fn install(packages: &[String]) -> Result<(), Failure> {
    let mut missing: Vec<&str> = packages.iter().map(String::as_str).collect();
    let (outcome, update_error) = attempt(&missing);
    if outcome.is_success {
        return Ok(());
    }
    // apt installs nothing if a mirror lacks one of the packages.
    if missing.len() > 1 && !is_locked(&outcome.text) {
        missing.retain(|package| {
            let arguments = [INSTALL.as_slice(), &[package]].concat();
            !(is_available(package) && patiently("apt-get", &arguments).is_success)
        });
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(failure(&missing.join(" and "), &outcome, &update_error))
}

pub(super) fn install_file(path: &str) -> Result<(), Failure> {
    // apt's own user cannot read the private directory that the file is in.
    let arguments = [
        "--allow-downgrades",
        "--reinstall",
        "-oAPT::Sandbox::User=root",
        path,
    ];
    install_with("the package swarmer", &arguments)
}

pub(super) fn install_docker() -> Result<(), Failure> {
    // A fresh host has no package lists. One broken repository must not stop the installation.
    patiently("apt-get", &["update", "--quiet"]);
    // Without apparmor_parser, Docker cannot start containers on a kernel with AppArmor. Only
    // newer releases have the CLI and buildx in packages of their own.
    let optional = ["apparmor", "docker-cli", "docker-buildx"];
    let mut packages = vec!["docker.io"];
    packages.extend(optional.into_iter().filter(|name| is_available(name)));
    install_with("Docker", &packages)
}

fn is_available(package: &str) -> bool {
    let policy = program::output("apt-cache", &["policy", package]).unwrap_or_default();
    let mut lines = policy.lines();
    let candidate = lines.find_map(|line| line.trim().strip_prefix("Candidate: "));
    candidate.is_some_and(|version| version != "(none)")
}

fn install_with(what: &str, arguments: &[&str]) -> Result<(), Failure> {
    let (outcome, update_error) = attempt(arguments);
    if outcome.is_success {
        return Ok(());
    }
    Err(failure(what, &outcome, &update_error))
}

/// Installs with the present package lists, and with new ones if that fails. Also returns the update's error.
fn attempt(arguments: &[&str]) -> (Outcome, String) {
    finish_interrupted();
    let arguments = [INSTALL.as_slice(), arguments].concat();
    let mut outcome = patiently("apt-get", &arguments);
    let mut update_error = String::new();
    if !outcome.is_success && !is_locked(&outcome.text) {
        let update = patiently("apt-get", &["update", "--quiet"]);
        let mut lines = update.text.lines();
        if let Some(line) = lines.find(|line| line.contains("Failed to fetch")) {
            update_error = format!(" `apt-get update` reported: {line}");
        }
        outcome = patiently("apt-get", &arguments);
    }
    (outcome, update_error)
}

fn failure(what: &str, outcome: &Outcome, update_error: &str) -> Failure {
    Failure::new(
        format!(
            "apt could not install {what}: {}{update_error}",
            cause(&outcome.text)
        ),
        "Make `apt-get update` and `apt-get install --fix-broken` succeed on that host, and run this command again.",
    )
}

pub(super) fn purge(package: &str) -> Result<(), Failure> {
    // Unlike apt, dpkg does not remove the packages that depend on this one.
    let outcome = patiently("dpkg", &["--purge", package]);
    outcome.is_success.ok_or_else(|| {
        Failure::new(
            format!("dpkg could not remove {package}: {}", cause(&outcome.text)),
            "Fix the cause on that host, and run this command again.",
        )
    })
}

/// apt refuses to work after dpkg was interrupted. If this fails, apt reports the cause.
fn finish_interrupted() {
    patiently(
        "dpkg",
        &[
            "--force-confdef",
            "--force-confold",
            "--configure",
            "--pending",
        ],
    );
}

/// Runs the program again while another process holds a lock. apt's option `DPkg::Lock::Timeout`
/// does not cover the lock of the package lists.
fn patiently(name: &str, arguments: &[&str]) -> Outcome {
    let started = clock::now();
    let mut is_reported = false;
    loop {
        let outcome = program::run(name, arguments);
        let waited = clock::now().saturating_duration_since(started);
        if outcome.is_success || !is_locked(&outcome.text) || waited >= LOCK_TIMEOUT {
            return outcome;
        }
        if !std::mem::replace(&mut is_reported, true) {
            report::step("Wait up to 10 minutes for another apt or dpkg process to finish");
        }
        std::thread::sleep(LOCK_POLL);
    }
}

fn is_locked(output: &str) -> bool {
    ["Could not get lock", "locked by "]
        .iter()
        .any(|words| output.contains(words))
}

/// The lines of apt's output that name the cause of a failure.
fn cause(output: &str) -> String {
    let mut causes = Vec::new();
    let mut is_removal = false;
    for line in output.lines() {
        is_removal = line.contains("will be REMOVED") || is_removal && line.starts_with(' ');
        let names_cause = ["E: ", "dpkg: error", "Depends: ", "Conflicts: "];
        if is_removal || names_cause.iter().any(|words| line.contains(words)) {
            causes.push(line.trim());
        }
    }
    causes.truncate(5);
    if causes.is_empty() {
        program::last_lines(output, 2)
    } else {
        causes.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_names_the_packages() {
        let output = "Reading package lists...\nThe following packages will be REMOVED:\n  containerd.io\n\
            The following NEW packages will be installed:\n  docker.io\nE: Packages need to be removed but remove is disabled.";
        assert_eq!(
            cause(output),
            "The following packages will be REMOVED: containerd.io E: Packages need to be removed but remove is disabled."
        );
        assert!(!is_locked(output));
        assert!(is_locked(
            "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 2023 (apt-get)"
        ));
        assert!(is_locked(
            "dpkg: error: dpkg frontend lock was locked by another process with pid 7"
        ));
    }
}
