//! Commands that can't be undone say what they cost and ask, where there is a terminal.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::images::{self, Acknowledged, Client};
use harness::needs::{self, Need};
use harness::{Cluster, process};

/// Makes a terminal for a command.
const TERMINAL: &str = "script";
const PUSHED_WITHIN: Duration = Duration::from_secs(60);

struct Operator<'c> {
    cluster: &'c Cluster,
    socket: String,
}

impl Operator<'_> {
    fn command(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.cluster.node("s1").swarmer(words)?;
        command.args(["--socket", &self.socket]);
        Ok(command)
    }

    /// As a script does it.
    fn run(&self, words: &[&str]) -> Result<String> {
        process::run(&mut self.command(words)?)
    }

    /// As a person does it, who answers this. Returns what the terminal showed.
    fn answer(&self, words: &[&str], answer: &str) -> Result<String> {
        let command = self.command(words)?;
        let words = [command.get_program()]
            .into_iter()
            .chain(command.get_args());
        let words: Vec<String> = words
            .map(|word| format!("'{}'", word.to_string_lossy()))
            .collect();
        let mut terminal = process::child_command(TERMINAL);
        terminal.args(["-qec", &words.join(" "), "/dev/null"]);
        let output = process::with_input(&mut terminal, answer.as_bytes())?;
        Ok(process::printed(&output))
    }
}

#[test]
fn what_deletes_or_replaces_asks_a_person_and_obeys_a_script() -> Result<()> {
    if !needs::met(&[images::NEEDS, &[Need::Program(TERMINAL)]].concat()) {
        return Ok(());
    }
    let cluster = Cluster::of(1).registry().start()?;
    let server = cluster.node("s1");
    let socket = server.settings().data_dir.join("swarmer.sock");
    let operator = Operator {
        cluster: &cluster,
        socket: socket.to_string_lossy().into_owned(),
    };
    let file = cluster.folder().join("saved.snap");
    let file = file.to_string_lossy();
    server.kv_put("saved", "1")?;
    operator.run(&["snapshot", "save", &file])?;

    let restore = ["snapshot", "restore", &*file];
    let with_yes = [&restore[..], &["--yes"]].concat();
    let mut later = 0;
    let mut is_kept = |restore: &dyn Fn() -> Result<String>| -> Result<(String, bool)> {
        later += 1;
        let key = format!("later/{later}");
        server.kv_put(&key, "2")?;
        let output = restore()?;
        Ok((output, server.kv_get(&key)?.is_some()))
    };
    let (output, kept) = is_kept(&|| operator.answer(&restore, "n\n"))?;
    ensure!(kept && output.contains("keys will be replaced"), "{output}");
    ensure!(output.contains("nothing was changed"), "{output}");
    let (output, kept) = is_kept(&|| operator.answer(&restore, "y\n"))?;
    ensure!(!kept && output.contains("restored"), "{output}");
    let (output, kept) = is_kept(&|| operator.answer(&with_yes, ""))?;
    ensure!(!kept && !output.contains("[y/N]"), "{output}");
    let (output, kept) = is_kept(&|| operator.run(&restore))?;
    ensure!(!kept && !output.contains("[y/N]"), "{output}");

    let pushed = Acknowledged::default();
    let pusher = Client::of(&cluster)?.push("app", [server], &pushed)?;
    cluster.wait("an image is there", PUSHED_WITHIN, || {
        ensure!(pushed.count() > 0, "none yet");
        Ok(())
    })?;
    drop(pusher);
    let remove = ["registry", "rm", "app"];
    let output = operator.answer(&remove, "n\n")?;
    ensure!(
        output.contains("app:1") && output.contains("Nodes can no longer pull"),
        "{output}"
    );
    ensure!(
        operator.run(&["registry", "ls"])?.contains("app"),
        "it is gone"
    );
    operator.run(&remove)?;
    ensure!(
        !operator.run(&["registry", "ls"])?.contains("app"),
        "it stays"
    );

    let tokens = || operator.run(&["token", "list"]);
    let before = tokens()?;
    let output = operator.answer(&["token", "rotate", "worker"], "n\n")?;
    ensure!(
        output.contains("cannot join") && tokens()? == before,
        "{output}"
    );
    let new = operator.run(&["token", "rotate", "worker"])?;
    ensure!(
        new.starts_with("swarmer-worker-"),
        "a script reads it: {new}"
    );
    ensure!(tokens()?.contains("revoked"), "{}", tokens()?);
    Ok(())
}
