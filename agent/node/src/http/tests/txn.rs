use serde_json::{Value, json};

use super::*;

async fn txn(agent: &TestAgent, ops: Value) -> (u16, Value) {
    let seen = agent.put("/v1/txn", ops.to_string()).await;
    (seen.status, seen.json())
}

async fn session(agent: &TestAgent) -> String {
    let made = agent.put("/v1/session/create", "").await.json();
    made["ID"].as_str().unwrap().to_owned()
}

fn failure(op: u32, what: &str) -> (u16, Value) {
    let errors = json!([{"OpIndex": op, "What": what}]);
    (409, json!({"Results": null, "Errors": errors}))
}

#[tokio::test]
async fn all_operations_take_effect_or_none() {
    let agent = TestAgent::new();
    let set = |key: &str| json!({"KV": {"Verb": "set", "Key": key, "Value": "aGk=", "Flags": 7}});
    let (status, done) = txn(&agent, json!([set("a"), set("b")])).await;
    let index = agent.get("/v1/kv/a").await.index();
    let entry = |key: &str| {
        json!({"KV": {
            "LockIndex": 0, "Key": key, "Flags": 7, "Value": null,
            "CreateIndex": index, "ModifyIndex": index,
        }})
    };
    let results = [entry("a"), entry("b")];
    assert_eq!(
        (status, done),
        (200, json!({"Results": results, "Errors": null}))
    );
    let stale = json!({"KV": {"Verb": "cas", "Key": "a", "Value": "aGk=", "Index": 1}});
    assert_eq!(
        txn(&agent, json!([set("c"), stale])).await,
        failure(1, "failed to set key \"a\", index is stale")
    );
    agent.get("/v1/kv/c").await.is(404, "");
}

#[tokio::test]
async fn each_verb_fails_with_consuls_text() {
    let agent = TestAgent::new();
    let mine = session(&agent).await;
    let other = session(&agent).await;
    agent.put("/v1/kv/a", "1").await;
    let index = agent.get("/v1/kv/a").await.index();
    agent
        .put(&format!("/v1/kv/held?acquire={mine}"), "")
        .await
        .is(200, "true");
    for (op, what) in [
        (
            json!({"Verb": "get", "Key": "x"}),
            r#"key "x" doesn't exist"#.to_owned(),
        ),
        (
            json!({"Verb": "lock", "Key": "held", "Session": other}),
            r#"failed to lock key "held", lock is already held"#.to_owned(),
        ),
        (
            json!({"Verb": "unlock", "Key": "held", "Session": other}),
            r#"failed to unlock key "held", lock isn't held, or is held by another session"#
                .to_owned(),
        ),
        (
            json!({"Verb": "delete-cas", "Key": "a", "Index": 1}),
            r#"failed to delete key "a", index is stale"#.to_owned(),
        ),
        (
            json!({"Verb": "check-index", "Key": "a", "Index": 1}),
            format!(r#"failed index check for key "a", current modify index {index} != 1"#),
        ),
        (
            json!({"Verb": "check-session", "Key": "held", "Session": other}),
            format!(
                r#"failed session check for key "held", current session "{mine}" != "{other}""#
            ),
        ),
        (
            json!({"Verb": "check-session", "Key": "x", "Session": other}),
            r#"failed to check session, key "x" doesn't exist"#.to_owned(),
        ),
        (
            json!({"Verb": "check-not-exists", "Key": "a"}),
            r#"key "a" exists"#.to_owned(),
        ),
        (
            json!({"Verb": "nope", "Key": "a"}),
            r#"unknown KV verb "nope""#.to_owned(),
        ),
    ] {
        assert_eq!(
            txn(&agent, json!([{ "KV": op }])).await,
            failure(0, &what),
            "{op}"
        );
    }
}

/// Vault guards each of its writes so.
#[tokio::test]
async fn a_write_can_depend_on_a_lock() {
    let agent = TestAgent::new();
    let mine = session(&agent).await;
    let lock = json!({"KV": {"Verb": "lock", "Key": "core/lock", "Session": mine}});
    let (status, done) = txn(&agent, json!([lock])).await;
    assert_eq!(
        (status, &done["Results"][0]["KV"]["Session"]),
        (200, &json!(mine))
    );
    let guard = json!({"KV": {"Verb": "check-session", "Key": "core/lock", "Session": mine}});
    let set = json!({"KV": {"Verb": "set", "Key": "vault/a", "Value": "MQ=="}});
    assert_eq!(txn(&agent, json!([guard, set])).await.0, 200);
    agent
        .put(&format!("/v1/session/destroy/{mine}"), "")
        .await
        .is(200, "true");
    let (status, failed) = txn(&agent, json!([guard, set])).await;
    assert_eq!((status, &failed["Errors"][0]["OpIndex"]), (409, &json!(0)));
}

#[tokio::test]
async fn reads_return_values_on_servers_and_workers() {
    let server = TestAgent::new();
    for key in ["t/a", "t/b"] {
        server.put(&format!("/v1/kv/{key}"), "hi").await;
    }
    let worker = TestAgent::worker_of(&server);
    let ops = json!([
        {"KV": {"Verb": "get-tree", "Key": "t/"}},
        {"KV": {"Verb": "get-or-empty", "Key": "none"}},
        {"KV": {"Verb": "get", "Key": "t/a"}},
    ]);
    for agent in [&server, &worker] {
        let (status, done) = txn(agent, ops.clone()).await;
        let all = done["Results"].as_array().unwrap();
        let pairs: Vec<_> = all
            .iter()
            .map(|result| (&result["KV"]["Key"], &result["KV"]["Value"]))
            .collect();
        let hi = json!("aGk=");
        let none = json!(null);
        let keys = ["t/a", "t/b", "none", "t/a"].map(|key| json!(key));
        let wanted: Vec<_> = keys.iter().zip([&hi, &hi, &none, &hi]).collect();
        assert_eq!((status, pairs), (200, wanted));
    }
    let seen = server.put("/v1/txn?stale", ops.to_string()).await;
    assert_eq!(seen.header("x-consul-knownleader"), "true");
}

#[tokio::test]
async fn nodes_services_and_checks_can_be_written_together() {
    let agent = TestAgent::new();
    let node =
        json!({"Verb": "set", "Node": {"Node": "ext", "Address": "1.2.3.4", "Meta": {"a": "b"}}});
    let service = json!({"Verb": "set", "Node": "ext", "Service": {"ID": "web1", "Service": "web", "Port": 80}});
    let check = json!({"Verb": "set", "Check": {
        "Node": "ext", "CheckID": "up", "Name": "up", "Status": "passing", "ServiceID": "web1",
    }});
    let all = json!([{"Node": node}, {"Service": service}, {"Check": check}]);
    let (status, done) = txn(&agent, all).await;
    assert_eq!(status, 200, "{done}");
    assert_eq!(done["Results"][0]["Node"]["Meta"], json!({"a": "b"}));
    assert_eq!(done["Results"][1]["Service"]["Port"], 80);
    assert_eq!(done["Results"][2]["Check"]["ServiceName"], "web");
    let healthy = agent.get("/v1/health/service/web?passing").await.json();
    assert_eq!(healthy[0]["Node"]["Address"], "1.2.3.4");
    let get = json!({"Verb": "get", "Node": "ext", "Service": {"ID": "web2"}});
    assert_eq!(
        txn(&agent, json!([{ "Service": get }])).await,
        failure(0, r#"service "web2" on node "ext" doesn't exist"#)
    );
    let delete = json!({"Verb": "delete", "Node": {"Node": "ext"}});
    assert_eq!(txn(&agent, json!([{ "Node": delete }])).await.0, 200);
    agent.get("/v1/catalog/node/ext").await.is(200, "null");
}

#[tokio::test]
async fn t6_a_transaction_cannot_write_what_its_client_cannot() {
    let server = TestAgent::new();
    let worker = TestAgent::worker_of(&server);
    let service = json!({"Verb": "set", "Node": "n1", "Service": {"Service": "web"}});
    let ops = json!([{ "Service": service }]).to_string();
    let refused = worker.put("/v1/txn", ops).await;
    assert_eq!(refused.status, 403, "{refused:?}");
}

#[tokio::test]
async fn what_is_too_large_is_a_413() {
    let agent = TestAgent::new();
    let get = json!({"KV": {"Verb": "get-or-empty", "Key": "a"}});
    let seen = agent
        .put("/v1/txn", json!(vec![get; 129]).to_string())
        .await;
    seen.is(413, "Transaction contains too many operations (129 > 128)");
    let value = "AAAA".repeat(600 * 1024 / 3);
    let set = json!([{"KV": {"Verb": "set", "Key": "a", "Value": value}}]);
    let seen = agent.put("/v1/txn", set.to_string()).await;
    assert!(
        seen.status == 413 && seen.body.starts_with("Value for key \"a\" is too large"),
        "{seen:?}"
    );
    let seen = agent.put("/v1/txn", "{}").await;
    assert!(
        seen.status == 400 && seen.body.starts_with("Failed to parse body: "),
        "{seen:?}"
    );
}

#[tokio::test]
async fn reads_that_fail_are_named_beside_an_operation_that_is_not_valid() {
    let agent = TestAgent::new();
    let lock = json!({"KV": {"Verb": "lock", "Key": "a"}});
    let get = json!({"KV": {"Verb": "get", "Key": "a"}});
    let errors = json!([
        {"OpIndex": 0, "What": "missing session"},
        {"OpIndex": 1, "What": r#"key "a" doesn't exist"#},
    ]);
    assert_eq!(
        txn(&agent, json!([lock, get])).await,
        (409, json!({"Results": null, "Errors": errors}))
    );
}
