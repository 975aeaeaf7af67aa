//! Clients that want more than they may have.

use super::*;

fn limit(agent: &TestAgent, resource: Resource, number: u64) {
    let bytes = 1 << 20;
    let limit = Amount { number, bytes };
    agent.leader.apply(Op::SetLimit(resource, limit));
}

#[tokio::test]
async fn a_full_store_says_what_to_do() {
    let agent = TestAgent::new();
    limit(&agent, Resource::Keys, 1);
    agent.put("/v1/kv/a", "1").await.is(200, "true");
    agent.put("/v1/kv/b", "1").await.is(
        507,
        "no room for more keys: the limit is 1 with 1 MiB; delete some, or raise the limit with `swarmer limits set`",
    );
    agent.put("/v1/kv/a", "2").await.is(200, "true");
    agent.ask("DELETE", "/v1/kv/a", "").await.is(200, "true");
    agent.put("/v1/kv/b", "1").await.is(200, "true");
    let metrics = agent.get("/metrics").await.body;
    assert!(
        metrics.contains("\nswarmer_stored_limit{of=\"keys\"} 1\n"),
        "{metrics}"
    );
}

#[tokio::test]
async fn a_key_is_at_most_as_long_as_a_path() {
    let agent = TestAgent::new();
    let uri = |length| format!("/v1/kv/{}", "k".repeat(length));
    agent.put(&uri(4096), "1").await.is(200, "true");
    for method in ["GET", "PUT", "DELETE"] {
        let refused = agent.ask(method, &uri(4097), "").await;
        refused.is(
            400,
            "Key name is too long: 4097 bytes, at most 4096 are allowed",
        );
    }
}

#[tokio::test]
async fn clients_of_an_agent_register_no_more_than_the_cluster_allows() {
    let agent = TestAgent::new();
    // The server's own is one.
    limit(&agent, Resource::Services, 2);
    let register = async |name: &str| {
        let body = format!(r#"{{"Name":"{name}","Check":{{"TTL":"9s"}}}}"#);
        agent.put("/v1/agent/service/register", body).await.status
    };
    assert_eq!(register("web").await, 200);
    assert_eq!(register("db").await, 507);
    assert_eq!(register("web").await, 200, "again");
    let gone = agent.put("/v1/agent/service/deregister/web", "").await;
    gone.is(200, "");
    agent.leader.up.store(false, Ordering::SeqCst);
    assert_eq!(register("db").await, 200);
    assert_eq!(
        register("web").await,
        507,
        "what is not in the catalog yet counts"
    );
}

#[tokio::test]
async fn an_agent_does_not_write_ever_more_services_to_its_disk() {
    let agent = TestAgent::new();
    let body = r#"{"Name":"c","TTL":"9s"}"#;
    agent
        .put("/v1/agent/check/register", body)
        .await
        .is(200, "");
    let check = agent.local.rows().check("c").cloned().unwrap();
    for number in 1..2000 {
        let mut another = check.clone();
        another.row.check_id = format!("c{number}");
        agent.local.add_check(another).await.unwrap();
    }
    agent
        .put("/v1/agent/check/register", body)
        .await
        .is(200, "");
    let body = r#"{"Name":"more","TTL":"9s"}"#;
    let refused = agent.put("/v1/agent/check/register", body).await;
    assert_eq!(refused.status, 500);
    assert!(
        refused.body.contains("has reached its limit"),
        "{}",
        refused.body
    );
}
