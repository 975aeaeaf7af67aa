//! The JSON fields and metrics of usage graphs, paused jobs, and the backups of a whole stack.

use anyhow::{Result, ensure};

use super::super::release_0_4_0::serves_wiki;
use super::super::server::Server;
use super::answers::Answers;
use super::readers;
use super::released::{self, Offers};

/// Requests without a body, in the order in which they are sent.
const REQUESTS: [&str; 10] = [
    "GET /v1/swarmer/stats",
    "GET /v1/swarmer/graphs?stack=wiki",
    "GET /v1/swarmer/graphs?node=s1",
    "PUT /v1/swarmer/jobs-pause/wiki_digest",
    "GET /v1/swarmer/swarm/change-check/wiki_db?replicas=2",
    "GET /v1/swarmer/swarm/crashes/wiki_web",
    "GET /v1/swarmer/swarm/stack-log/wiki",
    "GET /v1/swarmer/volumes-restore/wiki_data",
    "GET /v1/swarmer/volumes-restore-stack/wiki",
    "GET /v1/swarmer/volumes-undo-stack/wiki",
];
/// Commands that run with `--json`.
const COMMANDS: [&str; 3] = [
    "stats",
    "job pause wiki_digest",
    "volume backup --stack wiki",
];
const METRICS: &str = "curl -sSf --unix-socket /var/lib/swarmer/swarmer.sock http://localhost/v1/swarmer/stats-metrics";

pub(in super::super) fn check(server: &Server) -> Result<()> {
    let page = server.wait("the current samples have a visit and all services", || {
        serves_wiki(server)?;
        let page = server.sh(METRICS)?;
        let memory = |name| format!("swarmer_service_memory_bytes{{service=\"wiki_{name}\"}}");
        let has_services = ["web", "db", "indexer"]
            .iter()
            .all(|name| page.contains(&memory(name)));
        ensure!(has_services && page.contains("shop.example.com"), "{page}");
        Ok(page)
    })?;
    let mut metrics = Offers::default();
    readers::metrics("server", &page, &mut metrics);
    let mut answers = Answers::of(server);
    answers.requests(&REQUESTS)?;
    answers.commands(".", &COMMANDS)?;
    released::check(&[
        ("answers-with-graphs.txt", &answers.fields),
        ("metrics-of-stats.txt", &metrics),
    ]);
    Ok(())
}
