//! `swarmer why`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use clap::Args;

use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::commands::discovery::services::Node;
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::status_text;
use swarmer_core::model::{EventSummary, Finding};
use swarmer_runtime::http_client::{AgentClient, escape_path};
use swarmer_runtime::task::clock;

#[derive(Args)]
pub struct Arguments {
    /// Show only the events of this node or service, and the events that caused them. If omitted, all events are shown
    #[arg(value_name = "NODE|SERVICE")]
    subject: Option<String>,
    /// Maximum number of recent events to show
    #[arg(long, default_value_t = 50)]
    limit: u32,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let mut path = format!("/v1/swarmer/events?limit={}", arguments.limit);
    if let Some(subject) = &arguments.subject {
        path.push_str(&format!("&subject={}", escape_path(subject)));
    }
    let client = connect.client()?;
    let answer = connect::ask_anyway(&client, &path).await?;
    let mut events: Vec<EventSummary> = connect::parse(&answer)?;
    if connect.json() {
        return output::json(&events);
    }
    let (_, status) = cluster_status::fetch_from(&client).await?;
    let mut now = String::new();
    status_text::describe_all(
        &mut now,
        &about(status.findings, arguments.subject.as_deref()),
    );
    if events.is_empty() && !now.is_empty() {
        return output::raw(now.trim_start().as_bytes());
    }
    if events.is_empty() {
        if let Some(subject) = &arguments.subject
            && !exists(&client, subject).await?
        {
            return Err(Failure::not(
                format!("there is no node or service {subject:?}"),
                "`swarmer members` and `swarmer services` list the nodes and services",
            ));
        }
        let about = arguments.subject.as_deref().unwrap_or("the cluster");
        return output::line(&format!("no events have been recorded for {about} yet"));
    }
    // As in a log, the newest is the nearest to the prompt.
    events.reverse();
    output::raw((render(&events) + &now).as_bytes())
}

/// The findings about `subject`, with their causes and their consequences.
fn about(mut findings: Vec<Finding>, subject: Option<&str>) -> Vec<Finding> {
    let is_meant =
        |one: &Finding| subject.is_none_or(|subject| one.subject.eq_ignore_ascii_case(subject));
    let meant: Vec<Finding> = findings
        .iter()
        .filter(|one| is_meant(one))
        .cloned()
        .collect();
    let causes = |cause: &Finding, other: &Finding| other.cause == Some(cause.to_string());
    findings.retain(|one| {
        is_meant(one) || (meant.iter()).any(|meant| causes(one, meant) || causes(meant, one))
    });
    findings
}

/// Whether the catalog has a node or service of this name.
async fn exists(client: &AgentClient, name: &str) -> Result<bool, Failure> {
    let answer = connect::ask_anyway(client, "/v1/catalog/services").await?;
    let services: BTreeMap<String, Vec<String>> = connect::parse(&answer)?;
    let answer = connect::ask_anyway(client, "/v1/catalog/nodes").await?;
    let nodes: Vec<Node> = connect::parse(&answer)?;
    let mut names = services.keys().chain(nodes.iter().map(|node| &node.node));
    Ok(names.any(|known| known.eq_ignore_ascii_case(name)))
}

fn render(events: &[EventSummary]) -> String {
    let mut text = String::new();
    for event in events {
        let more = [&event.seen, &event.decided].into_iter();
        let more: Vec<&str> = more
            .map(String::as_str)
            .filter(|more| !more.is_empty())
            .collect();
        let _ = writeln!(text, "{}  {}", clock::utc(event.time), event.what);
        if !more.is_empty() {
            let _ = writeln!(text, "{:21}{}", "", more.join("; "));
        }
        let after = event
            .cause
            .map(|cause| format!(", caused by the event at index {cause}"));
        let after = after.unwrap_or_default();
        let _ = writeln!(
            text,
            "{:21}by {}, Raft index {}{after}",
            "", event.by, event.index
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_shown_with_its_cause_or_its_consequences() {
        let node = Finding::fails("", "w1", "is unreachable");
        let service = |name| Finding::fails("", name, "is down").caused_by(&node);
        let all = vec![node.clone(), service("web"), service("db")];
        assert_eq!(about(all.clone(), Some("w1")), all);
        assert_eq!(about(all.clone(), Some("web")), all[..2]);
        assert_eq!(about(all, Some("w2")), []);
    }

    #[test]
    fn an_event_has_its_evidence_and_its_cause() {
        let event = EventSummary {
            index: 12,
            time: 1_700_000_000_000,
            what: "s1 is unreachable".to_owned(),
            seen: "its lease expired".to_owned(),
            by: "the leader".to_owned(),
            cause: Some(9),
            ..EventSummary::default()
        };
        let expected = "2023-11-14 22:13:20  s1 is unreachable
                     its lease expired
                     by the leader, Raft index 12, caused by the event at index 9
";
        assert_eq!(render(&[event]), expected);
    }
}
