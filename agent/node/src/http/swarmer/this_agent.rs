//! What operators, and the unit of the Docker Engine, ask of one agent: its log, and the engine's stop.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use swarmer_api::support::HostReport;
use swarmer_http::base::{Object, Outcome, Problem, Reply, Request};

use super::log_lines::{self, Wanted};
use crate::http::Api;
use crate::machine::log;
use crate::volumes::ask_about_start;

/// The Docker Engine is about to start: answers when it may.
pub(crate) async fn engine_starting(api: Api) -> Outcome {
    if let Some(unit) = &api.parts().engine_unit {
        unit.starting().await.map_err(Problem::failed)?;
    }
    Ok(Reply::empty())
}

/// The Docker Engine is about to stop: takes its containers out of DNS, and the whole node if this machine is
/// shutting down. If it leads the Swarm, another one does afterwards.
pub(crate) async fn engine_stopping(api: Api) -> Outcome {
    api.parts().machine_stop.withdraw().await;
    let hand_over = async {
        if let Some(unit) = &api.parts().engine_unit {
            unit.stopping().await;
        }
    };
    // The floating IP address would lead to published ports that are closed.
    let release = super::site::release(&api);
    tokio::join!(take_containers_out_of_dns(&api), hand_over, release).0?;
    Ok(Reply::empty())
}

/// A task's container is about to start beside another container of its service.
pub(crate) async fn task_starting(api: Api, request: Request) -> Outcome {
    let start = serde_json::from_slice(&request.body).map_err(Problem::bad)?;
    let manager = api.parts().manager().ok();
    let answer = ask_about_start(api.store(), manager, api.node().id, start)
        .await
        .map_err(Problem::failed)?;
    Ok(Reply::json(&answer))
}

async fn take_containers_out_of_dns(api: &Api) -> Result<(), Problem> {
    tracing::info!("the Docker Engine is about to stop: taking its containers out of DNS");
    let suspended = api.local().engine_stopping().await;
    suspended.map_err(Problem::failed)?;
    api.parts().machine_stop.check().await;
    let synced = api.local().sync(api.store()).await;
    synced.map(drop).map_err(Problem::failed)
}

pub(crate) async fn log_level(request: Request) -> Outcome {
    let wanted = match request.method.as_str() {
        "PUT" => Some(Object::parse(&request.body)?.text("Level")?),
        _ => None,
    };
    let level = log::change(wanted.as_deref()).map_err(Problem::bad)?;
    let answer = serde_json::json!({ "Level": level });
    Ok(Reply::json(&answer))
}

/// Streams what the agent logs, until the client disconnects.
pub(crate) async fn monitor(request: Request) -> Result<Response, Problem> {
    let level = request.query.some("loglevel").unwrap_or("info");
    let parsed = match level.to_ascii_lowercase().as_str() {
        "err" => Ok(tracing::Level::ERROR),
        other => other.parse(),
    };
    let wanted = Wanted {
        level: parsed.map_err(|_| Problem::Bad(format!("Unknown log level: {level}")))?,
        json: request.query.has("logjson"),
    };
    let lines = log_lines::follow(wanted, log::follow());
    let mut answer = Reply::text(200, "").into_response();
    *answer.body_mut() = Body::from_stream(lines.map(Ok::<_, !>));
    Ok(answer)
}

/// The last lines of this agent. For those of others `swarmer ui` asks each node itself, as an
/// operator: nodes don't do that for each other (T6).
pub(crate) async fn last_lines(api: Api, request: Request) -> Outcome {
    let name = request.argument("Missing node name")?;
    let node = api.node();
    if !name.eq_ignore_ascii_case(node.name.as_str()) {
        return Err(Problem::Missing(format!(
            "this is node {}, which does not have the log of {name}. Run `swarmer ui {}:{}` on your machine \
             to see it here, or `journalctl -u swarmer` on {name} for the full log.",
            node.name, node.stack, node.dc
        )));
    }
    let lines = log::last_lines();
    let lines = lines.iter().filter_map(|(_, line)| log_lines::parse(line));
    let answer = serde_json::json!({ "lines": lines.collect::<Vec<_>>() });
    Ok(Reply::json(&answer))
}

/// This host's part of the archive of `swarmer support`.
pub(crate) async fn support(api: Api) -> Outcome {
    let config = api.parts().config().ok_or(Problem::Starting)?;
    let report = HostReport::collect(Ok(config)).await;
    Ok(Reply::json(&report))
}

/// There is nothing that a running agent reads again.
pub(crate) async fn reload() -> Outcome {
    Err(Problem::Unsupported(
        "Swarmer reads its configuration only when it starts: restart it (`systemctl restart swarmer`); `swarmer log-level` needs no restart".into(),
    ))
}
