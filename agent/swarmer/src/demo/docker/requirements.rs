//! What a demo with engines needs from this machine.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::demo::error::DemoError;
use crate::demo::programs;
use swarmer_launcher::namespaces::PATH;

/// Each program, and its package in Debian and Ubuntu.
const PROGRAMS: [(&str, &str); 15] = [
    ("dockerd", "docker.io"),
    ("docker", "docker.io"),
    ("iptables", "iptables"),
    ("nft", "nftables"),
    ("ip", "iproute2"),
    ("busybox", "busybox-static"),
    ("restic", "restic"),
    ("curl", "curl"),
    ("tar", "tar"),
    ("hostname", "hostname"),
    ("mount", "mount"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
    ("setpriv", "util-linux"),
    ("setsid", "util-linux"),
];
/// The BusyBox applets that the shop uses. Some distributions build BusyBox without `httpd`.
const APPLETS: [&str; 4] = ["sh", "httpd", "wget", "timeout"];

pub(in crate::demo) fn root() -> Result<(), DemoError> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    // The full path is needed, because sudo does not search ~/.cargo/bin.
    let program = programs::own_file()?.into_os_string();
    let words = std::iter::once(program).chain(std::env::args_os().skip(1));
    let words = words.map(|word| programs::quoted(&word.to_string_lossy()));
    Err(DemoError::NotRoot(Vec::from_iter(words).join(" ")))
}

pub(super) fn check() -> Result<(), DemoError> {
    root()?;
    missing_programs(is_installed)?;
    let listed = Command::new("busybox")
        .arg("--list")
        .env("PATH", PATH)
        .output();
    let listed = listed.map_err(|error| DemoError::io("run", "busybox", error))?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    let is_missing = |applet: &&str| !listed.lines().any(|line| line == *applet);
    match APPLETS.into_iter().find(is_missing) {
        Some(applet) => Err(DemoError::MissingPrograms {
            programs: format!("busybox with the applet {applet}"),
            packages: "busybox-static".to_owned(),
        }),
        None => Ok(()),
    }
}

/// Whether the nodes find `program`.
pub(super) fn is_installed(program: &str) -> bool {
    let mut directories = PATH.split(':');
    directories.any(|directory| Path::new(directory).join(program).is_file())
}

fn missing_programs(is_installed: impl Fn(&str) -> bool) -> Result<(), DemoError> {
    let missing = PROGRAMS
        .into_iter()
        .filter(|(program, _)| !is_installed(program));
    let (programs, packages): (Vec<&str>, BTreeSet<&str>) = missing
        .map(|(program, package)| match program {
            // A host that has only the engine is Debian 13 or later, where the command has a package of its own.
            "docker" if is_installed("dockerd") => (program, "docker-cli"),
            _ => (program, package),
        })
        .unzip();
    programs
        .is_empty()
        .ok_or_else(|| DemoError::MissingPrograms {
            programs: programs.join(", "),
            packages: Vec::from_iter(packages).join(" "),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_programs_are_named_with_their_packages() {
        assert!(missing_programs(|_| true).is_ok());
        for (missing, expected) in [
            (&["dockerd", "docker", "nft"][..], "docker.io nftables"),
            (&["docker"], "docker-cli"),
        ] {
            let error = missing_programs(|program| !missing.contains(&program));
            let text = error.unwrap_err().to_string();
            assert!(text.contains(&missing.join(", ")), "{text}");
            assert!(text.contains(&format!("install {expected}`")), "{text}");
        }
    }
}
