use serde_json::json;

use super::*;

async fn with_services() -> TestAgent {
    let agent = TestAgent::new();
    for (node, tags, status) in [
        ("a", r#"["v1","main"]"#, "passing"),
        ("b", r#"["v1"]"#, "warning"),
        ("c", r#"["v2"]"#, "passing"),
        ("d", r#"["v1"]"#, "critical"),
    ] {
        let body = format!(
            r#"{{"Node":"{node}","Address":"10.1.1.1","Service":{{"Service":"db","Tags":{tags}}},
                "Check":{{"CheckID":"up","Status":"{status}","ServiceID":"db"}}}}"#
        );
        agent
            .put("/v1/catalog/register", body)
            .await
            .is(200, "true");
    }
    agent
}

#[tokio::test]
async fn a_query_is_created_changed_read_and_deleted() {
    let server = with_services().await;
    let worker = TestAgent::worker_of(&server);
    let body =
        r#"{"Name":"q","Service":{"Service":"db","Failover":{"NearestN":3}},"DNS":{"TTL":"10s"}}"#;
    let made = worker.ask("POST", "/v1/query", body).await.json();
    let uri = format!("/v1/query/{}", made["ID"].as_str().unwrap());
    for agent in [&server, &worker] {
        let seen = agent.get(&uri).await;
        assert_eq!(seen.json(), agent.get("/v1/query").await.json());
        assert_eq!(seen.json()[0]["Service"]["Failover"]["NearestN"], 3);
        assert!(seen.index() > 1);
    }
    let again = server.ask("POST", "/v1/query", body).await;
    again.is(500, "name 'q' aliases an existing query name");
    let changed = r#"{"Name":"r","Service":{"Service":"db"}}"#;
    server.put(&uri, changed).await.is(200, "");
    assert_eq!(server.get(&uri).await.json()[0]["Name"], "r");
    server.ask("DELETE", &uri, "").await.is(200, "");
    for gone in [
        &uri,
        "/v1/query/x",
        "/v1/query/x/execute",
        "/v1/query/x/explain",
    ] {
        server.get(gone).await.is(404, "Query not found");
    }
    assert_eq!(server.put(&uri, changed).await.status, 500);
    server.get("/v1/query").await.is(200, "[]");
    server
        .put("/v1/query", changed)
        .await
        .is(405, "method PUT not allowed");
    for (body, why) in [
        (r#"{"Name":"x"}"#, "Must provide a Service name to query"),
        (
            r#"{"Service":{"Service":"x"}}"#,
            "Must be bound to a session",
        ),
        (
            r#"{"Name":"x","Service":{"Service":"x"},"DNS":{"TTL":"9"}}"#,
            "Bad DNS TTL '9': ",
        ),
        (r#"{"Template":{"Type":"y"}}"#, "Bad Template.Type 'y'"),
        (
            r#"{"Template":{"Type":"name_prefix_match"},"Service":{"Service":"${a}"}}"#,
            "Bad format",
        ),
    ] {
        let seen = server.ask("POST", "/v1/query", body).await;
        let text = format!("Invalid prepared query: {why}");
        assert!(
            seen.status == 500 && seen.body.starts_with(&text),
            "{}",
            seen.body
        );
    }
}

#[tokio::test]
async fn a_query_finds_the_instances_that_it_describes() {
    let agent = with_services().await;
    for (name, service, nodes) in [
        ("healthy", "", "abc"),
        ("passing", r#","OnlyPassing":true"#, "ac"),
        ("ignoring", r#","IgnoreCheckIDs":["up"]"#, "abcd"),
        ("tagged", r#","Tags":["V1","!main"]"#, "b"),
        ("elsewhere", r#","NodeMeta":{"zone":"b"}"#, ""),
    ] {
        let body = format!(r#"{{"Name":"{name}","Service":{{"Service":"db"{service}}}}}"#);
        assert_eq!(
            agent.ask("POST", "/v1/query", body).await.status,
            200,
            "{name}"
        );
        let seen = agent.get(&format!("/v1/query/{name}/execute")).await.json();
        let found = seen["Nodes"].as_array().unwrap().iter();
        let mut found: Vec<_> = found
            .map(|instance| instance["Node"]["Node"].as_str().unwrap())
            .collect();
        found.sort_unstable();
        assert_eq!(found.concat(), nodes, "{name}");
    }
    let near = agent
        .get("/v1/query/healthy/execute?near=c&limit=1")
        .await
        .json();
    let names: Vec<_> = near["Nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|instance| &instance["Node"]["Node"])
        .collect();
    assert_eq!(names, ["c"]);
    let template = r#"{"Name":"my-","Template":{"Type":"name_prefix_match"},"Service":{"Service":"${name.suffix}"}}"#;
    agent.ask("POST", "/v1/query", template).await.json();
    let explained = agent.get("/v1/query/my-db/explain").await.json();
    assert_eq!(explained["Query"]["Service"]["Service"], json!("db"));
    let found = agent.get("/v1/query/my-db/execute").await.json();
    assert_eq!(found["Nodes"].as_array().unwrap().len(), 3);
}
