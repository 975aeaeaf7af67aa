//! Release 0.8.0 added the pins of stack files, host directories, tokens for teams and the web UI's host name.

mod generate;
mod stored_data;

use std::fs;

use anyhow::{Result, ensure};

use super::fixture::Fixture;
use super::server::Server;

const FIXTURE: Fixture = Fixture {
    version: "0.8.0",
    directories: &[
        "lib/depot",
        "lib/docker/swarmer-volumes",
        "lib/docker/volumes/depot_db",
        "lib/docker/volumes/depot_queue.spool",
    ],
    shares: &[],
    files: &["secrets", ACME_ROOT, UPLOADED],
};
/// The root of the CA that has issued the stored ACME certificates.
const ACME_ROOT: &str = "acme-root.pem";
/// The uploaded certificate, which is self-signed.
const UPLOADED: &str = "own.pem";
/// A file in the named volume, one in the anonymous volume, and one in the host directory.
const FILES: [(&str, &str); 3] = [
    ("depot_db", "/data/rows"),
    ("depot_queue", "/spool/jobs"),
    ("depot_uploads", "/uploads/photo"),
];

fn copy_stack_files(server: &Server) -> Result<()> {
    for file in ["depot.yml", "archive.yml"] {
        fs::copy(FIXTURE.path(file), server.cluster.folder().join(file))?;
    }
    Ok(())
}

/// Waits until the service runs, and returns the output of a shell script in its container.
fn exec(server: &Server, service: &str, script: &str) -> Result<String> {
    server.wait(&format!("{service} runs `{script}`"), || {
        server.sh(&format!(
            "docker exec $(docker ps --quiet --filter name={service}) sh -c '{script}'"
        ))
    })
}

/// Waits until the proxy serves the stack and the web UI with the certificates that the release has obtained.
fn serves_with_stored_certificates(server: &Server) -> Result<()> {
    server.serves("shop.example.com", ACME_ROOT.as_ref(), "hello")?;
    server.serves("own.example.com", UPLOADED.as_ref(), "hello")?;
    let curl = format!(
        r#"curl -sSf -m 5 --cacert {ACME_ROOT} -H "X-Consul-Token: $(cat secrets/viewer)" \
               https://ui.example.com/v1/swarmer/whoami"#
    );
    server.wait("the web UI's host name leads to the API", || {
        let identity = server.sh(&curl)?;
        ensure!(identity.contains("viewer"), "{identity}");
        Ok(())
    })
}
