//! Finds out from which Git repository and commit a project is deployed. Without Git, nothing is known.

use std::process::{Command, Stdio};

use swarmer_plan::deploys::inputs::{Checkout, Commit, repository};

fn git(directory: &str, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // In a partial clone, Git would fetch a commit that it is only asked about.
    command.env("GIT_NO_LAZY_FETCH", "1").stdin(Stdio::null());
    let output = command
        .args(["-C", directory])
        .args(arguments)
        .output()
        .ok()?;
    output
        .status
        .success()
        .then(|| String::from_utf8_lossy_owned(output.stdout))
}

pub(super) fn checkout(directory: &str) -> Option<Checkout> {
    let text = git(directory, &["rev-parse", "HEAD", "--show-prefix"])?;
    let mut lines = text.lines().map(str::to_owned);
    let remotes =
        git(directory, &["config", "--get-regexp", r"^remote\..*\.url$"]).unwrap_or_default();
    let branch = git(directory, &["symbolic-ref", "--short", "HEAD"]);
    let time = git(
        directory,
        &["log", "-1", "--no-show-signature", "--format=%ct"],
    );
    Some(Checkout {
        branch: branch.map(|name| name.trim().to_owned()),
        time: time.and_then(|seconds| seconds.trim().parse().ok()),
        commit: lines.next()?,
        path: lines.next().unwrap_or_default(),
        repositories: remotes
            .lines()
            .filter_map(|line| repository(line.split_once(' ')?.1))
            .collect(),
    })
}

pub(crate) fn commit(directory: &str) -> Option<Commit> {
    // A project that Git does not track may be below another repository, such as a home directory.
    git(directory, &["ls-files", "--error-unmatch", "."])?;
    let text = git(
        directory,
        &[
            "log",
            "-1",
            "--no-show-signature",
            "--encoding=UTF-8",
            "--format=%H%n%an%n%s",
        ],
    )?;
    let mut lines = text.lines().map(str::to_owned);
    Some(Commit {
        id: lines.next()?,
        author: lines.next().unwrap_or_default(),
        message: lines.next().unwrap_or_default(),
        is_modified: git(directory, &["diff", "--quiet", "HEAD", "--", "."]).is_none(),
    })
}

/// The commit comes from the cluster, so it must not be taken for an option.
pub(super) fn has_commit(directory: &str, commit: &str) -> bool {
    let is_hash = !commit.is_empty() && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash && git(directory, &["cat-file", "-e", commit]).is_some()
}

fn is_ancestor(directory: &str, older: &str, newer: &str) -> bool {
    git(directory, &["merge-base", "--is-ancestor", older, newer]).is_some()
}

/// Whether this commit is in the checkout's history.
fn contains(directory: &str, commit: &str) -> bool {
    has_commit(directory, commit) && is_ancestor(directory, commit, "HEAD")
}

/// Whether this commit is an ancestor of the checkout's commit, and not that commit itself.
pub(super) fn follows(directory: &str, commit: &str) -> bool {
    contains(directory, commit) && !is_ancestor(directory, "HEAD", commit)
}

/// Whether the checkout's commit is this commit's ancestor, and not the commit itself. `None`: the clone does not
/// have this commit.
pub(super) fn precedes(directory: &str, commit: &str) -> Option<bool> {
    has_commit(directory, commit)
        .then(|| is_ancestor(directory, "HEAD", commit) && !is_ancestor(directory, commit, "HEAD"))
}

/// Whether the checkout certainly lacks a commit in its history. A shallow clone cannot tell.
pub(super) fn is_behind(directory: &str, commit: &str) -> bool {
    let is_complete = git(directory, &["rev-parse", "--is-shallow-repository"])
        .is_some_and(|answer| answer.trim() == "false");
    is_complete && !contains(directory, commit)
}

/// Returns the content of a regular file in a commit, or `None` if the commit has no such file.
pub(super) fn file(directory: &str, commit: &str, path: &str) -> Option<String> {
    let entry = git(directory, &["ls-tree", commit, "--", path])?;
    let object = entry.strip_prefix("100")?.split_whitespace().nth(2)?;
    git(directory, &["cat-file", "blob", object])
}
