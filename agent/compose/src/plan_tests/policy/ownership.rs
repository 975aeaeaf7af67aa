//! Sequences of deploys by operators and deployers.

use swarmer_plan::policy::limit_route_tags;
use swarmer_plan::spec::Service;
use swarmer_plan::spec::json::container_spec;
use swarmer_plan::spec::labels::{ALLOWED_NAMES, ALLOWED_ROUTES};
use swarmer_plan::stacks::stack_changes::Act;

use super::*;

#[test]
fn t13_a_prefix_does_not_prove_ownership() {
    let eu = read(
        "shop_eu",
        "services: {db: {image: a, volumes: ['data:/d']}}\nvolumes: {data: }",
    );
    let volume = |name: &str| {
        shop(
            "volumes: ['d:/d']",
            &format!("volumes: {{d: {{name: {name}}}}}"),
        )
    };
    let mut swarm = Swarm::new();
    swarm.operator(&eu);
    swarm.refuses(
        read("shop", "services: {EU_db: {image: a}}"),
        "a service outside stack shop",
    );
    swarm.refuses(volume("shop_eu_later"), "reserved for stack shop_eu");
    swarm.services.clear();
    swarm.owners.forget_stack("shop_eu");
    swarm.refuses(volume("shop_eu_data"), "belongs to another stack");
    swarm.add(Kind::Volume, "shop_old", None, false);
    swarm.refuses(volume("shop_old"), "does not belong to stack shop");
    swarm.operator(&volume("legacy"));
    swarm.services.clear();
    assert_eq!(swarm.deployer(volume("legacy")), Ok(()));
}

#[test]
fn t13_an_operator_does_not_deploy_onto_what_a_deployer_has_prepared() {
    let eu = read(
        "shop_eu",
        "services: {db: {image: a, volumes: ['data:/d']}}\nvolumes: {data: }",
    );
    for declaration in [
        "{name: shop_eu_data}",
        "{name: shop_eu_data, external: true}",
    ] {
        let mut swarm = Swarm::new();
        let stack = shop(
            "volumes: ['d:/d']",
            &format!("volumes: {{d: {declaration}}}"),
        );
        assert_eq!(swarm.deployer(stack), Ok(()));
        assert_eq!(swarm.deployer(shop("", "")), Ok(()));
        let conflicts = swarm.owners.conflicts(&eu);
        assert!(conflicts[0].fails && conflicts[0].what.contains("the volume shop_eu_data"));
        swarm.owners.forget_volume("shop", "shop_eu_data");
        assert_eq!(swarm.owners.conflicts(&eu), []);
    }
}

#[test]
fn t13_of_two_simultaneous_claims_only_one_is_recorded() {
    let text = "services: {web: {image: a, deploy: {labels: {swarmer.host: a.example.com}}}}";
    let mut swarm = Swarm::new();
    let mut late = read("blog", text);
    let admission = Policy::new("blog", &swarm.cluster())
        .check(&mut late, &BTreeSet::new())
        .unwrap();
    assert_eq!(swarm.deployer(read("shop", text)), Ok(()));
    let added = swarm
        .owners
        .add_deployer_deploy(&late, &BTreeMap::new(), &admission);
    assert!(added.unwrap_err().contains("has just taken the host name"));
}

#[test]
fn t12_an_existing_volume_with_driver_options_is_refused_without_them() {
    let stack = shop("volumes: ['d:/d']", "volumes: {d: }");
    let mut swarm = Swarm::new();
    swarm.unanswered.push("w1".to_owned());
    swarm.refuses(stack.clone(), "node w1 does not list its volumes");
    swarm.operator(&stack);
    assert_eq!(
        swarm.deployer(shop("volumes: ['d:/e']", "volumes: {d: }")),
        Ok(())
    );
    swarm.add(Kind::Volume, "shop_d", Some("shop"), true);
    swarm.refuses(
        stack,
        "has a driver or driver options, so only an operator may change it",
    );
}

#[test]
fn t13_what_an_operator_gave_a_service_stays_with_that_service() {
    let keys = "networks: [bank_default], secrets: [bank_key], ports: ['25:25'], deploy: {labels: {swarmer.host: bank.example.com/shop}}";
    let sections =
        "networks: {bank_default: {external: true}}\nsecrets: {bank_key: {external: true}}";
    let given = shop(keys, sections);
    let mut swarm = Swarm::new();
    swarm.operator(&given);
    assert_eq!(
        swarm.deployer(shop(&format!("image: new, {keys}"), sections)),
        Ok(())
    );
    let other = format!("services:\n  other: {{image: a, {keys}}}\n{sections}");
    swarm.refuses(read("shop", &other), "secret bank_key, which belongs");
    swarm.refuses(
        shop(&keys.replace("/shop", "/login"), sections),
        "host name",
    );
    let alias = keys.replace("[bank_default]", "{bank_default: {aliases: [db]}}");
    swarm.refuses(
        shop(&alias, sections),
        "the name db on the network bank_default",
    );
    // A rollback brings them back, until an operator has taken them away.
    assert_eq!(swarm.deployer(shop("", "")), Ok(()));
    assert_eq!(swarm.deployer(given.clone()), Ok(()));
    swarm.operator(&shop("", ""));
    swarm.refuses(given, "network bank_default, which belongs");
}

#[test]
fn t13_a_stack_that_docker_has_deployed_needs_no_record() {
    let mut swarm = Swarm::default();
    swarm.write(&read("bank", BANK));
    swarm.refuses(
        shop("volumes: ['d:/d']", "volumes: {d: {name: bank_data}}"),
        "another stack",
    );
    let keys = "logging: {driver: gelf}, volumes: ['d:/d']";
    let sections = "volumes: {d: {external: true}}";
    swarm.write(&shop(keys, sections));
    assert_eq!(
        swarm.deployer(shop(&format!("image: new, {keys}"), sections)),
        Ok(())
    );
}

#[test]
fn t13_a_deployer_can_roll_back_to_a_service_without_a_record() {
    let old = shop(
        "image: 'registry.service.dev.test:5000/web:1', ports: ['25:25'], networks: [bank_default]",
        "networks: {bank_default: {external: true}}",
    );
    for has_other_deploy in [false, true] {
        let mut swarm = Swarm::new();
        swarm.write(&old);
        if has_other_deploy {
            swarm.operator(&read("shop", "services: {other: {image: a}}"));
        }
        assert_eq!(swarm.deployer(shop("", "")), Ok(()));
        assert_eq!(swarm.deployer(old.clone()), Ok(()));
    }
    // What a deployer has deployed never counts as given.
    let mut swarm = Swarm::new();
    let port = "ports: ['8080:80']";
    for keys in [port, port, ""] {
        assert_eq!(swarm.deployer(shop(keys, "")), Ok(()));
    }
    swarm.operator(&read(
        "blog",
        &format!("services: {{web: {{image: a, {port}}}}}"),
    ));
    swarm.refuses(shop(port, ""), "belongs to another stack");
}

#[test]
fn t13_an_operator_gives_a_repository_of_an_outside_registry_on_the_same_port() {
    let image = |name: &str| shop(&format!("image: '{name}'"), "");
    let outside = |rest: &str| image(&format!("registry.corp.example:5000/{rest}"));
    let mut swarm = Swarm::new();
    swarm.refuses(outside("team/app:1"), "deploy this repository once");
    swarm.operator(&outside("team/app:1"));
    assert_eq!(swarm.deployer(outside("team/app:2")), Ok(()));
    swarm.refuses(outside("team/other:1"), "deploy this repository once");
    let pinned = |repository: &str| {
        format!(
            "registry.corp.example:5000/{repository}:1@sha256:{}",
            "0".repeat(64)
        )
    };
    let check = |swarm: &Swarm, repository: &str| {
        Policy::new("shop", &swarm.cluster()).image_check("shop_web", &pinned(repository))
    };
    assert_eq!(check(&swarm, "team/app"), None);
    assert_eq!(swarm.deployer(outside("shop/app:1")), Ok(()));
    assert!(matches!(
        check(&swarm, "shop/app"),
        Some(ImageCheck::Manifest(_))
    ));
    for host in [
        "registry.service.dev.test",
        "s1.node.dev.test",
        "localhost",
        "10.0.0.1",
    ] {
        swarm.operator(&image(&format!("{host}:5000/team/app:1")));
        swarm.refuses(image(&format!("{host}:5000/team/app:2")), "not below shop/");
    }
}

#[test]
fn t12_only_an_operator_changes_a_service_with_host_access() {
    let text = "services:\n  agent: {image: 'a:1', volumes: ['/:/h', 'd:/d'], networks: [inner]}\n  web: {image: 'w:1'}\nvolumes: {d: }\nnetworks: {inner: }";
    let changed = |from: &str, to: &str| read("shop", &text.replace(from, to));
    let mut swarm = Swarm::new();
    swarm.operator(&read("shop", text));
    assert_eq!(swarm.deployer(changed("w:1", "w:2")), Ok(()));
    swarm.refuses(
        changed("a:1", "a:2"),
        "only an operator may give it a new image",
    );
    swarm.refuses(
        changed("'a:1'", "'a:1', command: sh"),
        "may change it (command)",
    );
    swarm.refuses(changed("'/:/h', ", ""), "may change it (volumes)");
    swarm.refuses(
        changed("'w:1'", "w, networks: [inner]"),
        "shares the network shop_inner with shop_agent",
    );
    swarm.refuses(
        changed("'w:1'", "w, volumes: ['d:/d']"),
        "shares the volume shop_d",
    );

    let cluster = swarm.cluster();
    let mut stack = read("shop", text);
    let policy = Policy::new("shop", &cluster);
    let mut plan = swarm.plan(&stack);
    assert!(
        policy.refusal_to_run("shop_agent").is_some() && policy.refusal_to_run("bank_db").is_some()
    );
    assert_eq!(policy.refusal_to_run("shop_web"), None);
    // A key that the plan does not compare is never written.
    stack.services.get_mut("shop_agent").unwrap()["hidden"] = json!(1);
    assert_eq!(policy.check_plan(&mut stack, &plan), Ok(()));
    assert_eq!(stack.services["shop_agent"], swarm.services["shop_agent"]);
    for (act, why) in [(Act::Remove, "remove it"), (Act::Update, "restart it")] {
        plan.services[0].act = act;
        assert!(policy.check_plan(&mut stack, &plan).unwrap_err()[0].ends_with(why));
    }
    // A rollback does not bring back the host access that an operator has removed.
    swarm.operator(&changed("'/:/h', ", ""));
    swarm.refuses(read("shop", text), "mounts the host path /");
}

#[test]
fn t13_an_image_that_a_node_may_have_for_another_stack_is_verified() {
    let mut swarm = Swarm::new();
    swarm.operator(&shop("image: 'ghcr.io/shop/web:0'", ""));
    let mut cluster = swarm.cluster();
    let by_digest = format!(
        "registry.service.dev.test:5000/shop/web@sha256:{}",
        "0".repeat(64)
    );
    let check = |image: &str| Policy::new("shop", &cluster).image_check("shop_web", image);
    assert_eq!(check("ghcr.io/bank/sso:0"), Some(ImageCheck::Pull));
    assert_eq!(check("built-on-a-node"), Some(ImageCheck::Pull));
    assert_eq!(check("ghcr.io/shop/web:1"), None);
    assert!(matches!(check(&by_digest), Some(ImageCheck::Manifest(_))));
    cluster
        .unverified_images
        .insert("ghcr.io/bank/sso:1".to_owned());
    let mut stack = shop("image: 'ghcr.io/bank/sso:1'", "");
    let refusals = Policy::new("shop", &cluster).check(&mut stack, &BTreeSet::new());
    assert!(refusals.unwrap_err()[0].contains("does not provide to you"));
}

#[test]
fn the_allowed_names_change_only_when_the_tasks_are_replaced() {
    let label = |stack: &Stack| {
        container_spec(&stack.services["shop_web"])["Labels"][ALLOWED_NAMES].clone()
    };
    let mut swarm = Swarm::new();
    let mut deploy = |keys: &str, is_deployer| {
        let mut stack = shop(keys, "");
        let present = Vec::from_iter(
            swarm
                .services
                .values()
                .map(|spec| Service(json!({ "Spec": spec }))),
        );
        let plan = swarm.plan(&stack);
        limit_service_names(&mut stack, &plan, &present, is_deployer);
        swarm.write(&stack);
        (plan.services[0].act, label(&stack))
    };
    let named = "environment: {SERVICE_NAME: store}";
    assert_eq!(deploy(named, true), (Act::Create, json!("store")));
    assert_eq!(deploy(named, false), (Act::Keep, json!("store")));
    assert_eq!(deploy("", false), (Act::Update, Value::Null));
    assert_eq!(
        deploy("deploy: {replicas: 2}", true),
        (Act::Update, Value::Null)
    );
    assert_eq!(deploy("image: new", true), (Act::Update, json!("")));
}

#[test]
fn t12_a_deployer_s_image_keeps_the_route_tags_that_it_has_and_gets_no_others() {
    let mut swarm = Swarm::new();
    let mut old = shop("", "");
    limit_service_names(&mut old, &swarm.plan(&shop("", "")), &[], true);
    swarm.write(&old);
    let own = (
        "n1:shop_web.1.abc:80",
        &["urlprefix-shop/".to_owned(), "v1".to_owned()][..],
    );
    let other = ("n1:shop_web.x:80", &["urlprefix-bank/".to_owned()][..]);
    for (image, catalog, warnings) in [
        ("image: b", vec![own, other], 1),
        ("image: c", Vec::new(), 0),
    ] {
        let mut stack = shop(image, "");
        let present = Vec::from_iter(
            swarm
                .services
                .values()
                .map(|spec| Service(json!({ "Spec": spec }))),
        );
        let mut plan = swarm.plan(&stack);
        limit_route_tags(&mut stack, &mut plan, &present, &catalog, true);
        swarm.write(&stack);
        let labels = &container_spec(&stack.services["shop_web"])["Labels"];
        assert_eq!(labels[ALLOWED_ROUTES], r#"["urlprefix-shop/"]"#);
        assert_eq!(plan.problems.len(), warnings);

        // An operator's change of variables replaces the tasks with the stored specification.
        let mut repeated = stack.clone();
        limit_route_tags(&mut repeated, &mut plan, &present, &[], false);
        assert_eq!(repeated.services, stack.services);
    }
}
