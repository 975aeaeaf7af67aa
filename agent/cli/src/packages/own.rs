//! Makes a Debian package of the running program.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Stdio;

use swarmer_runtime::machine::own_architecture;
use tokio::process::Command;

use super::Package;
use crate::failure::Failure;

macro_rules! package_files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../../packer/deb/", $name)))),*]
    };
}

/// This machine runs the same `build.sh` as a release does, so the package has only one definition.
const PACKAGE_FILES: &[(&str, &str)] = package_files![
    "build.sh",
    "containerd.conf",
    "copyright",
    "docker.conf",
    "drbd-handler",
    "failure-log",
    "install-package",
    "journald.conf",
    "postinst",
    "postrm",
    "prerm",
    "resolv-conf.conf",
    "swarmer-console@.service",
    "swarmer-dead-tasks.path",
    "swarmer-dead-tasks.service",
    "swarmer-entry.service",
    "swarmer-failure.service",
    "swarmer-floating-ip.service",
    "swarmer-hosts.path",
    "swarmer-hosts.service",
    "swarmer-package.path",
    "swarmer-package.service",
    "swarmer-replication.path",
    "swarmer-replication.service",
    "swarmer-site-change.path",
    "swarmer-site-change.service",
    "swarmer-site.service",
    "swarmer.path",
    "swarmer.service",
    "system-slice.conf",
    "unattended-upgrades.conf",
];

/// The same program always gives the same package, so that an interrupted upgrade can be resumed.
pub(super) async fn build() -> Result<Package, Failure> {
    let failed = |error| Failure::file("package", "this program", error);
    let program = std::env::current_exe().map_err(failed)?;
    let modified = std::fs::metadata(&program).map_err(failed)?.mtime();
    let directory = tempfile::tempdir().map_err(failed)?;
    for (name, text) in PACKAGE_FILES {
        std::fs::write(directory.path().join(name), text).map_err(failed)?;
    }
    let mut build = Command::new("sh");
    build
        .arg(directory.path().join("build.sh"))
        .arg(program)
        .arg(directory.path());
    build
        .env("ARCH", own_architecture())
        .env("SOURCE_DATE_EPOCH", modified.to_string());
    build
        .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
        .env_remove("NATIVE")
        .env_remove("NOTICES");
    let output = build.stdin(Stdio::null()).output().await.map_err(failed)?;
    if !output.status.success() {
        let cause = String::from_utf8_lossy(&output.stderr);
        return Err(Failure::new(
            format!("cannot package this program: {}", cause.trim()),
            "That needs GNU tar, gzip and space in TMPDIR. Or name a package with --deb or --release.",
        ));
    }
    Package::read(Path::new(String::from_utf8_lossy(&output.stdout).trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_package_is_embedded() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packer/deb");
        let entries = std::fs::read_dir(directory).unwrap();
        let mut found: Vec<String> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        found.sort();
        let embedded: Vec<&str> = PACKAGE_FILES.iter().map(|(name, _)| *name).collect();
        assert_eq!(found, embedded);
    }

    #[test]
    fn the_slice_protects_as_much_memory_as_its_units() {
        let megabytes = |text: &str| -> Option<u32> {
            let (_, rest) = text.split_once("\nMemoryLow=")?;
            Some(rest.split_once("M\n").unwrap().0.parse().unwrap())
        };
        let mut slice = None;
        let mut units = 0;
        for (name, text) in PACKAGE_FILES {
            if *name == "system-slice.conf" {
                slice = megabytes(text);
            } else {
                units += megabytes(text).unwrap_or_default();
            }
        }
        assert_eq!(slice, Some(units));
    }
}
