use swarmer_core::model::{FailingInstance, FailingService, Finding, FindingCode, MemberSummary};

use super::*;

#[test]
fn t18_text_loses_its_secrets_and_keeps_its_cause() {
    let token = format!("refused swarmer-worker-planted{}", "0".repeat(30));
    for (text, kept) in [
        ("proxyconnect http://me:planted@proxy:3128", "@proxy:3128"),
        ("via http://me:a/planted@proxy failed", " failed"),
        ("proxy me:planted@proxy:3128", "@proxy:3128"),
        (
            r#"Post \"https://chat.example/T0/planted\": EOF"#,
            "chat.example",
        ),
        ("GET http://db?t=planted failed", " failed"),
        (token.as_str(), "refused swarmer-worker-"),
        ("join SWMTKN-1-planted-planted failed", " failed"),
        ("key AKIAplanted00000 is unknown", " is unknown"),
        ("Authorization: Bearer planted.1", "Bearer"),
        (r#"{"splunk-token":"planted","a":1}"#, r#""a":1"#),
        ("invalid GREETING=planted here", "GREETING="),
        (
            r#"exec: \"/bin/a planted\": stat /bin/a planted: no such file or directory"#,
            "no such file",
        ),
        (
            "the pre-backup command exited with code 1: planted\nplanted\n2027-01-04T10:00:00.000000Z INFO next",
            "INFO next",
        ),
    ] {
        let masked = mask(text);
        assert!(!masked.contains("planted"), "{masked}");
        assert!(masked.contains(kept), "{masked}");
    }
    for harmless in [
        "pulling registry:5000/shop:2@sha256:ab12 failed",
        "dial unix:///run/docker.sock: connection refused",
        "swarmer-entry.service: Main process exited, code=killed, status=9/KILL",
        "node=s1 address=10.0.0.1:8300",
    ] {
        assert_eq!(mask(harmless), harmless);
    }
}

#[test]
fn t18_debug_lines_and_the_access_log_are_left_out() {
    for (line, is_debug) in [
        (r#"time="T" level=debug msg="form data""#, true),
        (r#"{"timestamp":"T","level":"TRACE"}"#, true),
        ("2027-01-04T10:00:00.000000Z DEBUG sent", true),
        (r#"time="T" level=error msg="no debug socket""#, false),
    ] {
        assert_eq!(is_debug_line(line), is_debug, "{line}");
    }
    for (line, is_own) in [
        (r#"T swarmer[7]: {"timestamp":"T"}"#, true),
        ("T systemd[1]: Started swarmer-entry.service", true),
        (
            r#"T swarmer[7]: shop 10.0.0.9 - - [T] "GET /reset/1""#,
            false,
        ),
    ] {
        assert_eq!(is_proxy_message(line), is_own, "{line}");
    }
}

#[test]
fn t18_settings_have_no_token_and_no_key() {
    let file = "{stack: a, dc: b, role: server, expect: 1, admin_network: 10.0.0.0/24, token: planted-token, \
        meta: {note: planted}, join: ['provider=aws tag_key=a tag_value=planted'], \
        registry: {storage: {s3: {bucket: images, region: r, accesskey: planted-id, secretkey: planted-key}}}}";
    let chosen = settings(&Config::parse("swarmer.yaml", file).unwrap());
    assert!(!chosen.to_string().contains("planted"), "{chosen}");
    assert_eq!(chosen["registry"]["storage"]["s3"]["bucket"], "images");
}

#[test]
fn t18_the_status_has_no_output_of_a_check() {
    let report = [("ipvs", "true"), ("job_findings", "planted")];
    let mut status = ClusterStatus {
        failing: vec![FailingService {
            name: "db".to_owned(),
            passing: 0,
            failing: vec![FailingInstance {
                output: "planted".to_owned(),
                ..FailingInstance::default()
            }],
        }],
        findings: vec![
            Finding::fails(FindingCode::default(), "db", "is down").evidence("s1: planted"),
        ],
        members: vec![MemberSummary {
            report: report
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..MemberSummary::default()
        }],
        ..ClusterStatus::default()
    };
    reduce_status(&mut status);
    let text = json!(status).to_string();
    assert!(!text.contains("planted"), "{text}");
    assert!(text.contains("is down") && text.contains("ipvs"), "{text}");
}

#[test]
fn t18_a_service_s_event_keeps_the_times_of_a_failure_but_no_output() {
    for (what, is_kept) in [
        ("failure_began", true),
        ("failure_ended", true),
        ("service_fails_everywhere", false),
    ] {
        let summary = json!({
            "index": 1, "time": 1, "kind": "service", "subject": "db", "what": "", "code": what, "seen": "text", "by": "",
        });
        let chosen = event(&serde_json::from_value(summary).unwrap(), "");
        assert_eq!(chosen["seen"], json!(is_kept.then_some("text")), "{what}");
    }
}

#[test]
fn t18_a_failed_health_check_has_its_exit_code_and_time_but_no_output() {
    let end = "2026-01-01T00:00:00Z";
    let container = |streak: u64| {
        let log = [json!({ "ExitCode": 7, "End": end, "Output": "planted" })];
        json!({ "State": { "Running": true, "Health": { "FailingStreak": streak, "Log": log } } })
    };
    let expected = json!({ "FailingStreak": 2, "ExitCode": 7, "End": end });
    assert_eq!(failed_health_check(&container(2)), Some(expected));
    assert_eq!(failed_health_check(&container(0)), None);
    assert_eq!(failed_health_check(&Value::Null), None);
}

#[test]
fn only_the_largest_files_are_cut() {
    assert_eq!(file_limit(vec![10, 20], 100), 100);
    assert_eq!(file_limit(vec![500, 10, 90], 100), 45);
    assert_eq!(file_limit(Vec::new(), 100), 100);
}
