//! Release 0.3.0 added Compose projects, alerts, scheduled jobs, restricted tokens and the off-site backup.

mod alerts;
mod generate;
pub(crate) mod stored_data;

use std::fs;

use anyhow::{Result, ensure};

use super::fixture::Fixture;
use super::server::Server;

const FIXTURE: Fixture = Fixture {
    version: "0.3.0",
    directories: &[
        "lib/docker/swarmer-volumes",
        "lib/docker/volumes/notes_data",
        "lib/docker/offsite",
    ],
    shares: &[REPOSITORY],
    files: &["secrets"],
};
/// The off-site repository, in a directory to which the agent's systemd unit may write.
const REPOSITORY: &str = "/var/lib/docker/offsite";
/// The content of the volume `notes_data` on the server.
const VOLUME: &str = "/var/lib/docker/volumes/notes_data/_data";
/// An image without a program. Its only layer has the file `text`.
const IMAGE: &str = "registry.service.dev.test:5000/notes/text:1";

/// Copies the Compose project into the directory `notes`, where commands can use it.
fn copy_project(server: &Server) -> Result<()> {
    let project = server.cluster.folder().join("notes");
    fs::create_dir(&project)?;
    for file in ["compose.yaml", "motto.txt"] {
        fs::copy(FIXTURE.path("notes").join(file), project.join(file))?;
    }
    Ok(())
}

/// Waits until the proxy serves the project's config file and the content of its volume.
fn serves_notes(server: &Server, rows: &str) -> Result<()> {
    let curl = "swarmer ca show >cluster-ca.pem
        curl -sSf -m 5 --cacert cluster-ca.pem https://shop.example.com/motto.txt https://shop.example.com/data/rows";
    server.wait("the project is served", || {
        let found = server.sh(curl)?;
        ensure!(found == format!("write it down\n{rows}\n"), "{found}");
        Ok(())
    })
}
