use serde_json::json;
use swarmer_core::model::UnixMillis;
use swarmer_plan::jobs::{job_of, prepare, run_spec, template};
use swarmer_plan::operations::run::is_abandoned;
use swarmer_plan::spec::Service;
use swarmer_plan::spec::job_labels::TIME_ZONE_LABEL;
use swarmer_plan::spec::one_off::is_run;
use swarmer_plan::spec::pins::ServiceVolumes;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::rollback;

use crate::ComposeFile;

const NAME: &str = "shop_report";

/// Prepares a stack whose service `report` has these keys, and returns the problems.
fn prepared(keys: &str) -> (Stack, String) {
    let text = format!("services:\n  report: {{image: a, {keys}}}\nvolumes: {{data: {{}}}}\n");
    let file = ComposeFile {
        name: "stack.yml",
        text: &text,
        stack: "shop",
        directory: None,
        variable: &|_| None,
        file: &|_| None,
    };
    let mut stack = file.read().unwrap();
    let problems = prepare(&mut stack).into_iter().map(|problem| problem.what);
    (stack, problems.collect::<Vec<_>>().join("\n"))
}

#[test]
fn a_deploy_writes_a_template_that_a_rollback_restores() {
    for keys in [
        "deploy: {labels: {swarmer.cron: '0 3 * * *'}}",
        "deploy: {replicas: 0, labels: {swarmer.cron: '0/10 * * * mon-fri'}}",
        "deploy: {mode: replicated-job, labels: {swarmer.cron: '@daily'}}",
        "labels: {swarmer.cron: '0 0 29 2 *', swarmer.cron.timezone: Asia/Kolkata}",
    ] {
        let (mut stack, problems) = prepared(keys);
        assert_eq!(problems, "", "{keys}");
        assert_eq!(template::error(NAME, &stack.services[NAME]), None, "{keys}");
        assert!(
            rollback::jobs(&stack).is_empty() && rollback::irreversible(&stack, &[NAME]).is_empty()
        );
        let before = stack.clone();
        let present = prepared("deploy: {replicas: 2}").0.services;
        let none = std::collections::BTreeSet::new();
        rollback::as_today(&mut stack, &present, &none, &none);
        assert_eq!((prepare(&mut stack).len(), stack), (0, before));
    }
}

#[test]
fn a_mistake_in_a_job_is_refused_with_what_to_write_instead() {
    for (labels, keys, hint) in [
        ("swarmer.cron: ''", "", "write five fields"),
        ("swarmer.cron: daily", "", "write five fields"),
        ("swarmer.cron: '0 0 3 * * *'", "", "write five fields"),
        ("swarmer.cron: '0 25 * * *'", "", "is not a schedule"),
        ("swarmer.cron: '@reboot'", "", "is not a schedule"),
        ("swarmer.cron: '0 0 30 2 *'", "", "never due"),
        ("swarmer.cron: 'CRON_TZ=CET 0 3 * * *'", "", TIME_ZONE_LABEL),
        ("swarmer.corn: '@daily'", "", "unknown label swarmer.corn"),
        ("swarmer.cron.timeout: 1h", "", "swarmer.cron is missing"),
        (
            "swarmer.cron: '@daily', swarmer.cron.tz: UTC",
            "",
            TIME_ZONE_LABEL,
        ),
        (
            "swarmer.cron: '@daily', swarmer.cron.timezone: Berlin",
            "",
            "Europe/Berlin",
        ),
        (
            "swarmer.cron: '@daily', swarmer.cron.timeout: '30'",
            "",
            "with a unit",
        ),
        (
            "swarmer.cron: '@daily', swarmer.host: a.com",
            "",
            "remove swarmer.host",
        ),
        (
            "swarmer.cron: '@daily'",
            ", ports: ['80:80']",
            "cannot publish ports",
        ),
        (
            "swarmer.cron: '@daily'",
            ", deploy: {replicas: 2}",
            "remove deploy.replicas",
        ),
        (
            "swarmer.cron: '@daily'",
            ", deploy: {mode: global}",
            "remove deploy.mode",
        ),
        (
            "swarmer.cron: '@daily'",
            ", restart: always",
            "never retried",
        ),
    ] {
        let key = if labels.contains("swarmer.host") {
            format!("deploy: {{labels: {{{labels}}}}}")
        } else {
            format!("labels: {{{labels}}}")
        };
        let (_, problems) = prepared(&format!("{key}{keys}"));
        assert!(problems.contains(hint), "{labels}{keys}: {problems}");
    }
}

#[test]
fn a_run_has_the_template_s_pinned_volumes_but_is_not_part_of_the_stack() {
    let (stack, _) = prepared("labels: {swarmer.cron: '@daily'}, volumes: ['data:/data']");
    let name = run_spec::service_name(NAME, "202612270300");
    let spec = run_spec(&stack.services[NAME], &name, |volume| volume == "shop_data");
    let service = ServiceVolumes::of(&name, &spec);
    assert_eq!(name, "shop_report-run-202612270300");
    assert!(service.pins.contains("shop_data") && service.stack.is_none());
    assert!(!spec.is_job_template() && job_of(&spec) == Some(NAME));
    assert!(spec["TaskTemplate"]["Networks"][0]["Aliases"].is_null());
    assert!(!is_abandoned(
        &Service(json!({ "Spec": spec })),
        &[],
        |_| false,
        UnixMillis::ZERO
    ));
    let [one, other] = ["a", "b"].map(|end| {
        let job = format!("{}{end}", "x".repeat(62));
        run_spec::service_name(&job, "202612270300")
    });
    assert!(one != other && one.len() == 63 && is_run(&one));
}
