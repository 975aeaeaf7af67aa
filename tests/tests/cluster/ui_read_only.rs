//! What the page does for those who are no operators, in a real browser.

use std::io::{BufRead as _, BufReader};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::needs::{self, Need};
use harness::process::{self, Process};
use harness::{Cluster, binary};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/docker/ui/page.mjs");
const NEEDS: &[Need] = &[
    Need::Program("node"),
    Need::File("/usr/bin/chromium"),
    Need::Target("playwright/node_modules/playwright-core"),
];

#[test]
fn an_edit_changes_only_what_was_typed() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let cluster = Cluster::of(1).start()?;
    let url = format!("http://{}", cluster.node("s1").http_address());
    process::run(person()?.args(["bytes", &url])).map(drop)
}

fn person() -> Result<Command> {
    let mut person = process::child_command("node");
    person.arg(PAGE);
    person.arg(binary::target_directory()?.join("playwright"));
    Ok(person)
}

#[test]
fn over_plain_http_nobody_is_an_operator() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let cluster = Cluster::of(1).start()?;
    let at = cluster.node("s1").http_address().to_string();
    let mut command = Command::new(binary::swarmer()?);
    command.args(["ui", "--http", &at]);
    let mut page = Process::spawn_piped("swarmer ui", command)?;
    let output = page.child().stdout.take().context("no output")?;
    let mut lines = BufReader::new(output).lines();
    let address = lines.next().context("no address")??;
    let rights = lines.next().context("it says nothing of rights")??;
    ensure!(!rights.contains("has operator access"), "{rights}");
    let (url, key) = address.split_once("/ui/").context("no page")?;
    process::run(person()?.args(["viewer", url, key])).map(drop)
}
