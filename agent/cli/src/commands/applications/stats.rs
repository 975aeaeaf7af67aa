//! `swarmer stats`: the current usage of nodes and services, and the requests for each route.

use clap::Args;
use swarmer_core::model::size;
use swarmer_plan::stats::Current;
use swarmer_runtime::http_client::escape;

use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::Table;

#[derive(Args)]
pub struct Arguments {
    /// Show only this stack's services and routes
    #[arg(value_name = "STACK")]
    stack: Option<String>,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let stack = arguments.stack.as_deref().unwrap_or_default();
    let path = format!("/v1/swarmer/stats?stack={}", escape(stack));
    let current: Current = match connect::read(&connect.operator()?, &path).await {
        Err(Failure::Refused {
            status: 404, text, ..
        }) => {
            let next = "Run `swarmer stack ls` to list the stacks.";
            return Err(Failure::new(
                format!("cannot read the usage: {}", text.trim()),
                next,
            ));
        }
        read => read?,
    };
    if connect.json() {
        return output::json(&current);
    }
    current.missing.iter().for_each(|node| output::note(node));
    output::raw(render(&current).as_bytes())
}

fn render(current: &Current) -> String {
    let mut nodes = Table::new(&["NODE", "CPU", "MEMORY", "DISK"]);
    for (name, node) in &current.nodes {
        let share = |used, all| format!("{} of {}", size(used), size(all));
        nodes.row([
            name.clone(),
            format!("{:.0}%", node.cpu_percent),
            share(node.memory_bytes, node.memory_size_bytes),
            share(node.disk_bytes, node.disk_size_bytes),
        ]);
    }
    let mut services = Table::new(&["SERVICE", "CPU", "MEMORY"]);
    for (name, service) in &current.services {
        let memory = service.memory_bytes.map_or("-".to_owned(), size);
        services.row([name.clone(), format!("{:.1}%", service.cpu_percent), memory]);
    }
    let mut routes = Table::new(&[
        "ROUTE",
        "SERVICE",
        "REQUESTS/MIN",
        "5XX/MIN",
        "MEDIAN",
        "P95",
    ]);
    for route in &current.routes {
        let millis = |seconds: f64| format!("{:.1} ms", seconds * 1e3);
        routes.row([
            route.route.clone(),
            route.service.clone(),
            route.requests.to_string(),
            route.errors.to_string(),
            millis(route.median_seconds),
            millis(route.p95_seconds),
        ]);
    }
    let tables = [
        (nodes, current.nodes.len()),
        (services, current.services.len()),
        (routes, current.routes.len()),
    ];
    let filled = tables.iter().filter(|(_, rows)| *rows > 0);
    match Vec::from_iter(filled.map(|(table, _)| table.render())) {
        none if none.is_empty() => {
            "There are no current samples. Each node takes one every 10 seconds.\n".to_owned()
        }
        tables => tables.join("\n"),
    }
}
