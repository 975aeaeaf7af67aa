//! Blank machines for manual work:
//!
//! ```text
//! SWARMER_HOSTS=resolved,plain,sudo+ufw cargo test --test integration hosts::by_hand -- --ignored --nocapture
//! ```

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::scratch::Scratch;
use harness::systemd::{BootedMachine, Site, Trait};
use harness::wait;

/// Replaces the operator's program, and the agent on each host that has one.
const USE: &str = r#"
here=$(dirname "$0")
strip -o "$program.new" "$1" && chmod 755 "$program.new" && mv "$program.new" "$program" || exit
for host in "$here"/host*; do
    "$host" 'cd /usr/bin && test -e swarmer || exit 0
        cat >swarmer.new && chmod 755 swarmer.new && mv swarmer.new swarmer &&
        systemctl try-restart swarmer swarmer-entry' <"$program"
done
"#;

#[test]
#[ignore = "keeps machines running for manual work"]
fn machines() -> Result<()> {
    let wanted = std::env::var("SWARMER_HOSTS").context("SWARMER_HOSTS must list the machines")?;
    let site = Site::new()?;
    let scripts = Scratch::new("by-hand")?;
    let directory = scripts.path();
    let boot = |(traits, number)| site.boot(&format!("host{number}"), &parse(traits)?);
    let hosts: Vec<BootedMachine> = (wanted.split(',').zip(1..))
        .map(boot)
        .collect::<Result<_>>()?;
    for host in &hosts {
        Site::wait_for(host)?;
        write_shell(&directory.join(host.name()), &host.command("bash")?)?;
        eprintln!("{} is {}", host.name(), host.address());
    }
    write_shell(&directory.join("operator"), &site.command("bash"))?;
    write_shell(&directory.join("router"), &site.on_router("bash"))?;
    let replace = format!("program='{}'{USE}", site.program().display());
    write_script(&directory.join("use"), &replace)?;
    let running = directory.join("running");
    fs::write(&running, "")?;
    eprintln!(
        "cd {}
./operator 'swarmer init root@host1'   runs a command there; without one, a shell. Also ./host1 and ./router
./use /path/to/swarmer                 replaces the program everywhere, and restarts the agents
rm running                             removes the machines",
        directory.display()
    );
    while running.exists() {
        wait::briefly(Duration::from_millis(500));
    }
    Ok(())
}

/// Parses a list such as `sudo+ufw`.
fn parse(traits: &str) -> Result<Vec<Trait>> {
    let names = traits.split('+').filter(|name| *name != "plain");
    let find = |name| {
        let found = Trait::ALL.into_iter().find(|known| known.name() == name);
        let known = Trait::ALL.map(Trait::name);
        found.with_context(|| format!("SWARMER_HOSTS has {name:?}; use plain or {known:?}"))
    };
    names.map(find).collect()
}

/// Writes a script that starts `shell`, with the script's argument as its command if there is one.
fn write_shell(path: &Path, shell: &Command) -> Result<()> {
    let words = std::iter::once(shell.get_program()).chain(shell.get_args());
    let quoted: Vec<String> = words
        .map(|word| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''")))
        .collect();
    write_script(
        path,
        &format!("exec {} ${{1:+-c \"$1\"}}", quoted.join(" ")),
    )
}

/// The script refuses to run after the test has ended, since other processes may then have the machines' IDs.
fn write_script(path: &Path, text: &str) -> Result<()> {
    let test = std::process::id();
    let guard = format!("[ -e /proc/{test} ] || {{ echo 'The machines are gone.' >&2; exit 1; }}");
    fs::write(path, format!("#!/bin/sh\n{guard}\n{text}\n"))?;
    Ok(fs::set_permissions(path, PermissionsExt::from_mode(0o755))?)
}
