//! Release 0.6.0 added the history of variables, the label `swarmer.api` and the start guard.

mod generate;
pub(crate) mod stored_data;

use anyhow::{Result, ensure};

use super::fixture::Fixture;
use super::server::Server;

const FIXTURE: Fixture = Fixture {
    version: "0.6.0",
    directories: &[],
    shares: &[],
    files: &[],
};
/// The node's address on Docker's bridge, at which containers reach its API.
const BRIDGE: &str = "172.17.0.1";

/// Runs a shell script in the container of a service of the stack `polls`.
fn exec(server: &Server, service: &str, script: &str) -> Result<String> {
    let container = format!(
        "$(docker ps --quiet --latest --filter status=running --filter name=polls_{service})"
    );
    server.sh(&format!("docker exec {container} sh -c '{script}'"))
}

/// Waits until the service `web` runs with these values of `MODE` and `KEY`.
fn runs_with(server: &Server, mode: &str, key: &str) -> Result<()> {
    server.wait(&format!("web has MODE={mode} and KEY={key}"), || {
        let found = exec(server, "web", "echo $MODE $KEY")?;
        ensure!(found.trim() == format!("{mode} {key}"), "{found}");
        Ok(())
    })
}

/// Both services try to write `value` to the key `leader`, but only `elector` has the label that allows it.
fn only_the_labelled_service_writes(server: &Server, value: &str) -> Result<()> {
    let length = value.len();
    let head = format!(r"Host: {BRIDGE}\r\nConnection: close\r\nContent-Length: {length}");
    // The agent drops the request of a client that has closed its side.
    let script = format!(
        r#"(printf "PUT /v1/kv/leader HTTP/1.1\r\n{head}\r\n\r\n{value}"; sleep 1) | nc {BRIDGE} 8500"#
    );
    for (service, status) in [("elector", 200), ("web", 403)] {
        server.wait(&format!("a write of {service} gets {status}"), || {
            let response = exec(server, service, &script)?;
            ensure!(
                response.starts_with(&format!("HTTP/1.1 {status} ")),
                "{response}"
            );
            Ok(())
        })?;
    }
    let stored = server.sh("swarmer kv get leader")?;
    ensure!(stored.trim() == value, "{stored}");
    Ok(())
}
