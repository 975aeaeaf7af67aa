use swarmer_runtime::task::{self, TaskHandle};

use super::*;

const PROMPT: Duration = Duration::from_secs(5);

/// Starts a blocking query, and returns once it waits.
async fn pending(agent: &Arc<TestAgent>, uri: String) -> TaskHandle<Received> {
    let before = agent.api.metrics().waiters();
    let asking = Arc::clone(agent);
    let task = task::spawn("asking", async move { asking.get(&uri).await });
    while agent.api.metrics().waiters() == before {
        assert!(!task.is_finished(), "it was answered at once");
        tokio::task::yield_now().await;
    }
    tokio::task::yield_now().await;
    task
}

async fn answer(task: TaskHandle<Received>) -> Received {
    tokio::time::timeout(PROMPT, task.join())
        .await
        .unwrap()
        .unwrap()
}

async fn agent_with(keys: &[&str]) -> Arc<TestAgent> {
    let agent = Arc::new(TestAgent::new());
    for key in keys {
        agent.put(&format!("/v1/kv/{key}"), "1").await;
    }
    agent
}

#[tokio::test]
async fn a_query_for_a_key_returns_for_that_key_only() {
    let agent = agent_with(&["a", "b"]).await;
    let index = agent.get("/v1/kv/a").await.index();
    let waiting = pending(&agent, format!("/v1/kv/a?index={index}")).await;
    agent.put("/v1/kv/b", "2").await;
    agent.put("/v1/kv/a", "1").await;
    tokio::task::yield_now().await;
    assert!(
        !waiting.is_finished(),
        "a sibling, and an equal value, are no news"
    );
    agent.put("/v1/kv/a", "2").await;
    let seen = answer(waiting).await;
    assert_eq!(seen.json()[0]["Value"], "Mg==");
    assert!(seen.index() > index);
}

#[tokio::test]
async fn a_query_for_a_prefix_returns_after_a_recursive_delete_above_it() {
    let agent = agent_with(&["a/b/c", "z"]).await;
    let index = agent.get("/v1/kv/a/b/?recurse").await.index();
    let waiting = pending(&agent, format!("/v1/kv/a/b/?recurse&index={index}")).await;
    agent
        .ask("DELETE", "/v1/kv/a/?recurse", "")
        .await
        .is(200, "true");
    let seen = answer(waiting).await;
    seen.is(404, "");
    assert!(seen.index() > index);
}

#[tokio::test]
async fn a_query_for_a_missing_key_returns_when_it_is_created() {
    let agent = agent_with(&["other"]).await;
    let index = agent.get("/v1/kv/a").await.index();
    let waiting = pending(&agent, format!("/v1/kv/a?index={index}")).await;
    agent.put("/v1/kv/other", "2").await;
    tokio::task::yield_now().await;
    assert!(!waiting.is_finished());
    agent.put("/v1/kv/a", "1").await;
    assert_eq!(answer(waiting).await.status, 200);
}

#[tokio::test]
async fn a_query_for_a_prefix_without_keys_returns_after_any_write() {
    let agent = agent_with(&["other"]).await;
    let index = agent.get("/v1/kv/a/?recurse").await.index();
    let waiting = pending(&agent, format!("/v1/kv/a/?recurse&index={index}")).await;
    agent.put("/v1/kv/other", "2").await;
    let seen = answer(waiting).await;
    seen.is(404, "");
    assert!(seen.index() > index);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_times_out_returns_the_same_index() {
    let agent = agent_with(&["a"]).await;
    let index = agent.get("/v1/kv/a").await.index();
    let start = clock::now();
    let seen = agent
        .get(&format!("/v1/kv/a?index={index}&wait=160ms"))
        .await;
    let took = clock::now() - start;
    assert_eq!((seen.status, seen.index()), (200, index));
    assert!(
        took >= Duration::from_millis(160) && took < Duration::from_millis(400),
        "{took:?}"
    );
    let old = agent.get("/v1/kv/a?index=1&wait=10m").await;
    assert_eq!(old.index(), index, "older indexes are answered at once");
}

#[tokio::test]
async fn a_dropped_query_no_longer_waits() {
    let agent = agent_with(&["a"]).await;
    let index = agent.get("/v1/kv/a").await.index();
    let waiting = pending(&agent, format!("/v1/kv/a?index={index}")).await;
    waiting.abort();
    while agent.api.metrics().waiters() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn queries_for_sessions_services_and_nodes_return_for_their_changes() {
    let agent = agent_with(&[]).await;
    let register = r#"{"Node":"ext","Address":"1.2.3.4","Service":{"Service":"web"}}"#;
    for (uri, method, change, body) in [
        ("/v1/session/list", "PUT", "/v1/session/create", "{}"),
        (
            "/v1/catalog/service/web",
            "PUT",
            "/v1/catalog/register",
            register,
        ),
        (
            "/v1/catalog/services",
            "PUT",
            "/v1/catalog/deregister",
            r#"{"Node":"ext"}"#,
        ),
        ("/v1/catalog/nodes", "PUT", "/v1/catalog/register", register),
        (
            "/v1/health/service/web",
            "PUT",
            "/v1/catalog/register",
            r#"{"Node":"ext","SkipNodeUpdate":true,"Check":{"Name":"c","Status":"passing"}}"#,
        ),
        (
            "/v1/health/state/any",
            "PUT",
            "/v1/catalog/register",
            r#"{"Node":"ext","SkipNodeUpdate":true,"Check":{"Name":"c","Status":"critical"}}"#,
        ),
        (
            "/v1/catalog/node/EXT",
            "PUT",
            "/v1/catalog/deregister",
            r#"{"Node":"ext","ServiceID":"web"}"#,
        ),
    ] {
        let index = agent.get(uri).await.index();
        let waiting = pending(&agent, format!("{uri}?index={index}")).await;
        agent.ask(method, change, body).await;
        let seen = answer(waiting).await;
        assert!(seen.index() > index, "{uri}");
    }
}

#[tokio::test]
async fn a_query_returns_for_a_new_output_but_not_for_an_identical_registration() {
    let agent = agent_with(&[]).await;
    let check = |output: &str| {
        format!(
            r#"{{"Node":"ext","Address":"1.2.3.4","Service":{{"Service":"web","Tags":["a"]}},
                "Check":{{"Name":"c","ServiceID":"web","Status":"passing","Output":"{output}"}}}}"#
        )
    };
    let uris = [
        "/v1/catalog/nodes",
        "/v1/catalog/services",
        "/v1/health/service/web",
        "/v1/health/state/any",
    ];
    agent
        .put("/v1/catalog/register", check("1"))
        .await
        .is(200, "true");
    for uri in uris {
        let before = agent.get(uri).await.index();
        agent
            .put("/v1/catalog/register", check("1"))
            .await
            .is(200, "true");
        assert_eq!(agent.get(uri).await.index(), before, "{uri}");
    }
    let before = agent.get("/v1/health/service/web").await.index();
    agent
        .put("/v1/catalog/register", check("2"))
        .await
        .is(200, "true");
    assert!(agent.get("/v1/health/service/web").await.index() > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_change_is_missed_before_the_wait_begins() {
    let agent = agent_with(&["a"]).await;
    for round in 0..300 {
        let index = agent.get("/v1/kv/a").await.index();
        let asking = Arc::clone(&agent);
        let uri = format!("/v1/kv/a?index={index}");
        let waiting = task::spawn("asking", async move { asking.get(&uri).await });
        agent.put("/v1/kv/a", format!("{round}")).await;
        assert!(answer(waiting).await.index() > index, "round {round}");
    }
}
