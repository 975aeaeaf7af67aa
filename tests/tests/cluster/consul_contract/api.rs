//! The cluster, and requests whose answers are compared exactly.

use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::http::Response;
use harness::wait;
use harness::{Cluster, Node};
use serde_json::Value;

/// For what should take a second or less, on a busy machine.
pub const SOON: Duration = Duration::from_secs(15);
/// Longer than any query here waits.
const PATIENCE: Duration = Duration::from_secs(60);

/// One cluster for all rows that don't stop it. Each row has keys and services of its own.
static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| {
    let cluster = Cluster::of(1).workers(1).start();
    cluster.expect("the cluster starts")
});

pub fn cluster() -> &'static Cluster {
    &CLUSTER
}

pub fn worker() -> &'static Node {
    CLUSTER.node("w1")
}

/// The worker's answer to `PUT`, compared.
pub fn put(path: &str, body: &str, status: u16, expected: &str) -> Result<Response> {
    answers("PUT", path, body, status, expected)
}

pub fn get(path: &str, status: u16, expected: &str) -> Result<Response> {
    answers("GET", path, "", status, expected)
}

pub fn delete(path: &str, expected: &str) -> Result<Response> {
    answers("DELETE", path, "", 200, expected)
}

pub fn answers(
    method: &str,
    path: &str,
    body: &str,
    status: u16,
    expected: &str,
) -> Result<Response> {
    let answer = worker().http(method, path, body.as_bytes())?;
    ensure!(
        answer.status == status && answer.text() == expected,
        "{method} {path} {body}: {} {:?}, not {status} {expected:?}",
        answer.status,
        answer.text()
    );
    Ok(answer)
}

/// The worker's answer as JSON.
pub fn json(path: &str) -> Result<Value> {
    let answer = worker().http_get(path)?.json();
    answer.with_context(|| format!("GET {path}"))
}

/// `X-Consul-Index`, which is never 0.
pub fn index(answer: &Response) -> Result<u64> {
    let index = answer.header("x-consul-index").context("no index")?;
    let index = index.parse()?;
    ensure!(index > 0, "the index is 0");
    Ok(index)
}

pub fn index_of(path: &str) -> Result<u64> {
    index(&worker().http_get(path)?)
}

pub fn session(body: &str) -> Result<String> {
    let made: Value = worker().http_put("/v1/session/create", body)?.json()?;
    Ok(made["ID"].as_str().context("no session")?.to_owned())
}

/// Each row's value at `pointer`, as text.
pub fn column(rows: &Value, pointer: &str) -> Vec<String> {
    let rows = rows.as_array().into_iter().flatten();
    let cells = rows.filter_map(|row| row.pointer(pointer));
    cells
        .map(|cell| {
            cell.as_str()
                .map_or_else(|| cell.to_string(), str::to_owned)
        })
        .collect()
}

/// A blocking query, and `act` while it waits. Returns how long the query took, and its answer.
pub fn meanwhile(
    node: &Node,
    path: &str,
    act: impl FnOnce() -> Result<()>,
) -> Result<(Duration, Response)> {
    let query = || wait::timed(|| node.connect(PATIENCE)?.call("GET", path, b""));
    thread::scope(|scope| {
        let query = scope.spawn(query);
        act()?;
        let (took, answer) = query.join().expect("no panic");
        Ok((took, answer?))
    })
}
