//! The user's own gate: a URL that must answer well, or a command that must succeed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmer_core::model::url::SecretUrl;
use swarmer_runtime::http_client::{HttpClient, Proxies};
use swarmer_runtime::subprocess;
use tokio::process::Command;

/// For one run.
const WITHIN: Duration = Duration::from_secs(30);

/// Why it fails; `None`: it does not.
pub(super) async fn fails(check: Option<&str>) -> Option<String> {
    let check = check?;
    let (shown, result) = if check.starts_with("http://") || check.starts_with("https://") {
        (SecretUrl::new(check).to_string(), get(check).await)
    } else {
        (check.to_owned(), run(check).await)
    };
    Some(format!(
        "the health check `{shown}` (--check) failed: {}",
        result.err()?.trim()
    ))
}

async fn get(url: &str) -> Result<(), String> {
    let client = HttpClient::new()
        .with_timeouts(WITHIN / 2, WITHIN / 2)
        .with_proxies(Arc::new(Proxies::from_environment()));
    let request = hyper::Request::get(url).body(Bytes::new());
    let response = client
        .open(request.map_err(|error| error.to_string())?)
        .await;
    let status = response.map_err(|error| error.cause.to_string())?.status();
    if status.as_u16() < 400 {
        Ok(())
    } else {
        Err(format!("the server responded with {status}"))
    }
}

async fn run(script: &str) -> Result<(), String> {
    let output = subprocess::output(Command::new("sh").args(["-c", script]), WITHIN).await;
    let output = output.map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    let line = text.lines().last().unwrap_or_default().trim();
    Err(format!("{} {line}", output.status))
}
