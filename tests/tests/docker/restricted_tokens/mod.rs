//! A CI system with a deployer token and a colleague with a viewer token, on real engines.

mod pipeline;
mod policy;
mod registry;
mod tokens;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::phases::Phases;
use harness::process::{self, printed};
use harness::{Cluster, binary};

use crate::docker::up;

#[test]
fn deployers_and_viewers_do_only_what_their_role_allows() -> Result<()> {
    let name = "deployers_and_viewers_do_only_what_their_role_allows";
    if !up::is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of(name);
    let cluster = &up::start(1)?;
    let deployer = User::new(cluster, "shop", "deployer --stack shop")?;
    let viewer = User::new(cluster, "viewer", "viewer")?;
    phases.phase("a pipeline builds, deploys and rolls back");
    pipeline::deploys(&deployer)?;
    phases.phase("a viewer logs in and looks");
    pipeline::views(&viewer)?;
    phases.phase("the server refuses what a deployer may not deploy");
    policy::check(&deployer)?;
    phases.phase("the registry enforces the roles");
    registry::check(&deployer, &viewer)?;
    phases.phase("secrets stay hidden, and tokens end");
    tokens::check(&deployer, &viewer)
}

/// Runs `swarmer` as an operator, and returns its standard output.
fn as_operator(cluster: &Cluster, line: &str) -> Result<String> {
    let mut words: Vec<&str> = line.split_whitespace().collect();
    words.extend(["--cluster", "test:dev"]);
    process::run(&mut cluster.node("w1").swarmer(&words)?)
}

/// Somebody on the worker's machine who has only a token, a server's address and an empty home directory.
struct User<'c> {
    cluster: &'c Cluster,
    token: String,
    /// The home and working directory. Its name is the name of a Compose project in it.
    directory: PathBuf,
}

impl<'c> User<'c> {
    /// `role` has the arguments of `swarmer token create`.
    fn new(cluster: &'c Cluster, directory: &str, role: &str) -> Result<Self> {
        let created = as_operator(cluster, &format!("token create {role}"))?;
        let mut words = created.split_whitespace();
        let token = words.find(|word| word.starts_with("swarmer-"));
        let directory = cluster.folder().join("users").join(directory);
        fs::create_dir_all(&directory)?;
        Ok(Self {
            cluster,
            token: token.context("no token was printed")?.to_owned(),
            directory,
        })
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.directory.join(file), text)?)
    }

    /// Runs a shell script. Returns whether it has succeeded, and its standard output and standard error.
    fn attempt(&self, script: &str) -> Result<(bool, String)> {
        let output = process::output(&mut self.shell(script)?)?;
        let text = printed(&output);
        eprintln!("$ {script}\n{text}");
        Ok((output.status.success(), text))
    }

    fn shell(&self, script: &str) -> Result<Command> {
        let server = self.cluster.node("s1").address();
        let mut command = self.cluster.node("w1").command("env");
        command.arg("-C").arg(&self.directory);
        // Docker's directory has the buildx plugin.
        let home = "export DOCKER_CONFIG=$HOME/.docker HOME=$PWD";
        let script = format!("{home}\nswarmer() {{ \"$PROGRAM\" \"$@\"; }}\n{script}");
        command.args(["sh", "-ec", &script]);
        command.env("PROGRAM", binary::swarmer()?);
        command.env("SWARMER_HTTP", format!("https://{server}"));
        // As in a secret that was pasted into a CI system.
        command.env("SWARMER_TOKEN", format!("{}\n", self.token));
        Ok(command)
    }

    /// The script must succeed, and print `expected`.
    fn prints(&self, script: &str, expected: &str) -> Result<String> {
        self.ends(script, true, expected)
    }

    /// The script must fail, and print `expected`.
    fn fails(&self, script: &str, expected: &str) -> Result<String> {
        self.ends(script, false, expected)
    }

    fn ends(&self, script: &str, succeeds: bool, expected: &str) -> Result<String> {
        let (has_succeeded, text) = self.attempt(script)?;
        let verb = if succeeds { "succeed" } else { "fail" };
        ensure!(
            has_succeeded == succeeds && text.contains(expected),
            "`{script}` did not {verb} with {expected:?}: {text}"
        );
        Ok(text)
    }
}
