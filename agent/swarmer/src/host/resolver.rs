//! Makes the host's own programs ask the agent for the cluster's names, and takes that back.

use std::path::Path;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use swarmer_cli::failure::Failure;
use swarmer_cli::hosts::facts::Resolver;
use swarmer_cli::hosts::host_dns::{self, HostDns, PATH_UNIT, RESOLV_CONF, SERVICE_UNIT};
use swarmer_cli::hosts::protocol::Setup;
use swarmer_plan::node_checks::resolved::RESOLVED_DROP_IN;

use super::files;
use super::program::{self, systemctl};

const RESOLVED: &str = "systemd-resolved.service";
const WATCHER: &str = "swarmer-resolv-conf.path";
const WRITER: &str = "swarmer-resolv-conf.service";

pub(super) fn inspect() -> Resolver {
    let nsswitch = files::lossy("/etc/nsswitch.conf");
    let hosts = nsswitch.lines().find(|line| line.starts_with("hosts:"));
    let mut sources = hosts.unwrap_or_default().split_whitespace();
    let writable = access(RESOLV_CONF, Access::WRITE_OK);
    Resolver {
        resolv_conf: files::lossy(RESOLV_CONF),
        target: files::target(Path::new(RESOLV_CONF)).display().to_string(),
        resolved_conf: program::is_active(RESOLVED).then(resolved_conf),
        uses_nss_resolve: sources.any(|source| source == "resolve"),
        is_read_only: writable.is_err_and(|error| error != Errno::NOENT),
    }
}

/// resolved.conf followed by its drop-in files, except Swarmer's own.
fn resolved_conf() -> String {
    let directories = ["/usr/lib", "/run", "/etc"]
        .map(|root| std::fs::read_dir(format!("{root}/systemd/resolved.conf.d")));
    let entries = directories.into_iter().flatten().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|end| end == "conf"));
    paths.retain(|path| path != Path::new(RESOLVED_DROP_IN));
    paths.sort_by(|one, other| one.file_name().cmp(&other.file_name()));
    paths.insert(0, "/etc/systemd/resolved.conf".into());
    let texts: Vec<String> = paths.iter().map(files::lossy).collect();
    texts.join("\n")
}

pub(super) fn set_up(method: HostDns, setup: &Setup) -> Result<(), Failure> {
    // The host may have changed its resolver since an earlier run.
    undo()?;
    for (path, text) in method.files(setup) {
        files::write(path, text.as_bytes(), 0o644)?;
    }
    let done = match method {
        HostDns::Resolved => systemctl(&["restart", RESOLVED]),
        HostDns::ResolvConf => systemctl(&["enable", WATCHER, WRITER])
            .and_then(|()| add_agent())
            .and_then(|()| systemctl(&["start", WATCHER]))
            .inspect(|()| start_dockers_resolver()),
    };
    if done.is_err() {
        // With the files in place, the next run would take this change for finished.
        let _ = undo();
    }
    done
}

/// An engine that was built with Go 1.19, such as Debian 12's, uses the resolv.conf of its start until 5 seconds
/// after its first lookup. Without this lookup, which always fails, the first push or pull would fail instead.
fn start_dockers_resolver() {
    program::run("timeout", &["2", "docker", "pull", "swarmer.invalid/none"]);
}

pub(super) fn add_agent() -> Result<(), Failure> {
    rewrite(host_dns::with_agent)
}

fn rewrite(change: fn(&[u8]) -> Vec<u8>) -> Result<(), Failure> {
    let before = files::read(RESOLV_CONF)?.unwrap_or_default();
    let after = change(&before);
    match after == before {
        true => Ok(()),
        false => files::edit(RESOLV_CONF, &after),
    }
}

/// Whether [`undo`] has anything to do.
pub(super) fn is_set_up() -> bool {
    let own = [RESOLVED_DROP_IN, SERVICE_UNIT, PATH_UNIT];
    own.iter().any(|path| Path::new(path).exists())
}

pub(super) fn undo() -> Result<(), Failure> {
    if Path::new(SERVICE_UNIT).exists() || Path::new(PATH_UNIT).exists() {
        for unit in [WATCHER, WRITER] {
            // An interrupted run may have left only one of the units.
            program::run("systemctl", &["disable", "--now", unit]);
        }
        rewrite(host_dns::without_agent)?;
        files::remove(PATH_UNIT)?;
        files::remove(SERVICE_UNIT)?;
        systemctl(&["daemon-reload"])?;
    }
    if Path::new(RESOLVED_DROP_IN).exists() {
        files::remove(RESOLVED_DROP_IN)?;
        if program::is_active(RESOLVED) {
            program::run("systemctl", &["reset-failed", RESOLVED]);
            systemctl(&["restart", RESOLVED])?;
        }
    }
    Ok(())
}
