//! No token outlives the access of its creator, and a browser's login can be ended.

use std::time::Duration;

use serde_json::json;
use swarmer_runtime::task::clock;

use super::*;

const HOUR: u64 = 3_600_000;

async fn put(agent: &TestAgent, caller: &Caller, path: &str, body: Value) -> Received {
    let uri = format!("/v1/swarmer/{path}");
    agent
        .ask_as(caller.clone(), "PUT", &uri, body.to_string())
        .await
}

#[tokio::test]
async fn t10_no_token_outlives_the_access_of_its_creator() {
    let agent = TestAgent::new();
    let body = json!({ "Role": "operator", "Lifetime": "1h" });
    let own = put(&agent, &Caller::socket(), "tokens/create", body)
        .await
        .json();
    let operator = Caller::tls(Some((Role::Operator, None)));
    let contractor = Caller {
        token: own["ID"].as_str().unwrap().parse().ok(),
        ..operator.clone()
    };
    let phone = Caller {
        login_ends: Some(clock::unix_millis() + Duration::from_millis(HOUR)),
        ..operator
    };
    assert_eq!(
        put(&agent, &phone, "page/code", Value::Null).await.status,
        400
    );
    for caller in [contractor, phone] {
        let end = caller.expires(&agent.store.state()).unwrap();
        for body in [
            json!({ "Role": "operator" }),
            json!({ "Role": "operator", "Lifetime": "2h" }),
            json!({ "Role": "deployer", "Stack": "shop" }),
        ] {
            let created = put(&agent, &caller, "tokens/create", body).await.json();
            assert_eq!(created["Expires"], end.0);
        }
        let shorter = json!({ "Role": "viewer", "Lifetime": "1m" });
        let created = put(&agent, &caller, "tokens/create", shorter).await.json();
        assert!(created["Expires"].as_u64().unwrap() < (end - Duration::from_millis(HOUR / 2)).0);
        for (path, role) in [
            ("create", "server"),
            ("create", "worker"),
            ("rotate", "operator"),
        ] {
            let path = format!("tokens/{path}");
            let refused = put(&agent, &caller, &path, json!({ "Role": role })).await;
            assert_eq!(refused.status, 400, "{path} {role}");
        }
    }
}

#[tokio::test]
async fn t10_a_browser_s_login_is_listed_until_its_logout_or_revocation() {
    let agent = TestAgent::new();
    let logins = agent.api.logins();
    let browser = Caller::tls(None);
    let listed = async || {
        let all = agent.ask_as(Caller::socket(), "GET", "/v1/swarmer/tokens?all", "");
        all.await.json()
    };
    for is_revoked in [false, true] {
        let code = logins.add_code(None, None);
        let login = agent.ask_as(browser.clone(), "PUT", "/v1/swarmer/page/login", code);
        let token = login.await.json()["Token"].as_str().unwrap().to_owned();
        let id = logins.find(&token, &agent.store.state()).unwrap().id;
        assert_eq!(listed().await[0]["ID"], id.to_string());
        let ended = if is_revoked {
            put(
                &agent,
                &Caller::socket(),
                &format!("tokens/revoke/{id}"),
                Value::Null,
            )
            .await
        } else {
            agent
                .ask_as(
                    browser.clone(),
                    "DELETE",
                    "/v1/swarmer/page/login",
                    token.clone(),
                )
                .await
        };
        assert_eq!(ended.status, 200);
        assert_eq!(logins.find(&token, &agent.store.state()), None);
        assert_eq!(listed().await, json!([]));
    }
}
