//! Tokens appear in no command line, log or output, and the operator's machine does not keep the server token.

use std::collections::BTreeSet;
use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::systemd::{BootedMachine, Site};
use harness::wait;

/// The shortest secret part of a token. Names such as `swarmer-server-1` are shorter.
const SECRET_LENGTH: usize = 20;

fn has_token(text: &str, role: &str) -> bool {
    let is_secret = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    text.split(&format!("swarmer-{role}-"))
        .skip(1)
        .any(|rest| rest.bytes().take_while(is_secret).count() >= SECRET_LENGTH)
}

pub(super) fn ensure_no_token(place: &str, text: &str) -> Result<()> {
    for line in text.lines() {
        let roles = ["server", "worker", "operator"];
        let has_one = roles.iter().any(|role| has_token(line, role));
        ensure!(!has_one, "{place} has a token: {line}");
    }
    Ok(())
}

/// Runs the operator's `command` while it samples the command lines of the hosts' processes.
pub(crate) fn watch(site: &Site, hosts: &[BootedMachine], command: &str) -> Result<String> {
    let mut lines = BTreeSet::new();
    let printed = thread::scope(|scope| {
        let running = scope.spawn(|| super::show(site, command));
        while !running.is_finished() {
            lines.extend(hosts.iter().flat_map(BootedMachine::command_lines));
            wait::briefly(Duration::from_millis(50));
        }
        running.join().map_err(|_| anyhow!("panicked"))?
    })?;
    let lines = Vec::from_iter(lines).join("\n");
    ensure!(lines.contains("host apply"), "the samples are:\n{lines}");
    ensure_no_token("a command line", &lines)?;
    ensure_no_token("the output", &printed)?;
    Ok(printed)
}

/// Sampling misses short processes, but every `ssh` is recorded, and `sudo` logs its command in the journal.
pub(super) fn none_is_left_behind(site: &Site, hosts: &[BootedMachine]) -> Result<()> {
    let ssh = fs::read_to_string(site.home().join("ssh.log"))?;
    ensure!(ssh.contains(hosts[0].name()), "ssh was run with:\n{ssh}");
    ensure_no_token("a command line of ssh", &ssh)?;
    for host in hosts {
        let journal = host.run("journalctl -o cat --no-pager")?;
        ensure_no_token(&format!("the journal of {}", host.name()), &journal)?;
        let files = |condition: &str| {
            host.run(&format!(
                "find /etc/swarmer -type f {condition} -exec cat {{}} +"
            ))
        };
        ensure!(has_token(&files("")?, "server"), "the token is not found");
        ensure_no_token("a file that all users can read", &files("-perm -o=r")?)?;
    }
    let kept = site.run("find .swarmer -type f -exec cat {} +")?;
    ensure!(has_token(&kept, "operator"), "no operator token is kept");
    ensure!(!has_token(&kept, "server"), "the server token is kept");
    Ok(())
}
