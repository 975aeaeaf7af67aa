use swarmer_plan::problem_code::ProblemCode;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::masking::*;
use swarmer_plan::stacks::stack_changes::{Change, StackPlan, StackProblem, service_changes};

use crate::ComposeFile;

/// A stack whose service `web` has these keys. Each variable, and `FROM_FILE` in `app.env`, has `value`.
fn stack(keys: &str, value: &str) -> Stack {
    let text = format!(
        "services:\n  web: {{image: 'nginx:${{TAG:-1}}', {keys}}}
volumes:\n  data:\n  share: {{driver_opts: {{o: 'addr=${{VALUE}}'}}}}"
    );
    let text = if keys.contains("share:") {
        text.as_str()
    } else {
        text.split("\n  share").next().unwrap()
    };
    let file = ComposeFile {
        name: "shop.yml",
        text,
        stack: "shop",
        directory: None,
        variable: &|name| name.starts_with("VALUE").then(|| value.to_owned()),
        file: &|_| Some(format!("FROM_FILE={value}").into_bytes()),
    };
    file.read().unwrap()
}

fn plan(running: Option<&Stack>, wanted: &Stack) -> StackPlan {
    let present = running.map(|stack| &stack.services["shop_web"]);
    let changes = service_changes("shop_web", present, &wanted.services["shop_web"]);
    StackPlan {
        services: vec![changes],
        ..StackPlan::default()
    }
}

/// The masked changes as text. Also checks that masking twice changes nothing.
fn masked(mut plan: StackPlan, wanted: &Stack, deployed: Option<&Stack>) -> String {
    mask(&mut plan, wanted, deployed);
    let once = plan.clone();
    mask(&mut plan, wanted, deployed);
    assert_eq!(plan, once);
    let changes = plan.services[0].changes.iter().map(Change::to_string);
    let problems = plan.problems.iter().map(|problem| problem.what.clone());
    changes.chain(problems).collect::<Vec<_>>().join("; ")
}

fn update(old: &Stack, new: &Stack) -> String {
    masked(plan(Some(old), new), new, Some(old))
}

#[test]
fn a_schedule_from_the_environment_stays_readable_in_its_error() {
    for keys in [
        "deploy: {labels: {swarmer.cron: $VALUE}}",
        "labels: {swarmer.cron: $VALUE}",
    ] {
        let wanted = stack(keys, "0 3 * *");
        let mut error = r#""0 3 * *" is not a schedule, unlike "0 3 * * *""#.to_owned();
        mask_texts(&wanted, [&mut error]);
        assert!(!error.contains(HIDDEN), "{error}");
    }
}

#[test]
fn values_from_the_environment_are_masked_old_and_new() {
    for (keys, key) in [
        ("environment: {A: 'x${VALUE}'}", "environment.A"),
        ("environment: ['B=1', 'A=$VALUE']", "environment.A"),
        ("environment: [VALUE]", "environment.VALUE"),
        ("environment: {VALUE: }", "environment.VALUE"),
        ("env_file: app.env", "environment.FROM_FILE"),
        ("<<: {environment: {A: $VALUE}}", "environment.A"),
        ("command: 'serve $VALUE'", "command"),
        ("entrypoint: [serve, $VALUE]", "entrypoint"),
        ("labels: ['a.b=$VALUE']", "labels.a.b"),
        ("deploy: {labels: {a.b: $VALUE}}", "deploy.labels.a.b"),
        ("healthcheck: {test: 'ping $VALUE'}", "healthcheck.test"),
        (
            "logging: {options: {myTag: $VALUE}}",
            "logging.options.my_tag",
        ),
        ("sysctls: ['net.a=$VALUE']", "sysctls.net.a"),
        ("extra_hosts: ['db:$VALUE']", "extra_hosts"),
    ] {
        let old = stack(keys, "old-marked");
        let new = stack(keys, "new-marked");
        assert_eq!(update(&old, &new), format!("{key}: (hidden) -> (hidden)"));
        let created = masked(plan(None, &new), &new, None);
        assert!(!created.contains("marked"), "{created}");
        assert_eq!(update(&new, &new), "", "an equal secret is no change");
    }
}

#[test]
fn a_command_with_other_quotes_is_masked_like_any_other() {
    for (words, expected) in [
        ("echo a", r#"["run","echo","a"] -> ["run","echo a"]"#),
        ("echo $VALUE", "(hidden) -> (hidden)"),
        ("mysql -phunter2", "(hidden) -> (hidden)"),
    ] {
        let old = stack(&format!("command: run {words}"), "marked");
        let new = stack(&format!("command: run '{words}'"), "marked");
        assert_eq!(update(&old, &new), format!("command: {expected}"));
    }
}

#[test]
fn the_options_of_a_volume_are_masked_but_not_its_name() {
    let keys = "volumes: ['share:/share']";
    assert_eq!(
        update(&stack(keys, "old"), &stack(keys, "new")),
        "volumes: shop_share:/share (hidden) -> shop_share:/share (hidden)"
    );
}

#[test]
fn structure_and_harmless_literals_stay_readable() {
    let keys = "ports: ['808$VALUE:80'], volumes: ['/srv/$VALUE:/srv'], deploy: {replicas: $VALUE}";
    let old = stack(keys, "2");
    let mut new = stack(keys, "3");
    let spec = new.services.get_mut("shop_web").unwrap();
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = "nginx:3".into();
    let external = new.from_environment.get_mut("shop_web").unwrap();
    external.insert(vec!["image".to_owned()]);
    assert_eq!(
        update(&old, &new),
        "deploy.replicas: 2 -> 3; image: nginx:1 -> nginx:3; ports: 8082:80 -> 8083:80; \
         volumes: /srv/2:/srv -> /srv/3:/srv"
    );
    let old = "env_file: app.env, environment: {A: $VALUE, FROM_FILE: a, LEVEL: '${UNSET:-info}'}";
    let new = "env_file: app.env, environment: {A: $VALUE, FROM_FILE: b, LEVEL: debug}";
    assert_eq!(
        update(&stack(old, "x"), &stack(new, "x")),
        "environment.FROM_FILE: a -> b; environment.LEVEL: info -> debug"
    );
}

#[test]
fn a_value_is_masked_if_either_side_is_secret() {
    let variable = "environment: {A: $VALUE}";
    let literal = "environment: {A: b}";
    let both = "environment.A: (hidden) -> (hidden)";
    for (old, new, expected) in [
        (variable, literal, both),
        (literal, variable, both),
        (variable, "", "environment.A: no longer (hidden)"),
        ("environment: {A: 'db://a:b@db'}", literal, both),
        (
            "environment: {DB_PASSWORD: a}",
            "environment: {DB_PASSWORD: ''}",
            "environment.DB_PASSWORD: (hidden) -> \"\"",
        ),
    ] {
        assert_eq!(update(&stack(old, "x"), &stack(new, "x")), expected);
    }
}

#[test]
fn a_value_of_unknown_origin_is_masked() {
    let with = |value: &str| stack(&format!("environment: {{A: {value}}}"), "");
    let running = with("a");
    let wanted = with("b");
    let stored_by_0_2_0 = Stack {
        from_environment: [].into(),
        ..running.clone()
    };
    // The third is a service that `docker service update` has changed since its deploy.
    for deployed in [None, Some(&stored_by_0_2_0), Some(&with("c"))] {
        let text = masked(plan(Some(&running), &wanted), &wanted, deployed);
        assert_eq!(text, "environment.A: (hidden) -> b");
    }
    let text = masked(plan(Some(&running), &wanted), &Stack::default(), None);
    assert_eq!(text, "environment.A: (hidden) -> (hidden)");
}

#[test]
fn problems_do_not_quote_secret_values() {
    let keys = "environment: {A: $VALUE}, deploy: {labels: {swarmer.allow: '::1,$VALUE'}}";
    for (value, message, expected) in [
        (
            "ab",
            "expanding env \"A=ab\"",
            "expanding env \"A=(hidden)\"",
        ),
        ("a\"{{b", r#"env "A=a\"{{b""#, "env \"A=(hidden)\""),
        (
            "ab",
            "\"ab\" is not an address",
            "(hidden) is not an address",
        ),
        (
            "a{{bc}}",
            "function \"bc\" not defined",
            "function (hidden) not defined",
        ),
        ("long-marked", "bad long-marked.", "bad (hidden)."),
        ("is", "the port is taken", "the port is taken"),
        ("shop_web", "shop_web is wrong", "shop_web is wrong"),
    ] {
        let wanted = stack(keys, value);
        let mut plan = plan(Some(&wanted), &wanted);
        plan.problems.push(
            StackProblem::failure(ProblemCode::ServiceRejected, message.to_owned())
                .of_service("shop_web".to_owned()),
        );
        assert_eq!(masked(plan, &wanted, Some(&wanted)), expected);
    }
}

#[test]
fn a_log_may_quote_the_plain_names_in_a_masked_script() {
    let keys = "command: [sh, -c, 'export PGPASSWORD=swordfish; load orders $VALUE tuna']";
    let mut wanted = stack(keys, "a1B2");
    let known = ("FISH".to_owned(), Some("tuna".to_owned()));
    wanted.other_variables.extend([known]);
    let mut log = r#"no relation "orders" for "swordfish", "a1B2" or "tuna""#.to_owned();
    mask_texts(&wanted, [&mut log]);
    assert_eq!(
        log,
        r#"no relation "orders" for (hidden), (hidden) or (hidden)"#
    );
}

#[test]
fn the_history_stores_nothing_that_the_plan_masks() {
    let keys = "command: $VALUE, env_file: app.env, labels: {a: $VALUE}, volumes: ['share:/share'], \
                healthcheck: {test: $VALUE}, logging: {options: {a: $VALUE}}, deploy: {labels: {a: $VALUE}}";
    let old = stack(keys, "old-marked");
    let new = stack(keys, "new-marked");
    let stored = swarmer_plan::deploys::changed(&plan(Some(&old), &new));
    let stored = format!("{stored:?}");
    assert!(stored.contains("environment.FROM_FILE"), "{stored}");
    assert!(!stored.contains("marked"), "{stored}");
}
