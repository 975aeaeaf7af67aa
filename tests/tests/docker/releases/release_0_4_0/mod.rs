//! Release 0.4.0 added image copies, remembered inputs, paused jobs, graphs and replicated volumes.

mod generate;
mod replication;
mod stored_data;

use anyhow::{Result, ensure};

use super::fixture::Fixture;
use super::server::Server;

const FIXTURE: Fixture = Fixture {
    version: "0.4.0",
    directories: &["lib/docker/swarmer-volumes", "lib/docker/volumes/wiki_data"],
    shares: &[],
    files: &[],
};
/// The file in the volume `wiki_data`, on the server.
const ROWS: &str = "/var/lib/docker/volumes/wiki_data/_data/rows";
const PAGE: &str = "from the image";
const VISITS: u8 = 7;
const UP: &str = "cd wiki; swarmer up --env-file production.env --timeout 2m";
/// Each range has its own file of samples.
const GRAPHS: [&str; 3] = [
    "GET /v1/swarmer/graphs?stack=wiki&range=hour",
    "GET /v1/swarmer/graphs?stack=wiki&range=day",
    "GET /v1/swarmer/graphs?stack=wiki&range=week",
];

/// Makes a Git checkout of the Compose project in the directory `wiki`. Its commit is always the same.
fn check_out_project(server: &Server) -> Result<()> {
    let script = format!(
        "cp -r '{}' .; cd wiki
         export GIT_AUTHOR_DATE=2026-12-31T00:00:00Z GIT_COMMITTER_DATE=2026-12-31T00:00:00Z
         git init -q; git remote add origin git@example.com:team/wiki.git; git add .
         git -c user.name=developer -c user.email=developer@example.com commit -qm 'Add the wiki'",
        FIXTURE.path("wiki").display()
    );
    server.sh(&script).map(drop)
}

pub(super) fn serves_wiki(server: &Server) -> Result<()> {
    server.sh("swarmer ca show >cluster-ca.pem")?;
    server.serves("shop.example.com", "cluster-ca.pem".as_ref(), PAGE)
}

/// Waits until the graphs of all ranges show the visits that the stored cluster has had.
fn graphs_show_visits(server: &Server) -> Result<()> {
    GRAPHS.iter().try_for_each(|request| {
        server.wait(&format!("{request} shows the visits"), || {
            let graph = &server.request(request, "")?["graphs"][0];
            let visits = graph["lines"][0]["summary"].as_f64();
            ensure!(
                graph["kind"] == "requests" && visits == Some(VISITS.into()),
                "{graph}"
            );
            Ok(())
        })
    })
}
