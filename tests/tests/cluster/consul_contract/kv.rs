//! Keys and transactions.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::api::{answers, delete, get, index, index_of, json as read, put, worker};

#[test]
fn a_key_is_the_same_however_it_is_written() -> Result<()> {
    for (written, read) in [
        ("a%2Fb", "a/b"),
        ("a/c", "a%2Fc"),
        ("with%20space", "with%20space"),
        ("colon:", "colon%3A"),
        ("100%25", "100%25"),
        ("%C3%A4", "%c3%a4"),
        ("settings.json", "settings.json"),
        ("folder/", "folder%2F"),
    ] {
        put(&format!("/v1/kv/row1/{written}"), written, 200, "true")?;
        get(&format!("/v1/kv/row1/{read}?raw"), 200, written)?;
    }
    let most = u64::MAX;
    put(&format!("/v1/kv/row1/flags?flags={most}"), "", 200, "true")?;
    let entry = &read("/v1/kv/row1/flags")?[0];
    ensure!(
        entry["Flags"] == most && entry["Value"].is_null(),
        "{entry}"
    );
    ensure!(entry.get("Value").is_some(), "Value is left out");
    get("/v1/kv/row1/flags?raw", 200, "").map(drop)
}

#[test]
fn a_missing_key_is_a_404_with_an_index() -> Result<()> {
    for query in ["", "?keys", "?recurse"] {
        index(&get(&format!("/v1/kv/row2/{query}"), 404, "")?)?;
    }
    Ok(())
}

#[test]
fn compare_and_set_changes_a_key_only_at_its_index() -> Result<()> {
    put("/v1/kv/row3?cas=0", "1", 200, "true")?;
    put("/v1/kv/row3?cas=0", "2", 200, "false")?;
    let index = index_of("/v1/kv/row3")?;
    delete(&format!("/v1/kv/row3?cas={}", index + 1), "false")?;
    delete(&format!("/v1/kv/row3?cas={index}"), "true")?;
    let parse = "strconv.ParseUint: parsing \"x\": invalid syntax";
    put("/v1/kv/row3?cas=x", "", 400, parse)?;
    put("/v1/kv/row3?flags=x", "", 400, parse)?;
    get("/v1/kv/row3?index=x", 400, "Invalid index")?;
    get("/v1/kv/row3?index=1&wait=10", 400, "Invalid wait time").map(drop)
}

fn txn(query: &str, operations: &Value) -> Result<(u16, Value)> {
    let path = format!("/v1/txn{query}");
    let answer = worker().http_put(&path, operations.to_string())?;
    let text = answer.text();
    Ok((
        answer.status,
        serde_json::from_str(&text).unwrap_or(json!(text)),
    ))
}

#[test]
fn a_transaction_is_all_or_nothing() -> Result<()> {
    let set = |key: &str| json!({"KV": {"Verb": "set", "Key": key, "Value": "MQ=="}});
    let stale = json!({"KV": {"Verb": "cas", "Key": "row14/a", "Value": "Mg==", "Index": 1}});
    let (status, done) = txn("", &json!([set("row14/a")]))?;
    ensure!(status == 200 && done["Errors"].is_null(), "{done}");
    let (status, failed) = txn("", &json!([set("row14/b"), stale]))?;
    let what = "failed to set key \"row14/a\", index is stale";
    let expected = json!({"Results": null, "Errors": [{"OpIndex": 1, "What": what}]});
    ensure!(status == 409 && failed == expected, "{status} {failed}");
    get("/v1/kv/row14/b", 404, "")?;

    let read = json!({"KV": {"Verb": "get", "Key": "row14/a"}});
    let (status, found) = txn("?stale", &json!([read]))?;
    ensure!(
        status == 200 && found["Results"][0]["KV"]["Value"] == "MQ==",
        "{found}"
    );
    let many = json!(vec![read; 129]).to_string();
    let text = "Transaction contains too many operations (129 > 128)";
    answers("PUT", "/v1/txn", &many, 413, text).map(drop)
}
