use serde_json::json;

use super::*;

#[tokio::test]
async fn an_entry_has_consuls_json_format() {
    let agent = TestAgent::new();
    agent
        .put("/v1/kv/a?flags=18446744073709551615", "hello")
        .await
        .is(200, "true");
    let seen = agent.get("/v1/kv/a").await;
    let index = seen.index();
    assert_eq!(
        seen.body,
        format!(
            r#"[{{"LockIndex":0,"Key":"a","Flags":18446744073709551615,"Value":"aGVsbG8=","CreateIndex":{index},"ModifyIndex":{index}}}]"#
        )
    );
    assert_eq!(seen.header("x-consul-knownleader"), "true");
    assert_eq!(seen.header("x-consul-lastcontact"), "0");
    assert_eq!(seen.header("x-consul-effective-consistency"), "leader");
    assert_eq!(seen.header("x-consul-default-acl-policy"), "allow");
    let pretty = agent.get("/v1/kv/a?pretty").await;
    assert!(
        pretty
            .body
            .starts_with("[\n    {\n        \"LockIndex\": 0,")
    );
    assert!(pretty.body.ends_with("]\n"));
}

#[tokio::test]
async fn escaped_and_plain_paths_are_the_same_key() {
    let agent = TestAgent::new();
    for (written, read) in [
        ("/v1/kv/a%2Fb", "/v1/kv/a/b"),
        ("/v1/kv/a//b", "/v1/kv/a%2F%2Fb"),
        ("/v1/kv/a/../b", "/v1/kv/a%2F..%2Fb"),
        ("/v1/kv/with%20space", "/v1/kv/with%20space"),
        ("/v1/kv/a:b%25c", "/v1/kv/a%3Ab%25c"),
        ("/v1/kv/%C3%A4.json", "/v1/kv/\u{e4}.json"),
        ("/v1/kv/folder/", "/v1/kv/folder%2F"),
        ("/v1/kv/a+b", "/v1/kv/a+b"),
    ] {
        agent.put(written, written).await.is(200, "true");
        agent.get(&format!("{read}?raw")).await.is(200, written);
    }
    agent.put("/v1/kv/empty", "").await.is(200, "true");
    assert_eq!(
        agent.get("/v1/kv/empty").await.json()[0]["Value"],
        json!(null)
    );
    let raw = agent.get("/v1/kv/empty?raw").await;
    raw.is(200, "");
    assert_eq!(raw.header("content-type"), "text/plain");
    assert_eq!(raw.header("x-content-type-options"), "nosniff");
    assert_eq!(raw.header("content-security-policy"), "sandbox");
}

#[tokio::test]
async fn a_missing_key_is_a_404_with_an_index() {
    let agent = TestAgent::new();
    for uri in [
        "/v1/kv/none",
        "/v1/kv/none/?recurse",
        "/v1/kv/none/?keys",
        "/v1/kv/?recurse",
    ] {
        let seen = agent.get(uri).await;
        seen.is(404, "");
        assert!(seen.index() >= 1, "{uri}");
        assert_eq!(seen.header("content-type"), "");
    }
    agent.get("/v1/kv/?keys").await.is(200, "[]");
    agent.get("/v1/kv?keys").await.is(200, "[]");
    agent.get("/v1/kv/").await.is(400, "Missing key name");
}

#[tokio::test]
async fn lists_of_keys_end_at_the_separator() {
    let agent = TestAgent::new();
    for key in ["a/b/c", "a/b/d", "a/e", "f"] {
        agent.put(&format!("/v1/kv/{key}"), key).await;
    }
    agent
        .get("/v1/kv/a/?keys")
        .await
        .is(200, r#"["a/b/c","a/b/d","a/e"]"#);
    agent
        .get("/v1/kv/a/?keys&separator=/")
        .await
        .is(200, r#"["a/b/","a/e"]"#);
    agent
        .get("/v1/kv/?keys&seperator=%2F&recurse&raw")
        .await
        .is(200, r#"["a/","f"]"#);
    let all = agent.get("/v1/kv/a?recurse=").await.json();
    let keys: Vec<_> = all
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| &entry["Key"])
        .collect();
    assert_eq!(keys, ["a/b/c", "a/b/d", "a/e"]);
}

#[tokio::test]
async fn compare_and_set_returns_whether_it_wrote() {
    let agent = TestAgent::new();
    agent.put("/v1/kv/a?cas=0", "1").await.is(200, "true");
    agent.put("/v1/kv/a?cas=0", "2").await.is(200, "false");
    let index = agent.get("/v1/kv/a").await.index();
    agent
        .put(&format!("/v1/kv/a?cas={}", index + 1), "3")
        .await
        .is(200, "false");
    agent
        .put(&format!("/v1/kv/a?cas={index}"), "4")
        .await
        .is(200, "true");
    agent
        .ask("DELETE", &format!("/v1/kv/a?cas={index}"), "")
        .await
        .is(200, "false");
    let index = agent.get("/v1/kv/a").await.index();
    agent
        .ask("DELETE", &format!("/v1/kv/a?cas={index}"), "")
        .await
        .is(200, "true");
    agent
        .ask("DELETE", "/v1/kv/a?cas=5", "")
        .await
        .is(200, "true");
    agent.ask("DELETE", "/v1/kv/a", "").await.is(200, "true");
    agent
        .ask("DELETE", "/v1/kv/?recurse", "")
        .await
        .is(200, "true");
    agent
        .ask("DELETE", "/v1/kv/", "")
        .await
        .is(400, "Missing key name");
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let agent = TestAgent::new();
    let text = "strconv.ParseUint: parsing \"x\": invalid syntax";
    agent.put("/v1/kv/a?cas=x", "").await.is(400, text);
    agent.put("/v1/kv/a?flags=x", "").await.is(400, text);
    agent.get("/v1/kv/a?index=x").await.is(400, "Invalid index");
    agent
        .get("/v1/kv/a?wait=10&index=1")
        .await
        .is(400, "Invalid wait time");
    agent
        .put("/v1/kv/a?cas=1&acquire=x", "")
        .await
        .is(400, "Conflicting flags: acquire=x&cas=1\n");
    agent
        .ask("DELETE", "/v1/kv/a?recurse&cas=1", "")
        .await
        .is(400, "Conflicting flags: cas=1&recurse=\n");
    agent
        .get("/v1/kv/a?dc=elsewhere")
        .await
        .is(500, "No path to datacenter");
    agent.get("/v1/kv/a?dc=DEV").await.is(404, "");
    let big = vec![b'x'; 512 * 1024 + 1];
    let refused = agent.put("/v1/kv/a", &big).await;
    assert_eq!(refused.status, 413);
    assert!(
        refused
            .body
            .starts_with("Request body(524289 bytes) too large, max size: 524288 bytes. See ")
    );
    agent.put("/v1/kv/a", &big[1..]).await.is(200, "true");
}

async fn session(agent: &TestAgent, body: &str) -> String {
    let made = agent.put("/v1/session/create", body).await.json();
    made["ID"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_lock_has_one_holder() {
    let agent = TestAgent::new();
    let one = session(&agent, "").await;
    let two = session(&agent, "{}").await;
    agent
        .put(&format!("/v1/kv/l?acquire={one}"), "1")
        .await
        .is(200, "true");
    agent
        .put(&format!("/v1/kv/l?acquire={two}"), "2")
        .await
        .is(200, "false");
    agent
        .put(&format!("/v1/kv/l?acquire={one}&flags=7"), "3")
        .await
        .is(200, "true");
    let entry = agent.get("/v1/kv/l").await.json()[0].clone();
    assert_eq!(
        (&entry["LockIndex"], &entry["Session"]),
        (&json!(1), &json!(one))
    );
    agent.put("/v1/kv/l", "plain").await.is(200, "true");
    assert_eq!(agent.get("/v1/kv/l").await.json()[0]["Session"], json!(one));
    agent
        .put(&format!("/v1/kv/l?release={two}"), "")
        .await
        .is(200, "false");
    agent
        .put("/v1/kv/l?release=bogus", "")
        .await
        .is(200, "false");
    agent
        .put(&format!("/v1/kv/l?release={one}"), "out")
        .await
        .is(200, "true");
    assert_eq!(agent.get("/v1/kv/l").await.json()[0].get("Session"), None);
    agent
        .put(&format!("/v1/kv/l?acquire={two}"), "2")
        .await
        .is(200, "true");
    assert_eq!(agent.get("/v1/kv/l").await.json()[0]["LockIndex"], json!(2));
}

#[tokio::test]
async fn a_lock_without_a_valid_session_is_an_error() {
    let agent = TestAgent::new();
    agent
        .put("/v1/kv/l?acquire=bogus", "")
        .await
        .is(500, "invalid session \"bogus\"");
    agent
        .put("/v1/kv/l?acquire", "")
        .await
        .is(500, "missing session");
    let gone = "00000000-0000-0000-0000-00000000000a";
    let text = format!("invalid session \"{gone}\"");
    agent
        .put(&format!("/v1/kv/l?acquire={gone}"), "")
        .await
        .is(500, &text);
}

#[tokio::test]
async fn a_lock_stays_free_for_the_lock_delay_after_its_session_ended() {
    let agent = TestAgent::new();
    let one = session(&agent, r#"{"LockDelay":"20s"}"#).await;
    let two = session(&agent, "").await;
    agent
        .put(&format!("/v1/kv/l?acquire={one}"), "1")
        .await
        .is(200, "true");
    agent
        .put(&format!("/v1/session/destroy/{one}"), "")
        .await
        .is(200, "true");
    let take = format!("/v1/kv/l?acquire={two}");
    agent.put(&take, "2").await.is(200, "false");
    assert_eq!(agent.get("/v1/kv/l").await.json()[0].get("Session"), None);
    agent
        .put("/v1/kv/l", "others may write")
        .await
        .is(200, "true");
    agent.leader.pass(Duration::from_secs(19));
    agent.put(&take, "2").await.is(200, "false");
    agent.leader.pass(Duration::from_secs(2));
    agent.put(&take, "2").await.is(200, "true");
    agent
        .put(&format!("/v1/kv/l?release={two}"), "")
        .await
        .is(200, "true");
    agent.put(&take, "2").await.is(200, "true");
}
