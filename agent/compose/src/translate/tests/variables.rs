//! Rendering a deployed stack must give what `swarmer up` would deploy with the same variables.

use std::collections::BTreeSet;

use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::environment::Variables;
use swarmer_plan::spec::stack::Stack;

use super::Case;
use crate::environment::{borrow_templates, render};
use crate::variable_changes::{
    Applied, Change, reverted_credentials, rollback_problems, undeployed, users_of,
};
use crate::{read_env_file, write_env_file};

const PROJECT: &str = "
x-common: &common
  URL: postgres://app:${PASSWORD}@db/${COMPOSE_PROJECT_NAME}
services:
  web:
    image: web:${TAG:-1}
    env_file: [before.env, .env, after.env]
    environment: {<<: *common, PRICE: $$5, FIXED: own, PORT: 80}
  worker:
    image: worker
    environment: ['LEVEL=${LEVEL:-info}', KEY, 'SHELL=$TOKEN']
  child:
    extends: worker
    environment: *common
  db:
    image: db
    environment: {NAME: '{{x}}'}
";

fn variables(text: &str) -> Variables {
    read_env_file("", &text.replace(' ', "\n"), &|_| None)
        .unwrap()
        .0
}

fn deployed(stored: Option<&str>) -> Stack {
    let files = [
        (".env", "PASSWORD=local\nLOCAL=1"),
        ("before.env", "KEY=default"),
        ("after.env", "LAST='a$b'"),
    ];
    Case {
        stored: stored.map(variables),
        ..Case::new(PROJECT).with(&files)
    }
    .done()
    .stack
}

#[test]
fn d6_rendering_equals_a_new_translation() {
    let sets = [
        "PASSWORD=a",
        "PASSWORD='$b{{' KEY=k LEVEL=debug",
        "FIXED=x LAST=y LEVEL= NEW=1",
    ];
    for before in sets.map(Some).into_iter().chain([None]) {
        for after in sets {
            let mut stack = deployed(before);
            let changed = render(&mut stack, &variables(after)).unwrap();
            assert_eq!(
                stack.services,
                deployed(Some(after)).services,
                "{before:?} to {after}"
            );
            assert_eq!(changed.is_empty(), before == Some(after));
            assert!(
                !changed.contains("shop_db")
                    && !stack.services["shop_web"].to_string().contains("LOCAL")
            );
            assert!(
                stack.other_variables.contains_key("TAG")
                    && !stack.other_variables.contains_key("PASSWORD")
            );
        }
    }
}

#[test]
fn a_value_from_the_shell_lasts_until_the_stored_one_changes() {
    let mut stack = deployed(Some("TOKEN=1"));
    for (stored, expected) in [
        ("TOKEN=1 LEVEL=x", "SHELL=from the shell"),
        ("TOKEN=2", "SHELL=2"),
        ("TOKEN=1", "SHELL=1"),
    ] {
        render(&mut stack, &variables(stored)).unwrap();
        assert!(
            stack.services["shop_worker"].to_string().contains(expected),
            "{stored}"
        );
    }
}

fn names(text: &str) -> BTreeSet<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn apply(stack: &mut Stack, stored: &str, changed: &str, protected: &str) -> Applied {
    let change = Change {
        stored: &variables(stored),
        names: &names(changed),
        overridden: &names("TOKEN"),
        protected: &names(protected),
    };
    change.apply(stack).unwrap()
}

#[test]
fn setting_the_stored_value_again_ends_its_override() {
    let mut stack = deployed(Some("TOKEN=1"));
    assert_eq!(undeployed(&stack, &variables("TOKEN=1")), names("TOKEN"));
    assert_eq!(
        apply(&mut stack, "TOKEN=1", "OTHER", ""),
        Applied::default()
    );
    apply(&mut stack, "TOKEN=1", "TOKEN", "");
    assert!(
        stack.services["shop_worker"]
            .to_string()
            .contains("SHELL=1")
    );
    assert_eq!(undeployed(&stack, &variables("TOKEN=1")), names(""));
}

#[test]
fn a_variable_that_needs_up_does_not_hold_back_the_others() {
    let mut stack = deployed(Some("TAG=1 PASSWORD=old"));
    let stored = "TAG=2 PASSWORD=new";
    assert_eq!(
        undeployed(&stack, &variables(stored)),
        names("TAG PASSWORD")
    );
    let users = users_of(&stack, &names("PASSWORD"), &variables(stored));
    let applied = apply(&mut stack, stored, "PASSWORD", "");
    assert_eq!(applied.changed, names("shop_child shop_web"));
    assert_eq!(applied.changed, users);
    assert_eq!(applied.held_variables, names("TAG"));
    assert_eq!(
        stack.services,
        deployed(Some("TAG=1 PASSWORD=new")).services
    );
    assert_eq!(undeployed(&stack, &variables(stored)), names("TAG"));
}

#[test]
fn t12_a_protected_service_gets_no_value_that_a_deployer_has_recorded() {
    let mut stack = deployed(Some("PASSWORD=old"));
    let before = stack.services.clone();
    stack
        .other_variables
        .insert("LEVEL".into(), Some("planted".into()));
    stack.environments.get_mut("shop_web").unwrap().is_frozen = true;
    let applied = apply(&mut stack, "PASSWORD=new", "PASSWORD", "shop_worker");
    assert_eq!(applied.held_services, names("shop_web shop_worker"));
    for service in &applied.held_services {
        assert_eq!(stack.services[service], before[service]);
    }
}

#[test]
fn a_deploy_of_an_older_version_gets_the_present_values() {
    let mut old = deployed(None);
    let present = "PASSWORD=new LOCAL=2";
    old.environments.clear();
    borrow_templates(&mut old, &deployed(Some(present)), &variables(present));
    render(&mut old, &variables(present)).unwrap();
    assert_eq!(old.services, deployed(Some(present)).services);
}

#[test]
fn any_value_survives_an_export_and_an_import() {
    let parts = [
        "", "a", "$", "${A}", "'", "\"", "\\", "n", "\n", "\r", " ", "#", "é",
    ];
    let values = parts.iter().flat_map(|a| {
        parts
            .iter()
            .flat_map(move |b| parts.map(|c| format!("{a}{b}{c}")))
    });
    let all: Variables = values
        .enumerate()
        .map(|(number, value)| (format!("V{number}"), value))
        .collect();
    for text in [
        write_env_file(&all),
        write_env_file(&all).replace('\n', "\r\n"),
    ] {
        assert_eq!(read_env_file("", &text, &|_| None).unwrap().0, all);
    }
}

#[test]
fn a_service_behind_the_proxy_starts_first_if_it_has_only_uploads() {
    for (target, is_first) in [("/app/uploads", true), ("/app/db", false)] {
        let keys = format!(
            "volumes: ['{target}'], deploy: {{labels: {{swarmer.host: a.example.com, swarmer.port: '80'}}}}"
        );
        let spec = &Case::web(&keys).done().stack.services["shop_web"];
        assert_eq!(spec["UpdateConfig"]["Order"] == "start-first", is_first);
    }
}

const WAITING: &str = "
services:
  web: {image: 'web:${TAG}', command: 'serve ${BOTH}'}
  cache: {image: cache, command: 'serve ${PASSWORD} ${BOTH}', secrets: [key]}
  child: {extends: web}
secrets:
  key: {environment: KEY}
";

#[test]
fn a_partial_deploy_leaves_the_variables_of_the_other_services_waiting() {
    let translate = |stored: &str| {
        let mut case = Case::new(WAITING);
        case.stored = Some(variables(stored));
        case.done().stack
    };
    let new = "TAG=2 BOTH=2 PASSWORD=2 KEY=2";
    for is_recorded in [true, false] {
        for (deploys, waiting) in [
            (&["web"][..], "TAG BOTH PASSWORD KEY"),
            (&["web child"], "BOTH PASSWORD KEY"),
            (&["cache"], "TAG BOTH"),
            (&["web", "cache"], "TAG BOTH"),
            (&["web", "cache", "child"], ""),
        ] {
            let mut running = translate("TAG=1 BOTH=1 PASSWORD=1 KEY=1");
            running.variables_by_service.retain(|_, _| is_recorded);
            for selected in deploys {
                let is_selected = |name: &str| selected.contains(name.trim_start_matches("shop_"));
                let mut part = translate(new);
                part.retain(is_selected);
                running.retain(|name| !is_selected(name));
                part.keep_variables_of(&running);
                part.complete_with(running);
                running = part;
            }
            let found = undeployed(&running, &variables(new));
            assert_eq!(found, names(waiting), "{deploys:?} {is_recorded}");
        }
    }
}

#[test]
fn a_rollback_names_the_services_that_get_an_earlier_value() {
    let mut case = Case::new(
        "
services:
  web: {image: web, environment: [PASSWORD]}
  cache: {image: cache, command: 'serve ${PASSWORD}'}
  queue: {image: queue, command: 'serve ${PASSWORD}', environment: [PASSWORD]}
  other: {image: other}
",
    );
    case.stored = Some(variables("PASSWORD=leaked"));
    let mut stack = case.done().stack;
    assert!(rollback_problems(&stack, &stack, &variables("PASSWORD=leaked")).is_empty());
    let stored = variables("PASSWORD=rotated");
    render(&mut stack, &stored).unwrap();
    let [problem] = &rollback_problems(&stack, &stack, &stored)[..] else {
        panic!("there is not exactly one problem");
    };
    let warning = &problem.what;
    assert!(warning.contains("gives shop_cache and shop_queue an earlier value of PASSWORD"));
    assert!(!warning.contains("leaked") && !warning.contains("rotated"));
}

#[test]
fn d6_a_rollback_that_brings_back_a_replaced_value_is_a_risk() {
    let deployed = |values: &str| {
        let mut case = Case::new("services: {web: {image: 'web:${TAG}', command: 'serve ${KEY}'}}");
        case.stored = Some(variables(values));
        case.done().stack
    };
    let target = deployed("TAG=1.4 KEY=leaked");
    for (newest, stored, is_risk) in [
        ("TAG=1.4 KEY=new", "TAG=1.4 KEY=new", true),
        ("TAG=1.4 KEY=leaked", "TAG=1.4 KEY=new", false),
        ("TAG=1.5 KEY=leaked", "TAG=1.5 KEY=leaked", false),
    ] {
        let problems = rollback_problems(&target, &deployed(newest), &variables(stored));
        let found = Vec::from_iter(
            problems
                .iter()
                .map(|problem| problem.code == ProblemCode::ValueReverted),
        );
        assert_eq!(found, [is_risk], "{newest}");
    }
}

#[test]
fn d6_a_rollback_that_brings_back_a_replaced_credential_is_a_risk() {
    let deployed =
        |service: &str, env_file: &str| Case::web(service).with(&[(".env", env_file)]).done().stack;
    let earlier = "PASSWORD=leaked\nRELEASE=1\nTOKEN_TTL=604800";
    for (service, present, reverted) in [
        ("env_file: .env", "PASSWORD=new", Some("PASSWORD")),
        (
            "env_file: .env",
            "PASSWORD=leaked\nRELEASE=2\nTOKEN_TTL=60",
            None,
        ),
        (
            "environment: {DB: 'db://a:${PASSWORD}@db'}",
            "PASSWORD=new",
            Some("DB"),
        ),
        (
            "command: 'serve ${PASSWORD}'",
            "PASSWORD=new",
            Some("PASSWORD"),
        ),
        ("command: 'serve ${RELEASE}'", "RELEASE=2", None),
    ] {
        let target = deployed(service, earlier);
        let risks = reverted_credentials(&target, &deployed(service, present), &Variables::new());
        let names = Vec::from_iter(risks.iter().filter_map(|risk| risk.subject.as_deref()));
        assert_eq!(names, Vec::from_iter(reverted), "{service}");
        assert!(
            risks.iter().all(
                |risk| risk.code == ProblemCode::ValueReverted && !risk.what.contains("leaked")
            )
        );
    }
}

#[test]
fn a_change_of_another_variable_keeps_the_value_that_a_partial_deploy_has_given_a_service() {
    let project = "
services:
  web: {image: web, environment: [MODE, 'URL=redis://${PASSWORD}@cache']}
  cache: {image: cache, command: 'serve ${PASSWORD}'}
";
    let translate = |stored: &str| {
        let mut case = Case::new(project);
        case.stored = Some(variables(stored));
        case.done().stack
    };
    let mut untouched = translate("MODE=a PASSWORD=leaked");
    untouched.retain(|name| name == "shop_cache");
    let mut running = translate("MODE=a PASSWORD=new");
    running.retain(|name| name == "shop_web");
    running.keep_variables_of(&untouched);
    running.complete_with(untouched);
    let applied = apply(&mut running, "MODE=b PASSWORD=newer", "MODE", "");
    assert_eq!(applied.held_variables, names("PASSWORD"));
    let web = running.services["shop_web"].to_string();
    assert!(
        web.contains("MODE=b") && web.contains("redis://new@cache"),
        "{web}"
    );
}
