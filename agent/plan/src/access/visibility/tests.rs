use serde_json::json;
use swarmer_core::model::grant::{Grant, RestrictedRole};
use swarmer_core::model::{ClusterStatus, FindingCode};
use swarmer_core::model::{FailingService, Finding, MemberSummary};

use super::*;
use crate::access::own_objects::OwnObjects;
use crate::facts;
use crate::spec::Service;
use crate::spec::labels::STACK_LABEL;

fn spec(stack: &str, name: &str, variables: &[&str]) -> Value {
    json!({
        "Name": name,
        "Labels": { STACK_LABEL: stack },
        "TaskTemplate": { "ContainerSpec": { "Image": "postgres:17", "Env": variables } },
    })
}

fn services() -> Vec<Service> {
    let variables = [
        "DB_PASSWORD=hunter2x",
        "DATABASE_URL=mysql://shop:in-the-url@db/shop",
        "TLS_KEY=first-line\nsecond-line",
        "POSTGRES_PASSWORD=postgres",
        "PIN=12",
        "SERVICE_80_NAME=storefront",
    ];
    vec![
        Service(json!({
            "Spec": spec("shop", "shop_web", &variables),
            "PreviousSpec": spec("shop", "shop_web", &["DB_PASSWORD=rotated-away"]),
        })),
        Service(json!({ "Spec": spec("shop_eu", "shop_eu_web", &["API_TOKEN=other-stack"]) })),
    ]
}

fn viewer() -> Grant {
    Grant::new(RestrictedRole::Viewer, &[""; 0]).unwrap()
}

fn masked(grant: Grant, mut response: Value) -> Value {
    Mask::of_stacks(|stack| grant.sees_stack(stack), Some(&services())).response(&mut response);
    response
}

#[test]
fn t11_logs_and_errors_do_not_quote_environment_values() {
    for (text, expected) in [
        ("login with hunter2x failed", "login with (hidden) failed"),
        ("was rotated-away", "was (hidden)"),
        ("password in-the-url is wrong", "password (hidden) is wrong"),
        ("second-line", "(hidden)"),
        ("PIN=12 SPIN=12 PIN=123", "PIN=(hidden) SPIN=12 PIN=123"),
        ("postgres is ready", "postgres is ready"),
        ("POSTGRES_PASSWORD=postgres", "POSTGRES_PASSWORD=(hidden)"),
        (
            "HTTP GET http://ann:p@ss@10.0.0.1/up?k=v&x=y: 401",
            "HTTP GET http://(hidden)@10.0.0.1/up?(hidden): 401",
        ),
        ("http://a/?p=hunter2x", "http://a/?(hidden)"),
        ("https://a/b by ann@a", "https://a/b by ann@a"),
    ] {
        let response = |text| json!({ "lines": [{ "text": text }], "log": [text], "Output": text });
        assert_eq!(masked(viewer(), response(text)), response(expected));
    }
}

#[test]
fn output_is_hidden_while_the_secrets_are_unknown() {
    let mut response = json!({ "problem": "is down", "evidence": "hunter2x" });
    Mask::of_stacks(|stack| viewer().sees_stack(stack), None).response(&mut response);
    assert_eq!(
        response,
        json!({ "problem": "is down", "evidence": HIDDEN })
    );
}

#[test]
fn a_deployer_cannot_test_guesses_of_another_stacks_secrets() {
    let response = json!({ "text": "other-stack hunter2x" });
    let deployer = Grant::new(RestrictedRole::Deployer, &["shop"]).unwrap();
    let seen = masked(deployer, response.clone());
    assert_eq!(seen["text"], "other-stack (hidden)");
    assert_eq!(masked(viewer(), response)["text"], "(hidden) (hidden)");
}

#[test]
fn t11_check_definitions_metadata_hooks_and_reports_are_masked() {
    let response = json!({
        "Definition": { "Header": { "Authorization": ["x"] } },
        "Meta": { "region": "x" },
        "Tags": ["v2", "traefik.basicauth.users=ann:x", "weight=2"],
        "before": "mysqldump -px",
        "repository": "rest:https://ann:x@host/db",
        "image": "shop/web:1@sha256:00",
        "report": { "ipvs": "yes", "volumes": r#"[{"why":"hunter2x"}]"# },
    });
    let expected = json!({
        "Definition": { "Header": { "Authorization": [HIDDEN] } },
        "Meta": { "region": HIDDEN },
        "Tags": ["v2", "traefik.basicauth.users=(hidden)", "weight=2"],
        "before": HIDDEN,
        "repository": "rest:https://(hidden)@host/db",
        "image": "shop/web:1@sha256:00",
        "report": { "ipvs": "yes", "volumes": r#"[{"why":"(hidden)"}]"# },
    });
    assert_eq!(masked(viewer(), response), expected);
}

#[test]
fn a_deployers_status_has_no_other_stack() {
    let failing = |name: &str| FailingService {
        name: name.to_owned(),
        ..FailingService::default()
    };
    let other = Finding::fails(FindingCode::default(), "shop_eu_web", "is down");
    let mut status = ClusterStatus {
        members: vec![MemberSummary {
            name: "w1".to_owned(),
            report: [facts::IPVS.key, facts::SWARM_TASKS.key]
                .map(|key| (key.to_owned(), "shop_eu_web".to_owned()))
                .into(),
            ..MemberSummary::default()
        }],
        failing: vec![failing("storefront"), failing("shop_eu_web")],
        findings: vec![
            Finding::fails(FindingCode::default(), "w1", "is unreachable"),
            Finding::fails(FindingCode::default(), "shop_web", "is down").caused_by(&other),
            Finding::fails(FindingCode::default(), "job shop_eu_web", "has failed"),
            other,
        ],
        ..ClusterStatus::default()
    };
    OwnObjects::of(&["shop".to_owned()], &services()).limit_status(&mut status);
    let expected = [
        Finding::fails(FindingCode::default(), "w1", "is unreachable"),
        Finding::fails(FindingCode::default(), "shop_web", "is down"),
    ];
    assert_eq!(status.findings, expected);
    assert_eq!(status.failing, [failing("storefront")]);
    assert!(status.members[0].report.keys().eq([facts::IPVS.key]));
}
