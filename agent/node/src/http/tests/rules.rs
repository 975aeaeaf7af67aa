//! Rules for all endpoints: consistency, roles, methods, error texts.

use swarmer_api::archive;

use super::*;

#[tokio::test]
async fn r6_without_a_leader_only_stale_reads_are_answered() {
    let agent = TestAgent::new();
    agent.put("/v1/kv/a", "1").await.is(200, "true");
    agent.leader.up.store(false, Ordering::SeqCst);
    for uri in [
        "/v1/kv/a",
        "/v1/kv/a?consistent",
        "/v1/kv/a?index=1",
        "/v1/catalog/nodes",
        "/v1/catalog/service/x",
        "/v1/health/service/x",
        "/v1/session/list",
        "/v1/health/state/any",
    ] {
        agent.get(uri).await.is(500, "No cluster leader");
    }
    agent
        .put("/v1/kv/a", "2")
        .await
        .is(500, "No cluster leader");
    for uri in [
        "/v1/kv/a?stale",
        "/v1/catalog/nodes?stale=0",
        "/v1/health/service/x?cached",
    ] {
        let seen = agent.get(uri).await;
        assert_eq!(seen.status, 200, "{uri}");
        assert_eq!(seen.header("x-consul-knownleader"), "false");
        assert_eq!(seen.header("x-consul-lastcontact"), "1500");
        assert_eq!(seen.header("x-consul-effective-consistency"), "stale");
    }
    agent.get("/v1/status/leader").await.is(200, "\"\"");
    assert_eq!(agent.get("/healthz").await.status, 503);
}

#[tokio::test]
async fn r6_a_worker_answers_only_stale_catalog_reads_itself() {
    let server = TestAgent::new();
    let worker = TestAgent::worker_of(&server);
    worker.put("/v1/kv/a?flags=3", "1").await.is(200, "true");
    let here = worker.get("/v1/kv/a?pretty").await;
    assert_eq!(
        here,
        server.get("/v1/kv/a?pretty").await,
        "given back as it came"
    );
    worker.get("/v1/kv/none").await.is(404, "");
    let made = worker.put("/v1/session/create", "").await.json();
    let id = made["ID"].as_str().unwrap();
    let session = worker.get(&format!("/v1/session/info/{id}")).await.json();
    assert_eq!(
        session[0]["Node"], "w1",
        "a session is the worker's own by default"
    );
    let body = r#"{"Node":"new","Address":"1.1.1.1"}"#;
    server
        .put("/v1/catalog/register", body)
        .await
        .is(200, "true");
    let count = async |uri| worker.get(uri).await.json().as_array().unwrap().len();
    assert_eq!(
        count("/v1/catalog/nodes").await,
        3,
        "a default read is the server's answer"
    );
    assert_eq!(
        count("/v1/catalog/nodes?stale").await,
        2,
        "a stale one comes from memory"
    );
    worker.leader.up.store(false, Ordering::SeqCst);
    worker
        .get("/v1/catalog/nodes")
        .await
        .is(500, "No cluster leader");
    worker
        .get("/v1/kv/a?stale")
        .await
        .is(500, "No cluster leader");
    assert_eq!(count("/v1/catalog/nodes?cached").await, 2);
    assert_eq!(worker.get("/v1/agent/self").await.status, 200);
}

#[tokio::test]
async fn t6_a_worker_changes_rows_of_hosts_without_an_agent_only_at_another_nodes_port() {
    let server = TestAgent::new();
    let _worker = TestAgent::worker_of(&server);
    let caller = Caller::rpc(Role::Worker, WORKER);
    let body = |node: &str| {
        format!(r#"{{"Node":"{node}","Address":"1.1.1.1","Service":{{"Service":"x"}}}}"#)
    };
    for (node, status) in [("w1", 403), ("external", 200), ("n1", 403)] {
        let done = server
            .ask_as(caller.clone(), "PUT", "/v1/catalog/register", body(node))
            .await;
        assert_eq!(done.status, status, "{node}: {}", done.body);
        let done = server
            .ask_as(caller.clone(), "PUT", "/v1/catalog/deregister", body(node))
            .await;
        assert_eq!(done.status, status, "{node}: {}", done.body);
    }
    let own = server
        .ask_as(
            caller.clone(),
            "PUT",
            "/v1/agent/service/register",
            body("w1"),
        )
        .await;
    assert_eq!(
        own.status, 403,
        "an agent's services are registered at that agent"
    );
}

#[tokio::test]
async fn t6_operators_endpoints_are_refused_on_plain_http_and_for_nodes() {
    let agent = TestAgent::new();
    let calls = [
        ("GET", "/v1/swarmer/tokens"),
        ("PUT", "/v1/swarmer/tokens/create"),
        ("PUT", "/v1/swarmer/tokens/rotate"),
        ("GET", "/v1/swarmer/members/remove/n1"),
        ("PUT", "/v1/swarmer/members/remove/n1?force=cluster"),
        ("GET", "/v1/swarmer/members/expect/3"),
        ("GET", "/v1/swarmer/leave"),
        ("PUT", "/v1/swarmer/leave?force=cluster"),
        ("PUT", "/v1/agent/leave?force=cluster"),
        ("PUT", "/v1/agent/force-leave/n1?force=cluster"),
        ("GET", "/v1/swarmer/swarm/services/"),
        ("PUT", "/v1/swarmer/swarm/services/web?restart"),
        ("POST", "/v1/swarmer/swarm/services/web?image=nginx&port=80"),
        ("DELETE", "/v1/swarmer/swarm/services/web"),
        ("GET", "/v1/swarmer/swarm/services/web"),
        ("GET", "/v1/swarmer/swarm/crashes/web"),
        ("GET", "/v1/swarmer/swarm/log/web"),
        ("GET", "/v1/swarmer/swarm/tasks/web?stats"),
        ("GET", "/v1/swarmer/agent-log/n1"),
        ("GET", "/v1/snapshot"),
        ("PUT", "/v1/snapshot"),
    ];
    for (method, uri) in calls {
        for caller in [
            Caller::plain(Via::Host),
            Caller::rpc(Role::Server, NODE),
            Caller::rpc(Role::Worker, WORKER),
            Caller::tls(None),
            Caller::tls(Some((Role::Worker, Some(WORKER)))),
        ] {
            let seen = agent.ask_as(caller.clone(), method, uri, "{}").await;
            assert_eq!(seen.status, 403, "{method} {uri} {caller:?}: {}", seen.body);
            assert!(
                seen.body.starts_with("Permission denied: "),
                "{}",
                seen.body
            );
        }
        for caller in [Caller::socket(), Caller::tls(Some((Role::Operator, None)))] {
            // Some of the calls remove what the next ones need.
            let agent = TestAgent::new();
            crate::docker::test_engine::serve(&agent.socket, engine::answer);
            let (state, index) = agent.store.state_at();
            let body = match uri {
                "/v1/snapshot" => archive::pack(&state.saved(), index, 0).unwrap(),
                _ => br#"{"Role":"worker"}"#.to_vec(),
            };
            let seen = agent.ask_as(caller.clone(), method, uri, body).await;
            // These pass the gate, but this agent lacks the part that plans them.
            let is_planned = uri.contains("/services/web") && ["PUT", "DELETE"].contains(&method);
            assert_eq!(
                seen.status,
                if is_planned { 503 } else { 200 },
                "{method} {uri} {caller:?}: {}",
                seen.body
            );
        }
    }
    let tls = Caller::tls(None);
    assert_eq!(
        agent
            .ask_as(tls.clone(), "GET", "/v1/kv/a", "")
            .await
            .status,
        403
    );
    assert_eq!(
        agent
            .ask_as(tls.clone(), "GET", "/metrics", "")
            .await
            .status,
        403
    );
    assert_eq!(
        agent
            .ask_as(tls.clone(), "GET", "/healthz", "")
            .await
            .status,
        200
    );
}

#[tokio::test]
async fn t6_only_servers_and_operators_may_read_task_usage_and_deploys() {
    let agent = TestAgent::new();
    for (caller, is_refused) in [
        (Caller::plain(Via::Host), true),
        (Caller::tls(None), true),
        (Caller::tls(Some((Role::Worker, Some(WORKER)))), true),
        (Caller::rpc(Role::Server, NODE), true),
        (Caller::tls(Some((Role::Server, Some(NODE)))), false),
        (Caller::socket(), false),
    ] {
        for uri in ["/v1/swarmer/task-usage/w", "/v1/swarmer/deploys/shop"] {
            let seen = agent.ask_as(caller.clone(), "GET", uri, "").await;
            assert_eq!(seen.status == 403, is_refused, "{caller:?}: {}", seen.body);
        }
    }
}

#[tokio::test]
async fn operators_endpoints_work_for_operators() {
    let agent = TestAgent::new();
    let operator = Caller::socket();
    let made = agent
        .ask_as(
            operator.clone(),
            "PUT",
            "/v1/swarmer/tokens/create",
            r#"{"Role":"worker","Description":"d"}"#,
        )
        .await
        .json();
    let token: Token = made["Token"].as_str().unwrap().parse().unwrap();
    assert_eq!(made["ID"], token.id().to_string());
    let revoke = format!("/v1/swarmer/tokens/revoke/{}", token.id());
    let revoked = agent
        .ask_as(operator.clone(), "PUT", &revoke, "")
        .await
        .json();
    assert_eq!(revoked["Revoked"], true);
    assert!(revoked.get("Token").is_none(), "it is shown only once");
    let wrong = agent
        .ask_as(
            operator.clone(),
            "PUT",
            "/v1/swarmer/tokens/create",
            r#"{"Role":"x"}"#,
        )
        .await;
    wrong.is(
        400,
        "\"x\" is not a role: use server, worker, operator, maintainer, deployer or viewer",
    );
    let revoke = agent
        .ask_as(operator.clone(), "PUT", "/v1/swarmer/tokens/revoke/zz", "")
        .await;
    revoke.is(
        400,
        "\"zz\" is not a token id: expected 16 hexadecimal digits",
    );
    let gone = agent
        .ask_as(
            operator.clone(),
            "PUT",
            "/v1/swarmer/members/remove/none",
            "",
        )
        .await;
    gone.is(404, "the cluster has no node \"none\"");
    let snapshot = agent
        .ask_as(operator.clone(), "GET", "/v1/snapshot", "")
        .await;
    assert_eq!(snapshot.header("content-type"), "application/x-gzip");
    assert_eq!(snapshot.index(), agent.store.state().index());
}

#[tokio::test]
async fn r11_what_loses_the_cluster_is_refused_unless_the_request_names_it() {
    let operator = Caller::socket();
    for path in [
        "/v1/swarmer/leave",
        "/v1/agent/leave",
        "/v1/swarmer/members/remove/n1",
        "/v1/agent/force-leave/n1",
    ] {
        let server = TestAgent::new();
        let _worker = TestAgent::worker_of(&server);
        for query in ["", "?force", "?force=quorum"] {
            let uri = format!("{path}{query}");
            let seen = server.ask_as(operator.clone(), "PUT", &uri, "").await;
            assert_eq!(seen.status, 400, "{uri}");
            let why = "n1 is the cluster's only server";
            assert!(seen.body.contains(why), "{}", seen.body);
            assert!(seen.body.ends_with("?force=cluster"), "{}", seen.body);
        }
        let uri = format!("{path}?force=cluster");
        let seen = server.ask_as(operator.clone(), "PUT", &uri, "").await;
        seen.is(200, "");
    }
    let server = TestAgent::new();
    let worker = TestAgent::worker_of(&server);
    let impact = server
        .ask_as(operator.clone(), "GET", "/v1/swarmer/leave", "")
        .await;
    assert_eq!(impact.json()["loses"], "cluster");
    let small = worker
        .ask_as(operator.clone(), "PUT", "/v1/swarmer/leave", "")
        .await;
    small.is(200, "");
}

#[tokio::test]
async fn pages_and_health_answer_head_and_an_address_may_end_in_a_slash() {
    let agent = TestAgent::new();
    for path in ["/", "/ui/", "/healthz", "/metrics"] {
        let get = agent.get(path).await;
        let head = agent.ask("HEAD", path, "").await;
        assert_eq!(get.status, head.status, "{path}");
    }
    assert_eq!(agent.ask("HEAD", "/v1/status/leader", "").await.status, 405);
    agent.put("//v1/kv/a", "1").await.is(200, "true");
    agent.get("///v1/kv/a?raw").await.is(200, "1");
}

/// Version 0.1.0 registered such names, and could not remove them.
#[tokio::test]
async fn names_with_control_characters_are_refused_and_can_be_removed() {
    let agent = TestAgent::new();
    for (path, body) in [
        ("/v1/agent/service/register", r#"{"Name": "a\tb"}"#),
        (
            "/v1/agent/service/register",
            r#"{"Name": "a", "ID": "a\u0000"}"#,
        ),
        (
            "/v1/agent/check/register",
            r#"{"Name": "a\nb", "TTL": "1m"}"#,
        ),
        (
            "/v1/catalog/register",
            r#"{"Node": "a\tb", "Address": "10.0.0.1"}"#,
        ),
    ] {
        let refused = agent.put(path, body).await;
        assert!(refused.status >= 400, "{path} {body}");
        assert!(
            refused.body.contains("control character"),
            "{}",
            refused.body
        );
    }
    let gone = agent.put("/v1/agent/service/deregister/a%09b", "").await;
    assert_eq!(gone.status, 404);
    agent
        .ask("DELETE", "/v1/kv/a%0Ab", "")
        .await
        .is(200, "true");
}

#[tokio::test]
async fn unknown_methods_and_paths_get_consuls_texts() {
    let agent = TestAgent::new();
    let seen = agent.ask("POST", "/v1/kv/a", "").await;
    seen.is(405, "method POST not allowed");
    assert_eq!(seen.header("allow"), "OPTIONS,GET,PUT,DELETE");
    assert_eq!(seen.header("content-type"), "text/plain; charset=utf-8");
    agent
        .ask("HEAD", "/v1/kv/a", "")
        .await
        .is(405, "method HEAD not allowed");
    agent
        .get("/v1/session/create")
        .await
        .is(405, "method GET not allowed");
    let options = agent.ask("OPTIONS", "/v1/catalog/nodes", "").await;
    options.is(200, "");
    assert_eq!(options.header("allow"), "OPTIONS,GET");
    agent.get("/v1/nope").await.is(
        404,
        "Invalid URL path: not a recognized HTTP API endpoint\n",
    );
    agent.get("/v1/discovery-chain/web").await.is(
        501,
        "/v1/discovery-chain is not supported by Swarmer: look services up with /v1/health/service/ or DNS",
    );
    agent.get("/nope").await.is(
        404,
        "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n",
    );
    agent.get("/v1/kv/a?x=%zz").await.is(500, "");
    assert_eq!(agent.get("/").await.status, 200);
    for uri in ["/v1/acl/tokens", "/v1/acl/token/self"] {
        agent.get(uri).await.is(401, "ACL support disabled");
    }
    agent
        .put("/v1/acl/bootstrap", "")
        .await
        .is(401, "ACL support disabled");
    agent
        .put("/v1/agent/token/default", "{}")
        .await
        .is(401, "ACL support disabled");
    agent.get("/v1/catalog/nodes?token=whatever").await.json();
    agent.get("/v1/query").await.is(200, "[]");
    let off = "Connect must be enabled in order to use this endpoint";
    agent.get("/v1/agent/connect/ca/roots").await.is(500, off);
}

#[tokio::test]
async fn metrics_are_prometheus_text_with_other_modules_figures() {
    let agent = TestAgent::new();
    agent.get("/v1/kv/a").await.is(404, "");
    let page = agent.get("/metrics").await;
    assert_eq!(
        page.header("content-type"),
        "text/plain; version=0.0.4; charset=utf-8"
    );
    for line in [
        "swarmer_http_responses_total{class=\"4xx\"} 1",
        "swarmer_leader_known 1",
        "swarmer_members{status=\"alive\"} 1",
        "other_module 1",
    ] {
        assert!(
            page.body.lines().any(|have| have == line),
            "{line} in\n{}",
            page.body
        );
    }
}
