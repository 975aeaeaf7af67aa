//! Viewer and deployer tokens: their creation, their end, and what the handlers show to them.

use axum::http::StatusCode;
use serde_json::json;
use swarmer_cluster::membership::restricted_tokens::check;
use swarmer_core::model::grant::RestrictedRole;
use swarmer_plan::access::{RESTRICTED_TOKENS, TokenRefusal, restricted_token};
use swarmer_runtime::pki::RestrictedToken;

use super::*;
use crate::docker::test_engine;

/// Every secret in these tests contains this word.
const CANARY: &str = "canary";

async fn as_operator(agent: &TestAgent, method: &str, path: &str, body: Value) -> Received {
    let uri = format!("/v1/swarmer/{path}");
    agent
        .ask_as(Caller::socket(), method, &uri, body.to_string())
        .await
}

async fn create(agent: &TestAgent, body: Value) -> Received {
    as_operator(agent, "PUT", "tokens/create", body).await
}

fn set_version(agent: &TestAgent, version: &str) {
    let mut worker = member(WORKER, "w1", Role::Worker);
    version.clone_into(&mut worker.version);
    agent.leader.apply(Op::MemberJoin(Box::new(worker)));
}

#[tokio::test]
async fn t10_a_token_and_a_retention_wait_until_no_member_is_outdated() {
    let agent = TestAgent::new();
    let retention = json!({ "volumes": swarmer_plan::volumes::Retention::long() });
    for (version, status) in [("0.7.0", 400), ("0.8.0", 200)] {
        set_version(&agent, version);
        let token = create(&agent, json!({ "Role": "viewer" })).await;
        let kept = as_operator(&agent, "PUT", "backup-retention", retention.clone()).await;
        for answer in [token, kept] {
            assert_eq!(answer.status, status, "{answer:?}");
            assert_eq!(answer.body.contains("w1 (0.7.0)"), status == 400);
        }
    }
    let join_tokens = agent.store.state().tokens().count();
    assert_eq!(join_tokens, 0, "a restricted token is no join token");
}

#[tokio::test]
async fn a_token_works_until_it_expires_or_is_revoked() {
    let agent = TestAgent::new();
    let body = json!({ "Role": "deployer", "Stack": "shop", "Lifetime": "1h" });
    let created = create(&agent, body).await.json();
    let text = created["Token"].as_str().unwrap();
    let (grant, id) = check(&agent.store, text).unwrap();
    assert_eq!(grant.stack_list().as_deref(), Some("shop"));
    assert_eq!(agent.api.parts().authority().unwrap().granted(text), None);

    let ca = agent
        .ask_as(Caller::tls(None), "GET", "/v1/swarmer/token-ca", "")
        .await;
    assert!(RestrictedToken::parse(text).unwrap().trusts(&ca.body));
    let stranger = RestrictedToken::mint(grant.role(), &ca.body).unwrap();
    assert_eq!(
        check(&agent.store, &stranger.expose()),
        Err(TokenRefusal::Unknown)
    );
    let worker = TestAgent::worker_of(&agent);
    assert_eq!(check(&worker.store, text), Err(TokenRefusal::NotAServer));

    let join_tokens = as_operator(&agent, "GET", "tokens", Value::Null).await;
    assert_eq!(join_tokens.json(), json!([]));
    let all = as_operator(&agent, "GET", "tokens?all", Value::Null)
        .await
        .json();
    let lifetime = all[0]["Expires"].as_u64().unwrap() - created["Created"].as_u64().unwrap();
    assert_eq!(lifetime.div_ceil(60_000), 60);

    let mut row = restricted_token(&agent.store.state(), id).unwrap();
    row.expires = Some(row.created);
    let record = RESTRICTED_TOKENS.named(&id.to_string());
    agent.leader.apply(record.put(Some(&row), None).unwrap());
    assert_eq!(check(&agent.store, text), Err(TokenRefusal::Expired));
    for _ in 0..2 {
        let revoked = as_operator(&agent, "PUT", &format!("tokens/revoke/{id}"), Value::Null).await;
        assert_eq!(revoked.json()["Revoked"], true);
    }
    assert_eq!(check(&agent.store, text), Err(TokenRefusal::Revoked));
}

#[tokio::test]
async fn a_limit_that_a_role_cannot_have_is_refused() {
    let agent = TestAgent::new();
    for body in [
        json!({ "Role": "worker", "Lifetime": "1h" }),
        json!({ "Role": "operator", "Stack": "shop" }),
        json!({ "Role": "viewer", "Stack": "shop-*" }),
        json!({ "Role": "viewer", "Lifetime": "0s" }),
        json!({ "Role": "viewer", "Lifetime": "30" }),
        json!({ "Role": "viewer", "Description": "two\nlines" }),
        json!({ "Role": "deployer" }),
        json!({ "Role": "deployer", "Stack": "shop/*" }),
    ] {
        assert_eq!(create(&agent, body.clone()).await.status, 400, "{body}");
    }
}

/// A Swarm with the services `shop_web` and `shop_eu_web`, which belongs to the stack `shop_eu`.
fn swarm(request: &HttpRequest) -> (StatusCode, Value) {
    let service = |stack: &str| {
        json!({
            "ID": stack,
            "Version": { "Index": 1 },
            "Spec": {
                "Name": format!("{stack}_web"),
                "Labels": { "com.docker.stack.namespace": stack, "swarmer.login": "ann:canary-1" },
                "Mode": { "Replicated": { "Replicas": 1 } },
                "TaskTemplate": { "ContainerSpec": {
                    "Image": "nginx:1",
                    "Env": ["PASSWORD=canary-2", "COLOR=canary-3"],
                } },
            },
        })
    };
    let answer = match request.uri().path().rsplit('/').next() {
        Some("services") => json!([service("shop"), service("shop_eu")]),
        Some("shop_web") => service("shop"),
        Some("shop_eu_web") => service("shop_eu"),
        Some("tasks" | "nodes" | "networks" | "configs" | "secrets") => json!([]),
        _ => json!({}),
    };
    (StatusCode::OK, answer)
}

#[tokio::test]
async fn t11_no_route_shows_a_secret_to_a_viewer() {
    let agent = TestAgent::new();
    test_engine::serve(&agent.socket, swarm);
    let registration = json!({
        "Node": "shop_web",
        "Address": "127.0.0.1",
        "Service": { "Service": "shop_web", "Meta": { "a": "canary-4" }, "Tags": ["token=canary-5"] },
        "Check": {
            "Name": "up",
            "ServiceID": "shop_web",
            "Status": "critical",
            "Output": "GET http://ann:canary-6@localhost/?k=canary-7: canary-2 is wrong",
            "Definition": { "HTTP": "http://localhost/canary-8", "Header": { "A": ["canary-9"] } },
        },
    });
    agent
        .put("/v1/catalog/register", registration.to_string())
        .await
        .is(200, "true");
    agent.put("/v1/kv/shop_web", CANARY).await.is(200, "true");

    let viewer = roles::restricted(RestrictedRole::Viewer, &[]);
    let mut masked = 0;
    for ((method, path), roles) in roles::expected() {
        if method != "GET" || !roles.contains("viewer") || roles.contains("stranger") {
            continue;
        }
        let begin = path.split('{').next().unwrap();
        for argument in ["", "shop_web", "any"] {
            let uri = format!("{begin}{argument}");
            let seen = agent.ask_as(viewer.clone(), "GET", &uri, "").await;
            assert!(!seen.body.contains(CANARY), "{uri}: {}", seen.body);
            let complete = agent.ask_as(Caller::socket(), "GET", &uri, "").await;
            assert_eq!(seen.status, complete.status, "{uri}: {}", seen.body);
            masked += usize::from(complete.body.contains(CANARY));
        }
    }
    assert!(masked >= 8, "only {masked} responses had a secret to mask");
    for query in ["filter=Output+contains+a", "node-meta=a:b"] {
        let uri = format!("/v1/health/state/any?{query}");
        assert_eq!(
            agent.ask_as(viewer.clone(), "GET", &uri, "").await.status,
            403
        );
    }
}

#[tokio::test]
async fn t11_a_limited_token_reads_only_the_services_of_its_stacks() {
    let agent = TestAgent::new();
    test_engine::serve(&agent.socket, swarm);
    for role in [
        RestrictedRole::Viewer,
        RestrictedRole::Deployer,
        RestrictedRole::Maintainer,
    ] {
        reads_only_shop(&agent, roles::restricted(role, &["blog", "shop"])).await;
    }
    let maintainer = roles::restricted(RestrictedRole::Maintainer, &["shop"]);
    let uri = "/v1/swarmer/swarm/objects/services";
    let seen = agent.ask_as(maintainer.clone(), "GET", uri, "").await;
    assert!(!seen.body.contains(CANARY), "{}", seen.body);
    assert_eq!(seen.json()[0]["Spec"]["Name"], "shop_web");
    assert_eq!(seen.json()[1], Value::Null);
    let uri = "/v1/swarmer/swarm/services/shop_eu_web?restart";
    assert_eq!(agent.ask_as(maintainer, "PUT", uri, "").await.status, 403);
}

async fn reads_only_shop(agent: &TestAgent, caller: Caller) {
    let get = async |path: String| {
        let uri = format!("/v1/swarmer/swarm/{path}");
        agent.ask_as(caller.clone(), "GET", &uri, "").await
    };
    for route in ["services", "tasks", "log"] {
        for (name, status) in [
            ("shop_web", 200),
            ("shop_eu_web", 403),
            ("shop_web/logs", 400),
        ] {
            let seen = get(format!("{route}/{name}")).await;
            assert_eq!(seen.status, status, "{route}/{name}: {}", seen.body);
        }
    }
    let listed = get("services/".to_owned()).await.json();
    assert_eq!(listed[0]["name"], "shop_web");
    assert_eq!(listed[1], Value::Null);
}
