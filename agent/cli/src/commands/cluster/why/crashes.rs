//! The first crashes that `swarmer why SERVICE` shows.

use std::fmt::Write as _;

use swarmer_plan::health::crashes::Series;
use swarmer_runtime::http_client::escape_path;
use swarmer_runtime::task::clock;

use crate::client::connect::{self, Connect};
use crate::terminal::table::clean;

/// The text is empty for a node, for a caller who may not read logs, and on servers before 0.4.0.
pub(super) async fn describe(connect: &Connect<'_>, services: &[String]) -> String {
    let mut text = String::new();
    for name in services {
        let path = format!("/v1/swarmer/swarm/crashes/{}", escape_path(name));
        let read = async { connect::read::<Vec<Series>>(&connect.operator()?, &path).await };
        for series in Box::pin(read).await.unwrap_or_default() {
            render(&mut text, name, &series);
        }
    }
    text
}

fn render(text: &mut String, name: &str, series: &Series) {
    let first = &series.first;
    let _ = writeln!(
        text,
        "\n{name} crashed at {} on {}: {}",
        clock::utc(first.time),
        clean(&first.node),
        clean(&first.error)
    );
    if series.count > 1 {
        let _ = writeln!(
            text,
            "  This was the first of at least {} crashes, until {}.",
            series.count,
            clock::utc(series.last)
        );
    }
    if let Some(kill) = &series.memory_kill {
        let _ = writeln!(
            text,
            "  It {} at {}: {}.",
            kill.problem(),
            clock::utc(kill.time),
            clean(&kill.circumstances())
        );
    }
    if !series.health_output.is_empty() {
        text.push_str("  Its health check's last output:\n");
    }
    for line in &series.health_output {
        let _ = writeln!(text, "    {}", clean(line));
    }
    text.push_str(if series.log.is_empty() {
        "  No log lines were recorded.\n"
    } else {
        "  Its last log lines:\n"
    });
    for line in &series.log {
        let _ = writeln!(text, "    {}", clean(line));
    }
}
