//! Alerts about services whose containers run or have exited, but which do not work.

use crate::facts;
use crate::health::SWARM_EXITS;
use serde_json::json;
use swarmer_core::model::FindingCode;

use super::test_cluster::TestCluster;

fn fail_requests(cluster: &mut TestCluster) {
    let traffic = json!({ "id": {
        "service": "web", "route": "a.test", "errors": 30, "check": { "failed": 502 },
    }});
    cluster.report("s2", facts::PROXY_TRAFFIC, &traffic.to_string());
}

fn exit(cluster: &mut TestCluster, kind: &str) {
    let failed = json!([{ "service": "web", "kind": kind, "reason": "exit (1)", "running": 0 }]);
    cluster.report("s1", SWARM_EXITS, &failed.to_string());
}

fn assert_one(messages: &[String], expected: &str) {
    assert!(
        matches!(messages, [only] if only.contains(expected)),
        "{messages:?}"
    );
}

#[test]
fn a_failing_route_is_alerted_and_resolved() {
    let mut cluster = TestCluster::new();
    fail_requests(&mut cluster);
    assert_one(
        &cluster.run(35),
        "web fails most requests to https://a.test",
    );
    cluster.report("s2", facts::PROXY_TRAFFIC, "");
    assert_one(&cluster.run(20), "web fails most requests");
}

#[test]
fn a_service_that_is_down_gets_one_alert_whatever_its_symptoms() {
    let mut cluster = TestCluster::new();
    cluster.lacks("web=0/1");
    assert_one(&cluster.run(60), "web has 0 of 1 tasks running");
    fail_requests(&mut cluster);
    exit(&mut cluster, "crash_loop");
    assert_eq!(cluster.run(100), [""; 0]);
    cluster.lacks("");
    assert_eq!(cluster.run(100), [""; 0], "its visitors still get errors");
}

#[test]
fn a_container_that_is_not_restarted_is_alerted_but_a_failed_job_only_warns() {
    let mut cluster = TestCluster::new();
    exit(&mut cluster, "job_failed");
    assert_eq!(cluster.run(60), [""; 0]);
    assert_eq!(
        cluster.status.findings[0].code,
        FindingCode::ServiceJobFailed
    );
    exit(&mut cluster, "not_restarted");
    assert_one(&cluster.run(60), "web has stopped");
    cluster.lacks("web=0/1");
    assert_eq!(cluster.run(60), [""; 0]);
    assert_eq!(cluster.status.findings.len(), 1);
}

#[test]
fn an_outage_is_not_resolved_while_the_agent_of_the_swarm_s_leader_is_down() {
    let mut cluster = TestCluster::new();
    for (node, leads) in [("s1", "false"), ("s2", "true"), ("s3", "false")] {
        cluster.report(node, facts::SWARM_LEADS, leads);
    }
    cluster.report("s2", facts::SWARM_LACKS, "web=0/2");
    assert_eq!(cluster.run(40), ["web has 0 of 2 tasks running"]);
    cluster.set_status("s2", "failed");
    assert_eq!(cluster.run(600), ["s2 is unreachable"]);
    cluster.report("s3", facts::SWARM_LEADS, "true");
    assert_eq!(cluster.run(20), ["Resolved: web has 0 of 2 tasks running"]);
}
