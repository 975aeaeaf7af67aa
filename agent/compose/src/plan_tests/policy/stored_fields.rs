//! What a deployer's deploy stores for an operator's later ones.

use swarmer_plan::spec::choices::{Choices, Host};
use swarmer_plan::spec::environment::{EnvironmentTemplate, TemplateAuthor};

use super::*;
use crate::environment::render;

const SHOP: &str = "services:\n  agent: {image: 'a:1', volumes: ['/:/h']}\n  web: {image: 'w:1'}";

/// Both services get `key` from the variable NEXT, and have no such key until that variable is set.
fn with_template(key: &str, author: TemplateAuthor) -> Stack {
    let template = EnvironmentTemplate {
        values: [(key.to_owned(), Some("${NEXT}".to_owned()))].into(),
        ..EnvironmentTemplate::default()
    };
    let mut stack = read("shop", SHOP);
    for name in ["shop_agent", "shop_web"] {
        stack.environments.insert(name.to_owned(), template.clone());
    }
    stack.template_author = author;
    stack
}

fn cluster() -> Cluster {
    let mut swarm = Swarm::new();
    swarm.operator(&read("shop", SHOP));
    swarm.cluster()
}

#[test]
fn t12_a_protected_service_renders_only_an_operators_template() {
    let cluster = cluster();
    let policy = Policy::new("shop", &cluster);
    let operators = with_template("LEVEL", TemplateAuthor::Operator);
    let planted = with_template("LD_PRELOAD", TemplateAuthor::Unknown);
    let mut carried_over = planted.clone();
    policy.secure_templates(&mut carried_over, std::slice::from_ref(&operators));
    for (earlier, expected) in [
        (vec![planted.clone(), operators], json!(["LEVEL=x"])),
        (vec![carried_over], json!(["LEVEL=x"])),
        (vec![planted.clone()], json!([])),
    ] {
        let mut stack = planted.clone();
        policy.secure_templates(&mut stack, &earlier);
        render(&mut stack, &[("NEXT".into(), "x".into())].into()).unwrap();
        let environment =
            |name: &str| &stack.services[name]["TaskTemplate"]["ContainerSpec"]["Env"];
        assert_eq!(environment("shop_agent"), &expected);
        assert_eq!(environment("shop_web"), &json!(["LD_PRELOAD=x"]));
    }
}

#[test]
fn t12_a_deployers_template_does_not_render_another_stacks_name() {
    let cluster = cluster();
    let policy = Policy::new("shop", &cluster);
    for (author, name, is_accepted) in [
        (TemplateAuthor::Deployer, "ledger", false),
        (TemplateAuthor::Deployer, "unused", true),
        (TemplateAuthor::Operator, "ledger", true),
    ] {
        let mut stack = with_template("SERVICE_NAME", author);
        let before = stack.services.clone();
        render(&mut stack, &[("NEXT".into(), name.into())].into()).unwrap();
        let checked = policy.check_rendered(&before, &stack);
        assert_eq!(checked.is_ok(), is_accepted, "{author:?} {name}");
    }
}

#[test]
fn t12_a_deployer_leaves_no_choice_that_it_could_not_deploy() {
    let cluster = cluster();
    let policy = Policy::new("shop", &cluster);
    let stored = Choices {
        ports: [("agent 9000:9000/tcp".to_owned(), false)].into(),
        ..Choices::default()
    };
    let check = |service: &str, host: &str, port: &str| {
        let mut choices = stored.clone();
        let name = host.to_owned();
        choices
            .hosts
            .insert(service.into(), vec![Host { name, port: None }]);
        choices.ports.insert(format!("{service} {port}"), true);
        let checked = policy.check_choices(&read("shop", SHOP), &mut choices, &stored);
        checked.map(|()| choices == stored).ok()
    };
    assert_eq!(check("agent", "a.example.com", "9000:9000/tcp"), Some(true));
    assert_eq!(check("web", "a.example.com", "8080:80/tcp"), Some(false));
    assert_eq!(check("web", "bank.example.com", "8080:80/tcp"), None);
    assert_eq!(check("web", "a.example.com", "22:22/tcp"), None);
    assert_eq!(check("web", "a.example.com", "host network"), None);
    assert_eq!(check("later", "a.example.com", "8080:80/tcp"), None);
}
