//! Writes the engine's credentials for the cluster's registry to `certs.d`, which it reads at every
//! pull (<https://docs.docker.com/engine/security/certificates/>).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use swarmer_runtime::disk;

pub const CERTS: &str = "/etc/docker/certs.d";

#[derive(Debug, thiserror::Error)]
#[error("cannot write {path} for Docker: {source}")]
pub struct TrustError {
    path: PathBuf,
    source: io::Error,
}

/// In PEM.
pub struct Credentials<'a> {
    pub ca: &'a str,
    /// What this node's own registry port shows, if no CA has signed it.
    pub front: Option<&'a str>,
    pub certificate: &'a str,
    /// A renewed certificate has the same key, so a pull that reads the files during a renewal finds a
    /// matching pair.
    pub key: &'a str,
}

/// Writes the credentials for each registry (`host:port`). Files are replaced atomically.
pub fn write(
    root: &Path,
    registries: &[String],
    credentials: &Credentials<'_>,
) -> Result<(), TrustError> {
    let front = credentials.front.map(|front| ("front.crt", front, 0o644));
    let files = [
        ("ca.crt", credentials.ca, 0o644),
        ("client.key", credentials.key, 0o600),
        ("client.cert", credentials.certificate, 0o644),
    ];
    let files: Vec<_> = files.into_iter().chain(front).collect();
    for registry in registries {
        let directory = root.join(registry);
        fs::create_dir_all(&directory).map_err(|source| TrustError {
            path: directory.clone(),
            source,
        })?;
        for (name, text, mode) in &files {
            let path = directory.join(name);
            replace(&path, text, *mode).map_err(|source| TrustError { path, source })?;
        }
    }
    Ok(())
}

pub(crate) fn replace(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    if fs::read(path).is_ok_and(|present| present == text.as_bytes()) {
        return Ok(());
    }
    // Docker ignores the temporary file, whose name ends in `.new`.
    Ok(disk::replace(path, text.as_bytes(), mode)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_registry_has_a_folder_and_a_renewal_replaces_the_certificate() {
        let root = tempfile::tempdir().unwrap();
        let names = [
            "registry.service.dev.demo:5000".to_owned(),
            "registry.service.demo:5000".to_owned(),
        ];
        let first = Credentials {
            ca: "ca",
            front: Some("front"),
            certificate: "one",
            key: "key",
        };
        write(root.path(), &names, &first).unwrap();
        write(
            root.path(),
            &names,
            &Credentials {
                certificate: "two",
                ..first
            },
        )
        .unwrap();
        for name in &names {
            let read = |file: &str| fs::read_to_string(root.path().join(name).join(file)).unwrap();
            assert_eq!(
                [
                    read("ca.crt"),
                    read("front.crt"),
                    read("client.cert"),
                    read("client.key")
                ],
                ["ca", "front", "two", "key"]
            );
            assert_eq!(fs::read_dir(root.path().join(name)).unwrap().count(), 4);
        }
    }
}
