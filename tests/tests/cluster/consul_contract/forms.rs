//! The forms of requests and of errors.

use anyhow::{Result, ensure};

use super::api::{answers, get, json, put, worker};

#[test]
fn errors_are_plain_text_without_a_line_feed() -> Result<()> {
    let missing = put(
        "/v1/agent/service/register",
        "{}",
        400,
        "Missing service name",
    )?;
    let kind = missing.header("content-type").unwrap_or_default();
    ensure!(kind.starts_with("text/plain"), "{kind}");
    put("/v1/catalog/register", "{}", 500, "Must provide node")?;
    get("/v1/kv/", 400, "Missing key name")?;
    let both = "Cannot specify ?stale with ?consistent, conflicting semantics.";
    get("/v1/catalog/nodes?stale&consistent", 400, both)?;
    get("/v1/catalog/nodes?dc=moon", 500, "No path to datacenter")?;
    let method = answers("POST", "/v1/kv/a", "", 405, "method POST not allowed")?;
    let allowed = method.header("allow");
    ensure!(allowed == Some("OPTIONS,GET,PUT,DELETE"), "{allowed:?}");
    let unknown = "Invalid URL path: not a recognized HTTP API endpoint\n";
    get("/v1/nope", 404, unknown).map(drop)
}

#[test]
fn json_is_read_as_go_reads_it() -> Result<()> {
    // As py-consul and npm's client write it, with a field of older versions.
    let service = r#"{
        "name": "row13", "port": 80, "enabletagoverride": true,
        "tagged_addresses": {"lan": {"address": "192.0.2.13", "port": 81}},
        "check": {"tcp": "127.0.0.1:1", "interval": "90s", "timeout": 2000000000,
            "deregister_critical_service_after": "2h", "Script": "x"},
        "Unknown": {"a": 1}
    }"#;
    put("/v1/agent/service/register", service, 200, "")?;
    let own = &json("/v1/agent/services")?["row13"];
    ensure!(own["EnableTagOverride"] == true, "{own}");
    ensure!(own["TaggedAddresses"]["lan"]["Port"] == 81, "{own}");
    let check = &json("/v1/agent/checks")?["service:row13"];
    ensure!(check["Interval"] == "1m30s", "{check}");
    ensure!(check["Timeout"] == "2s", "{check}");
    let session = r#"{"name": "s", "lockdelay": 5000000000, "ttl": "15.0s", "checks": []}"#;
    let made = worker().http_put("/v1/session/create", session)?;
    let made: serde_json::Value = made.json()?;
    let id = made["ID"].as_str().unwrap_or_default();
    let found = &json(&format!("/v1/session/info/{id}"))?[0];
    ensure!(found["LockDelay"] == 5_000_000_000_u64, "{found}");
    ensure!(found["TTL"] == "15.0s", "{found}");
    let node = r#"{"node": "row13", "address": "192.0.2.13", "nodemeta": {"a": "b"}}"#;
    put("/v1/catalog/register", node, 200, "true")?;
    let found = json("/v1/catalog/node/row13")?;
    ensure!(found["Node"]["Meta"]["a"] == "b", "{found}");
    Ok(())
}

#[test]
fn acls_are_off_and_any_token_is_accepted() -> Result<()> {
    let off = "ACL support disabled";
    for path in ["/v1/acl/tokens", "/v1/acl/policies", "/v1/acl/token/self"] {
        get(path, 401, off)?;
    }
    put("/v1/acl/bootstrap", "", 401, off)?;
    put("/v1/agent/token/default", "{}", 401, off)?;
    json("/v1/catalog/nodes?token=any")?;
    let mut connection = worker().connect(super::api::SOON)?;
    for header in [("X-Consul-Token", "any"), ("Authorization", "Bearer any")] {
        let headers = [("Host", "localhost"), header];
        let answer = connection.call_with("GET", "/v1/catalog/nodes", &headers, b"")?;
        let policy = answer.ok()?.header("x-consul-default-acl-policy");
        ensure!(policy == Some("allow"), "{policy:?}");
    }
    Ok(())
}
