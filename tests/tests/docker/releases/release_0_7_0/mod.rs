//! Release 0.7.0 added site settings, the floating IP address and the timeline.

mod generate;
pub(crate) mod stored_data;

use anyhow::{Context, Result, ensure};
use harness::floating_ip::{self, ADDRESS};

use super::fixture::Fixture;
use super::server::Server;

const FIXTURE: Fixture = Fixture {
    version: "0.7.0",
    directories: &[],
    shares: &[],
    files: &["site.yaml"],
};
const SITE: &str = "/etc/swarmer/site.yaml";
const BEGAN: &str = "failure began";
const ENDED: &str = "failure ended";

/// Waits until the server holds the floating address, and serves the project there.
fn serves_at_floating_address(server: &Server) -> Result<()> {
    let curl = format!(
        "swarmer ca show >cluster-ca.pem
         curl -sSf -m 5 --cacert cluster-ca.pem --resolve shop.example.com:443:{ADDRESS} https://shop.example.com/"
    );
    server.wait("the floating address leads to the project", || {
        ensure!(floating_ip::is_held_by(server.node())?, "it is not held");
        let page = server.sh(&curl)?;
        ensure!(page.trim() == "hello", "{page}");
        Ok(())
    })
}

/// Waits until the service's events about failures begin with these words, oldest first.
fn timeline_has(server: &Server, service: &str, expected: &[&str]) -> Result<()> {
    server.wait(&format!("{service} has the events {expected:?}"), || {
        let events = server.request(&format!("GET /v1/swarmer/events?subject={service}"), "")?;
        let oldest_first = events.as_array().context("no list")?.iter().rev();
        let found: Vec<&str> = oldest_first
            .filter_map(|event| event["what"].as_str()?.split(':').next())
            .filter(|words| [BEGAN, ENDED].contains(words))
            .collect();
        ensure!(found == expected, "{events}");
        Ok(())
    })
}

fn pass_check(server: &Server, service: &str) -> Result<()> {
    let request = format!("PUT /v1/agent/check/pass/service:{service}");
    server.request(&request, "").map(drop)
}
