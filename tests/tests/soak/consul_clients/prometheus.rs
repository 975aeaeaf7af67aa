//! The long tests that belong to [`crate::cluster::consul_contract::clients::prometheus`].

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::binary;
use harness::http::Connection;
use harness::needs::{self, Need};
use harness::place::Place;
use harness::process::{Process, child_command};
use serde_json::Value;

use crate::cluster::consul_contract::api::{SOON, cluster, put, worker};

use crate::cluster::consul_contract::clients::prometheus::trust;

/// `tests/setup.sh soak` builds it.
const PROMETHEUS: &str = "prometheus/prometheus";
const EXAMPLE: &str = include_str!("../../../../examples/metrics/prometheus.yml");
/// Only healthy instances, as the guides for Consul have it.
const HEALTHY: &str = r"
  - job_name: healthy
    consul_sd_configs:
      - server: 172.17.0.1:8500
        services: [row24-metrics]
    relabel_configs:
      - source_labels: [__meta_consul_health]
        regex: passing
        action: keep
";
/// Prometheus passes on what it found every 5 s, twice.
const FOUND_WITHIN: Duration = Duration::from_secs(40);

/// The example's file, for this cluster and in a hurry.
fn config(folder: &Path) -> Result<PathBuf> {
    let [ca, token] = trust(folder)?;
    let server = format!("{}\n        refresh_interval: 1s", worker().http_address());
    let https = format!("$1:{}", worker().settings().ports.https);
    let text = format!("{EXAMPLE}{HEALTHY}")
        .replace("scrape_interval: 15s", "scrape_interval: 1s")
        .replace("172.17.0.1:8500", &server)
        .replace("$1:8501", &https)
        .replace("/run/secrets/swarmer_token", &token.to_string_lossy())
        .replace("/etc/prometheus/ca.pem", &ca.to_string_lossy());
    let file = folder.join("prometheus.yml");
    fs::write(&file, text)?;
    Ok(file)
}

/// What the page of targets shows, as `JOB INSTANCE HEALTH ERROR`.
fn targets(prometheus: SocketAddr) -> Result<Vec<String>> {
    let mut connection = Connection::open(&Place::Loopback, prometheus, SOON)?;
    let answer: Value = connection.call("GET", "/api/v1/targets", b"")?.json()?;
    let active = answer["data"]["activeTargets"].as_array();
    let active = active.with_context(|| format!("no targets: {answer}"))?;
    let text = |row: &Value, pointer| {
        let cell = row.pointer(pointer).and_then(Value::as_str);
        cell.unwrap_or_default().to_owned()
    };
    let row = |row: &Value| {
        let cells = ["/scrapePool", "/labels/instance", "/health", "/lastError"];
        let row = cells.map(|cell| text(row, cell)).join(" ");
        row.trim_end().to_owned()
    };
    let mut rows: Vec<String> = active.iter().map(row).collect();
    rows.sort();
    Ok(rows)
}

#[test]
#[ignore = "building Prometheus takes minutes: make soak"]
fn prometheus_scrapes_what_is_in_the_catalog() -> Result<()> {
    if !needs::met(&[Need::Target(PROMETHEUS)]) {
        return Ok(());
    }
    let folder = cluster().folder().join("prometheus");
    let address = SocketAddr::new(cluster().free_address(9), 9090);
    let mut command = child_command(binary::target_directory()?.join(PROMETHEUS));
    command.arg(format!("--config.file={}", config(&folder)?.display()));
    command.arg(format!(
        "--storage.tsdb.path={}",
        folder.join("data").display()
    ));
    command.arg(format!("--web.listen-address={address}"));
    let prometheus = Process::spawn("prometheus", command, &folder.join("log"))?;
    let scrapes = |expected: &[String]| {
        let found = cluster().wait(
            &format!("the targets are {expected:?}"),
            FOUND_WITHIN,
            || {
                let found = targets(address)?;
                ensure!(found == expected, "{found:?}");
                Ok(())
            },
        );
        found.with_context(|| prometheus.log_end(30))
    };

    // Agents serve their metrics on both ports: with a token, and to this machine without.
    let http = worker().http_address();
    let node = worker().address();
    let body = format!(
        r#"{{"Name": "row24-metrics", "Address": "{node}", "Port": {}, "Tags": ["metrics"],
            "Meta": {{"metrics_path": "/metrics"}}, "Check": {{"TTL": "10m", "Status": "passing"}}}}"#,
        http.port()
    );
    put("/v1/agent/service/register", &body, 200, "")?;
    let exporter = r#"{"Name": "node-exporter", "Port": 9100}"#;
    put("/v1/agent/service/register", exporter, 200, "")?;
    let agent = format!("swarmer {node}:{} up", worker().settings().ports.https);
    let healthy = format!("healthy {http} up");
    let service = format!("services {http} up");
    scrapes(&[healthy, service.clone(), agent.clone()])?;

    let failing = "/v1/agent/check/fail/service:row24-metrics";
    put(failing, "", 200, "")?;
    scrapes(&[service, agent.clone()])?;
    put("/v1/agent/service/deregister/row24-metrics", "", 200, "")?;
    scrapes(&[agent])?;
    put("/v1/agent/service/deregister/node-exporter", "", 200, "")?;
    let log = prometheus.log_end(usize::MAX);
    ensure!(
        !log.contains("level=ERROR") && !log.contains("level=WARN"),
        "{log}"
    );
    Ok(())
}
