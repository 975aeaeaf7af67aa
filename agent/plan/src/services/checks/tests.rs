use swarmer_core::model::{CheckDefinition, CheckRow};

use super::*;
use crate::services::sync::LocalCheck;
use crate::spec::mask::Secrets;

const S: Duration = Duration::from_secs(1);

fn row(status: CheckStatus) -> CheckRow {
    CheckRow {
        node: "n".into(),
        check_id: "c".into(),
        name: "c".into(),
        status,
        notes: String::new(),
        output: String::new(),
        service_id: "s".into(),
        service_name: String::new(),
        service_tags: Vec::new(),
        kind: String::new(),
        definition: CheckDefinition::default(),
        create_index: 0,
        modify_index: 0,
    }
}

fn rows(spec: CheckSpec, status: CheckStatus) -> LocalRows {
    let check = LocalCheck {
        row: row(status),
        spec,
        beat: Duration::ZERO,
        restored: false,
        quiet_until: None,
    };
    LocalRows {
        checks: BTreeMap::from([("c".to_owned(), check)]),
        ..LocalRows::default()
    }
}

fn tcp() -> CheckSpec {
    CheckSpec {
        probe: Probe::Tcp {
            address: "h:1".into(),
        },
        interval: 10 * S,
        ..CheckSpec::fixed()
    }
}

#[test]
fn the_first_run_is_at_a_random_time_and_the_next_an_interval_after_its_end() {
    let rows = rows(tcp(), CheckStatus::Critical);
    let mut checks = Checks::default();
    let plan = checks.plan(&rows, S, || 0.5);
    assert_eq!(
        plan,
        Plan {
            steps: vec![],
            again: Some(5 * S)
        }
    );
    let plan = checks.plan(&rows, 6 * S, || 0.5);
    assert_eq!(plan.steps, [Step::Run("c".into())]);
    assert_eq!(
        checks.plan(&rows, 60 * S, || 0.5),
        Plan::default(),
        "it runs once at a time"
    );
    checks.finished("c", &tcp(), CheckStatus::Passing, 62 * S);
    assert_eq!(checks.plan(&rows, 62 * S, || 0.5).again, Some(10 * S));
}

#[test]
fn thresholds_count_consecutive_results() {
    use CheckStatus::{Critical, Passing, Warning};
    let spec = CheckSpec {
        success_before_passing: 2,
        failures_before_warning: 2,
        failures_before_critical: 3,
        ..tcp()
    };
    let rows = rows(spec.clone(), Critical);
    let mut checks = Checks::default();
    checks.plan(&rows, S, || 0.0);
    let script = [
        (Passing, Some(Passing)),
        (Critical, None),
        (Critical, Some(Warning)),
        (Critical, Some(Critical)),
        (Passing, None),
        (Warning, Some(Warning)),
        (Critical, None),
    ];
    for (at, (result, becomes)) in script.into_iter().enumerate() {
        assert_eq!(
            checks.finished("c", &spec, result, S),
            becomes,
            "result {at}"
        );
    }
    assert_eq!(checks.finished("gone", &spec, Passing, S), None);
    assert_eq!(
        checks.finished("c", &tcp(), Passing, S),
        None,
        "another definition's result"
    );
}

#[test]
fn a_ttl_expires_once_and_an_update_extends_it() {
    let spec = CheckSpec {
        probe: Probe::Ttl(10 * S),
        ..CheckSpec::fixed()
    };
    let mut rows = rows(spec, CheckStatus::Passing);
    let mut checks = Checks::default();
    assert_eq!(checks.plan(&rows, 9 * S, || 0.0).again, Some(S));
    if let Some(check) = rows.checks.get_mut("c") {
        check.beat = 9 * S;
    }
    assert_eq!(checks.plan(&rows, 10 * S, || 0.0).again, Some(9 * S));
    assert_eq!(
        checks.plan(&rows, 19 * S, || 0.0).steps,
        [Step::Expire("c".into())]
    );
    if let Some(check) = rows.checks.get_mut("c") {
        check.row.status = CheckStatus::Critical;
    }
    assert_eq!(checks.plan(&rows, 30 * S, || 0.0), Plan::default());
}

#[test]
fn a_service_is_deregistered_after_uninterrupted_critical_time() {
    let spec = CheckSpec {
        deregister_after: Some(60 * S),
        ..CheckSpec::fixed()
    };
    let mut rows = rows(spec, CheckStatus::Critical);
    let mut checks = Checks::default();
    assert_eq!(checks.plan(&rows, S, || 0.0).again, Some(60 * S));
    let mut turn = |status| {
        if let Some(check) = rows.checks.get_mut("c") {
            check.row.status = status;
        }
        rows.clone()
    };
    checks.plan(&turn(CheckStatus::Warning), 50 * S, || 0.0);
    let critical = turn(CheckStatus::Critical);
    assert_eq!(checks.plan(&critical, 61 * S, || 0.0).again, Some(60 * S));
    let plan = checks.plan(&critical, 121 * S, || 0.0);
    assert_eq!(plan.steps, [Step::Deregister("s".into())]);
}

#[test]
fn an_alias_has_the_worst_status_of_what_it_follows() {
    let check = |service: &str, status, kind: &str| CheckRow {
        service_id: service.into(),
        kind: kind.into(),
        output: "why".into(),
        ..row(status)
    };
    use CheckStatus::{Critical, Passing, Warning};
    let failing = "Aliased check \"c\" failing: why";
    for (checks, service, status, output) in [
        (vec![], "web", Passing, "No checks found."),
        (
            vec![check("web", Passing, ""), check("db", Critical, "")],
            "WEB",
            Passing,
            "All checks passing.",
        ),
        (
            vec![check("web", Warning, ""), check("", Passing, "")],
            "web",
            Warning,
            failing,
        ),
        (
            vec![check("web", Passing, ""), check("", Critical, "")],
            "web",
            Critical,
            failing,
        ),
        (
            vec![check("web", Critical, "")],
            "",
            Passing,
            "No checks found.",
        ),
        (
            vec![check("", Critical, ALIAS), check("", Passing, "")],
            "",
            Passing,
            "All checks passing.",
        ),
        (
            vec![check("web", Critical, ALIAS)],
            "web",
            Critical,
            failing,
        ),
    ] {
        let found = aliased(service, checks.iter());
        assert_eq!(found, (status, output.to_owned()), "{service:?} {checks:?}");
    }
}

#[test]
fn the_end_of_a_long_output_is_kept() {
    let mut tail = Tail::new(5);
    tail.push(b"12345");
    assert_eq!(tail.clone().text(&Secrets::default()), "12345");
    tail.push(b"67890\n");
    assert_eq!(
        tail.text(&Secrets::default()),
        "Captured 5 of 11 bytes\n...\n7890\n"
    );
}

#[test]
fn outputs_are_cut_between_two_characters() {
    assert_eq!(cut_output("aä".into(), 2), "a ... (captured 1 of 3 bytes)");
    assert_eq!(cut_output("ab".into(), 2), "ab");
    assert_eq!(expired_output(""), "TTL expired");
    let last = expired_output("fine");
    assert_eq!(
        last,
        "TTL expired (last output before timeout follows): fine"
    );
    assert_eq!(expired_output(&last), "TTL expired");
}
