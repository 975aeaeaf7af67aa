//! What a deployer's services share with protected services and with other stacks.

use swarmer_plan::spec::json::container_spec;

use super::*;

const AGENT: &str =
    "  agent: {image: a, volumes: ['/:/h'], networks: [inner], secrets: [pw], configs: [conf]}\n";
const SECTIONS: &str = "networks: {inner: , loud: {external: true, name: SHOP_inner}}
secrets: {pw: {file: f}, shop_pw_2: {external: true}}\nconfigs: {conf: {file: f}}";

fn with_web(others: &str, keys: &str) -> Stack {
    let text = format!("services:\n{others}  web: {{image: w, {keys}}}\n{SECTIONS}");
    read("shop", &text)
}

/// An operator has deployed `stack`, and has then changed the content of the secret `shop_pw`.
fn rotated(stack: &Stack) -> Swarm {
    let mut swarm = Swarm::new();
    swarm.operator(stack);
    swarm.add(Kind::Secret, "shop_pw_2", Some("shop"), false);
    let version = Resource::new(Kind::Secret, "shop_pw_2");
    swarm.versions.insert(version, "shop_pw".to_owned());
    let references = swarm
        .services
        .values_mut()
        .filter_map(|spec| spec.pointer_mut("/TaskTemplate/ContainerSpec/Secrets/0"));
    for reference in references.filter(|reference| reference["SecretName"] == "shop_pw") {
        reference["SecretName"] = json!("shop_pw_2");
        reference["SecretID"] = json!("id2");
    }
    swarm
}

#[test]
fn t12_no_version_of_a_protected_secret_is_shared() {
    let mut swarm = rotated(&with_web(AGENT, ""));
    for (keys, why) in [
        ("secrets: [pw]", "shares the secret shop_pw with"),
        ("secrets: [shop_pw_2]", "shares the secret shop_pw_2 with"),
        ("networks: [loud]", "shares the network SHOP_inner with"),
    ] {
        swarm.refuses(with_web("", keys), why);
    }
    // What an operator has shared stays shared, with or without a record.
    let mut swarm = rotated(&with_web(AGENT, "secrets: [pw]"));
    swarm.owners = Owners::default();
    for keys in ["secrets: [pw]", "", "secrets: [pw]"] {
        assert_eq!(swarm.deployer(with_web("", keys)), Ok(()));
    }
}

#[test]
fn t12_a_protected_service_that_is_left_out_gets_no_new_content() {
    let cluster = rotated(&with_web(AGENT, "")).cluster();
    let check = |made: &str| {
        let mut stack = with_web("", "");
        stack.secrets = with_web(AGENT, "").secrets;
        stack.configs = with_web(AGENT, "").configs;
        let plan = StackPlan {
            made: vec![made.to_owned()],
            ..StackPlan::default()
        };
        Policy::new("shop", &cluster).check_plan(&mut stack, &plan)
    };
    for (made, why) in [
        ("secret shop_pw_3", "may change the secret shop_pw"),
        ("config shop_conf_2", "may change the config shop_conf"),
    ] {
        assert!(check(made).unwrap_err()[0].ends_with(why));
    }
    assert_eq!(check("secret shop_pw_of_web"), Ok(()));
    assert_eq!(check("config shop_pw_3"), Ok(()));
}

#[test]
fn a_stored_deploy_names_a_protected_secret_as_its_file_does() {
    let cluster = rotated(&with_web(AGENT, "")).cluster();
    let stored = |agent: &str| {
        let mut stack = with_web(agent, "");
        let checked = Policy::new("shop", &cluster).check_plan(&mut stack, &StackPlan::default());
        assert_eq!(checked, Ok(()));
        let secret = &container_spec(&stack.services["shop_agent"])["Secrets"][0];
        (secret["SecretName"].clone(), secret["SecretID"].clone())
    };
    assert_eq!(stored(AGENT), (json!("shop_pw"), Value::Null));
    let external = AGENT.replace("[pw]", "[{source: shop_pw_2, target: pw}]");
    assert_eq!(stored(&external), (json!("shop_pw_2"), json!("id2")));
}

#[test]
fn t13_a_new_alias_needs_an_operator_if_another_stack_uses_the_network() {
    let alias = |name: &str| shop(&format!("networks: {{default: {{aliases: [{name}]}}}}"), "");
    let mut swarm = Swarm::new();
    assert_eq!(swarm.deployer(alias("store")), Ok(()));
    swarm.operator(&read(
        "blog",
        "services: {app: {image: a, networks: [default, shop_default]}, db: {image: a}}
networks: {shop_default: {external: true}}",
    ));
    assert_eq!(swarm.deployer(alias("store")), Ok(()));
    for name in ["db", "blog_db", "api.example.com"] {
        swarm.refuses(
            alias(name),
            "a service outside stack shop uses that network",
        );
    }
}
