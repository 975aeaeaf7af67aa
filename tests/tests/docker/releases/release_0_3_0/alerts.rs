//! The stored cluster's alert targets, and its two open incidents: a failed job and a service that is down.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::alert_receivers::{Kind, Receiver};
use serde_json::Value;

use super::super::server::{Server, machine};
use super::FIXTURE;

const SUBJECTS: [&str; 2] = ["notes_report", "printer"];
const PRINTER: &str =
    r#"{"Name": "printer", "Port": 631, "Check": {"TTL": "1h", "Status": "critical"}}"#;
/// The webhook messages with which the release reported the incidents.
const STORED: &str = "alerts.json";

/// The receivers behind the stored URLs, on the server's loopback interface.
pub(super) struct Receivers {
    ops: Receiver,
    chat: Receiver,
    heartbeat: Receiver,
    /// Not a stored target.
    late: Receiver,
}

/// The messages with this status about [`SUBJECTS`]. Other alerts depend on the date, and on the speed of the test.
fn messages(webhook: &Receiver, status: &str) -> Vec<Value> {
    let all = webhook.received().into_iter().map(|received| received.json);
    all.filter(|message| message["status"] == status && subject(message).is_some())
        .collect()
}

fn subject(message: &Value) -> Option<&'static str> {
    let text = message["subject"].as_str()?;
    SUBJECTS
        .into_iter()
        .find(|name| text.split(' ').any(|word| word == *name))
}

/// The subject and the incident ID of each message, sorted.
fn incidents(messages: &[Value]) -> Vec<String> {
    let line = |message: &Value| format!("{:?} {}", subject(message), message["incident"]);
    let mut lines: Vec<String> = messages.iter().map(line).collect();
    lines.sort();
    lines
}

fn stored_incidents() -> Result<Vec<String>> {
    let stored: Vec<Value> = serde_json::from_slice(&fs::read(FIXTURE.path(STORED))?)?;
    Ok(incidents(&stored))
}

/// Waits until the webhook has one message with this status for each subject, and returns these messages.
fn wait_for(server: &Server, webhook: &Receiver, status: &str) -> Result<Vec<Value>> {
    server.wait(&format!("both incidents are {status}"), || {
        let found = messages(webhook, status);
        let by_subject: BTreeMap<_, _> = found
            .iter()
            .map(|message| (subject(message), message))
            .collect();
        ensure!(
            by_subject.len() == SUBJECTS.len(),
            "{:#?}",
            webhook.received()
        );
        Ok(found)
    })
}

impl Receivers {
    pub(super) fn start(cluster: &Cluster) -> Result<Self> {
        let start =
            |kind, port| Receiver::start_at(kind, SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let receivers = machine(cluster.node("s1"))?.inside(|| {
            Ok(Self {
                ops: start(Kind::Webhook, 9001)?,
                chat: start(Kind::Slack, 9002)?,
                heartbeat: start(Kind::Heartbeat, 9003)?,
                late: start(Kind::Webhook, 9004)?,
            })
        });
        receivers.context("start the alert receivers")
    }

    /// Adds the targets, and registers the service that is down.
    pub(super) fn configure(&self, server: &Server) -> Result<()> {
        let ops = self.ops.url();
        let chat = self.chat.url();
        let heartbeat = self.heartbeat.url();
        server.sh(&format!(
            "swarmer alert add ops {ops}; swarmer alert add chat {chat} --warnings; swarmer alert heartbeat {heartbeat}"
        ))?;
        server
            .request("PUT /v1/agent/service/register", PRINTER)
            .map(drop)
    }

    /// Waits until both incidents are reported and no message is left to deliver, and saves the messages.
    pub(super) fn save(&self, server: &Server) -> Result<()> {
        let firing = wait_for(server, &self.ops, "firing")?;
        wait_until_delivered(server)?;
        Ok(fs::write(
            FIXTURE.path(STORED),
            serde_json::to_string_pretty(&firing)? + "\n",
        )?)
    }

    /// A new target is sent every open incident, so its messages show the IDs under which the server knows them.
    pub(super) fn incidents_are_still_open(&self, server: &Server) -> Result<()> {
        server.sh(&format!("swarmer alert add late {}", self.late.url()))?;
        let open = incidents(&wait_for(server, &self.late, "firing")?);
        ensure!(open == stored_incidents()?, "{open:?}");
        let early = messages(&self.ops, "resolved");
        ensure!(
            early.is_empty(),
            "resolved while the problem exists: {early:#?}"
        );
        server.sh("swarmer alert test chat")?;
        server.wait("the stored heartbeat is sent", || {
            ensure!(!self.heartbeat.received().is_empty());
            Ok(())
        })
    }

    /// Returns the resolutions.
    pub(super) fn incidents_are_resolved_once(&self, server: &Server) -> Result<Vec<Value>> {
        wait_for(server, &self.ops, "resolved")?;
        wait_until_delivered(server)?;
        let firing = messages(&self.ops, "firing");
        let resolved = messages(&self.ops, "resolved");
        ensure!(firing.is_empty(), "reported a second time: {firing:#?}");
        ensure!(incidents(&resolved) == stored_incidents()?, "{resolved:#?}");
        Ok(resolved)
    }
}

fn wait_until_delivered(server: &Server) -> Result<()> {
    server.wait("all messages are delivered", || {
        let alerts = server.request("GET /v1/swarmer/alerts", "")?;
        let mut targets = alerts["targets"].as_array().context("no targets")?.iter();
        ensure!(
            targets.all(|target| target["delivery"]["waiting"] == 0),
            "{alerts}"
        );
        Ok(())
    })
}
