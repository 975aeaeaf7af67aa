//! The first crashes that `swarmer why SERVICE` shows.

use std::fmt::Write as _;

use swarmer_core::model::UnixMillis;
use swarmer_plan::health::crashes::Series;
use swarmer_runtime::http_client::escape_path;
use swarmer_runtime::task::clock;

use crate::client::connect::{self, Connect};
use crate::terminal::table::clean;

/// Without `--details`, a service's newest series shows this many lines of each output, and the others one.
const FOLDED_LINES: usize = 3;

/// The text is empty for a node, and for a caller who may not read logs.
pub(super) async fn describe(
    connect: &Connect<'_>,
    services: &[String],
    since: UnixMillis,
    details: bool,
) -> String {
    let mut text = String::new();
    for name in services {
        let path = format!("/v1/swarmer/swarm/crashes/{}", escape_path(name));
        let read = async { connect::read::<Vec<Series>>(&connect.operator()?, &path).await };
        let all = read.await.unwrap_or_default();
        for series in all.iter().filter(|series| series.last >= since) {
            let most_lines = if details {
                usize::MAX
            } else if all.last() == Some(series) {
                FOLDED_LINES
            } else {
                1
            };
            render(&mut text, name, series, most_lines);
        }
    }
    text
}

fn render(text: &mut String, name: &str, series: &Series, most_lines: usize) {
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
    for (heading, lines) in [
        ("Its health check's last output", &series.health_output),
        ("Its last log lines", &series.log),
    ] {
        if lines.is_empty() {
            continue;
        }
        let _ = writeln!(text, "  {heading}:");
        let folded = lines.len().saturating_sub(most_lines);
        if folded > 0 {
            let _ = writeln!(text, "    ... ({folded} more with --details)");
        }
        for line in lines.iter().skip(folded) {
            let _ = writeln!(text, "    {}", clean(line));
        }
    }
    if series.log.is_empty() {
        text.push_str("  No log lines were recorded.\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_trace_is_folded_to_its_last_lines() {
        let series = Series {
            log: ["frame 1", "frame 2", "KeyError"].map(str::to_owned).into(),
            health_output: vec!["queue is stuck".to_owned()],
            ..Series::default()
        };
        let mut text = String::new();
        render(&mut text, "web", &series, 1);
        assert!(text.contains("    queue is stuck\n"), "{text}");
        assert!(
            text.ends_with("(2 more with --details)\n    KeyError\n"),
            "{text}"
        );
    }
}
