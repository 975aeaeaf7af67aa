use swarmer_plan::spec::stack::Condition::{Completed, Healthy, Started};

use super::super::tests::read;

/// A file in which `web`, on line 4, has these dependencies.
fn with_web(depends_on: &str) -> String {
    format!(
        "services:
  db: {{image: postgres}}
  migrate: {{image: shop, deploy: {{mode: replicated-job}}}}
  web: {{image: shop, depends_on: {depends_on}}}"
    )
}

#[test]
fn conditions_are_recorded_also_through_anchors_and_merge_keys() {
    let text = "
x-healthy: &healthy {condition: service_healthy}
x-backend: &backend
  db: *healthy
x-app: &app
  image: shop
  depends_on: *backend
services:
  db: {image: postgres}
  migrate: {<<: *app, deploy: {mode: replicated-job}}
  worker: *app
  web:
    <<: *app
    depends_on:
      <<: *backend
      migrate: {<<: *healthy, condition: service_completed_successfully, required: true}
      worker: {condition: '${WAIT:-service_started}', restart: false}
";
    let stack = read(text).unwrap();
    let edges = stack.depends_on.iter().flat_map(|(service, all)| {
        all.iter()
            .map(move |(name, condition)| (service.as_str(), name.as_str(), *condition))
    });
    let expected = [
        ("shop_migrate", "shop_db", Healthy),
        ("shop_web", "shop_db", Healthy),
        ("shop_web", "shop_migrate", Completed),
        ("shop_web", "shop_worker", Started),
        ("shop_worker", "shop_db", Healthy),
    ];
    assert_eq!(edges.collect::<Vec<_>>(), expected);
    assert_eq!(stack.notes, [""; 0]);
}

#[test]
fn what_has_no_effect_gets_a_note() {
    let no_condition = "depends_on (line 4) is ignored: without a condition";
    for (depends_on, is_recorded, note) in [
        ("[db, unknown, web]", false, no_condition),
        ("{db: , migrate: {}}", false, no_condition),
        ("[]", false, ""),
        (
            "{absent: {condition: service_completed_successfully, required: false}}",
            false,
            "",
        ),
        (
            "{db: {condition: service_completed_successfully}}",
            true,
            "condition (line 4) is service_completed_successfully, but Swarm restarts db",
        ),
    ] {
        let stack = read(&with_web(depends_on)).unwrap();
        assert_eq!(!stack.depends_on.is_empty(), is_recorded, "{depends_on}");
        assert_eq!(stack.notes.len(), usize::from(!note.is_empty()));
        assert!(stack.notes.concat().starts_with(note), "{:?}", stack.notes);
    }
    let awaited = with_web("{db: {condition: service_completed_successfully}}");
    let ends = awaited.replace("postgres", "postgres, restart: on-failure");
    assert_eq!(read(&ends).unwrap().notes, [""; 0]);
}

#[test]
fn a_wrong_dependency_is_refused_with_its_line() {
    for (depends_on, expected) in [
        ("{web: {condition: service_started}}", "depends on itself"),
        ("{bd: {condition: service_started}}", "no service \"bd\""),
        ("{db: {condition: healthy}}", "found \"healthy\", expected"),
        ("{db: {restart: true}}", "db.condition: missing"),
        ("{db: service_healthy}", "like {condition: service_healthy}"),
        (
            "{db: {condition: service_healthy, requierd: true}}",
            "unknown key \"requierd\"",
        ),
    ] {
        let error = read(&with_web(depends_on)).unwrap_err();
        assert!(error.starts_with("shop.yml:4: services.web."), "{error}");
        assert!(error.contains(expected), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}

#[test]
fn a_cycle_is_named_without_the_services_that_only_wait_for_it() {
    let services = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "b")].map(|(name, other)| {
        format!("  {name}: {{image: x, depends_on: {{{other}: {{condition: service_started}}}}}}\n")
    });
    assert_eq!(
        read(&format!("services:\n{}", services.concat())).unwrap_err(),
        "shop.yml:5: services.d.depends_on.b: the dependencies form a cycle, b -> c -> d -> b: remove one of them"
    );
}

#[test]
fn restart_and_required_are_recorded() {
    let text = with_web("{db: {condition: service_healthy, restart: true, required: false}}");
    let stack = read(&text).unwrap();
    assert!(
        stack.restarts_after["shop_web"].contains("shop_db") && stack.optional.contains("shop_db")
    );
    assert_eq!(stack.notes, [""; 0]);
    let required =
        text + "\n  worker: {image: shop, depends_on: {db: {condition: service_started}}}";
    assert!(read(&required).unwrap().optional.is_empty());
}
