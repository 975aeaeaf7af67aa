//! What `consul operator` and monitoring ask for.

use serde_json::json;

use super::*;

#[tokio::test]
async fn raft_and_autopilot_tell_of_the_servers_only() {
    let server = TestAgent::new();
    let worker = TestAgent::worker_of(&server);
    let id = NODE.to_string();
    for agent in [&server, &worker] {
        let raft = agent.get("/v1/operator/raft/configuration").await.json();
        let expected = json!([{
            "ID": id, "Node": "n1", "Address": "10.0.0.1:8300", "Leader": true,
            "ProtocolVersion": "3", "LastIndex": 7, "Voter": true,
        }]);
        assert_eq!(raft["Servers"], expected);
        let health = agent.get("/v1/operator/autopilot/health").await;
        assert_eq!(health.status, 200);
        let health = health.json();
        assert_eq!(
            (&health["Healthy"], &health["FailureTolerance"]),
            (&json!(true), &json!(0))
        );
        assert_eq!(health["Servers"][0]["LastContact"], "0s");
        let state = agent.get("/v1/operator/autopilot/state").await.json();
        assert_eq!(
            (&state["Leader"], &state["Voters"]),
            (&json!(id), &json!([id]))
        );
        assert_eq!(state["Servers"][&id]["Status"], "leader");
    }
    let node = NODE;
    let boot = BOOT;
    let event = LeaseEvent::Lapsed;
    server.leader.apply(Op::Lease { node, boot, event });
    let health = server.get("/v1/operator/autopilot/health").await;
    assert_eq!(
        (health.status, &health.json()["Healthy"]),
        (429, &json!(false))
    );
    let rules = "/v1/operator/autopilot/configuration";
    assert_eq!(server.get(rules).await.json()["CleanupDeadServers"], true);
    assert_eq!(server.put(rules, "{}").await.status, 405);
}

#[tokio::test]
async fn an_agent_tells_of_its_machine_and_its_figures() {
    let agent = TestAgent::new();
    let host = agent.get("/v1/agent/host").await.json();
    assert!(host["Memory"]["total"].as_u64() > Some(0), "{host}");
    assert!(host["CPU"][0].is_object() && host["Disk"]["total"].as_u64() > Some(0));
    let metrics = agent.get("/v1/agent/metrics").await.json();
    let gauges = metrics["Gauges"].as_array().unwrap();
    let known = json!({"Name": "swarmer_leader_known", "Value": 1.0, "Labels": {}});
    assert!(gauges.contains(&known), "{metrics}");
    let page = agent.get("/v1/agent/metrics?format=prometheus").await;
    assert!(page.body.contains("\nswarmer_leader_known 1\n"));
    let operator = Caller::socket();
    let reload = agent.ask_as(operator, "PUT", "/v1/agent/reload", "").await;
    assert_eq!(reload.status, 501, "{}", reload.body);
    assert_eq!(agent.put("/v1/agent/reload", "").await.status, 403);
}
