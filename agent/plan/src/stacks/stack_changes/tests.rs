use serde_json::{Value, json};

use super::*;
use crate::spec::Spec;
use crate::spec::labels::{IMAGE_LABEL, STACK_LABEL};

/// Three instances of nginx, as the Swarm has them.
fn web() -> Spec {
    Spec(json!({
        "Name": "shop_web",
        "Labels": { STACK_LABEL: "shop", IMAGE_LABEL: "nginx:1.27" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "nginx:1.27@sha256:aa",
                "Env": ["LEVEL=info", "TZ=UTC"],
                "Isolation": "default",
            },
            "RestartPolicy": { "Condition": "any", "Delay": 5_000_000_000_u64, "MaxAttempts": 0 },
            "Networks": [{ "Target": "shop_default", "Aliases": ["web"] }],
            "ForceUpdate": 2,
        },
        "Mode": { "Replicated": { "Replicas": 3 } },
        "EndpointSpec": { "Mode": "vip" },
    }))
}

/// What a change of `wanted` does to `web`, in a few words.
fn changed(change: impl Fn(&mut Value)) -> (Vec<String>, String) {
    let mut wanted = web();
    change(&mut wanted);
    let found = service_changes("shop_web", Some(&web()), &wanted);
    let none = "-".to_owned();
    let lines = found.changes.iter().map(|change| {
        let from = change.from.as_ref().unwrap_or(&none);
        let to = change.to.as_ref().unwrap_or(&none);
        format!("{} {from} > {to}", change.key.join("."))
    });
    (lines.collect(), found.how)
}

#[test]
fn what_docker_fills_in_is_no_change() {
    let mut wanted = web();
    wanted["EndpointSpec"] = json!({ "Mode": null, "Ports": [] });
    wanted["TaskTemplate"]["RestartPolicy"] = Value::Null;
    wanted["TaskTemplate"]["ContainerSpec"]["Isolation"] = Value::Null;
    let found = service_changes("shop_web", Some(&web()), &wanted);
    assert_eq!((found.act, found.changes.as_slice()), (Act::Keep, &[][..]));
}

#[test]
fn changes_have_the_keys_of_compose_files() {
    let (changes, how) = changed(|spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["LEVEL=debug"]);
        spec["TaskTemplate"]["Resources"] = json!({ "Limits": { "MemoryBytes": 536_870_912 } });
        spec["EndpointSpec"]["Ports"] = json!([{ "PublishedPort": 8080, "TargetPort": 80 }]);
    });
    let expected = [
        "deploy.resources.limits.memory - > 512M",
        "environment.LEVEL info > debug",
        "environment.TZ UTC > -",
        "ports - > 8080:80",
    ];
    assert_eq!(changes, expected);
    assert_eq!(
        how,
        "3 replicas are replaced, one at a time; the old one stops first."
    );
}

#[test]
fn a_new_constraint_alone_replaces_no_replica_that_meets_it() {
    let constrain = |spec: &mut Value| {
        spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role == worker"] });
        spec["Labels"]["team"] = json!("shop");
    };
    let (_, how) = changed(constrain);
    assert!(how.starts_with("Each replica keeps running"), "{how}");
    let (_, how) = changed(|spec| {
        constrain(spec);
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!([]);
    });
    assert!(how.starts_with("3 replicas are replaced"), "{how}");
}

#[test]
fn more_instances_replace_none() {
    let (changes, how) = changed(|spec| spec["Mode"]["Replicated"]["Replicas"] = json!(5));
    assert_eq!(changes, ["deploy.replicas 3 > 5"]);
    assert_eq!(how, "The service scales up from 3 to 5 replicas.");
}

#[test]
fn a_tag_that_means_another_image_now_is_a_change() {
    let image = |name: &'static str| {
        changed(move |spec| spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!(name)).0
    };
    let newer = ["image nginx:1.27 > nginx:1.27 (new digest)"];
    assert_eq!(image("nginx:1.27@sha256:bb"), newer);
    assert_eq!(
        image("nginx:1.28@sha256:bb"),
        ["image nginx:1.27 > nginx:1.28"]
    );
    // Its registry does not answer.
    assert!(image("nginx:1.27").is_empty());
}

#[test]
fn a_new_service_says_how_many_start() {
    let found = service_changes("shop_web", None, &web());
    assert_eq!(
        (found.act, found.how.as_str()),
        (Act::Create, "3 replicas start.")
    );
}

#[test]
fn another_spelling_of_a_dns_address_is_no_change() {
    let with = |servers: [&str; 2]| {
        let mut spec = web();
        spec["TaskTemplate"]["ContainerSpec"]["DNSConfig"] = json!({ "Nameservers": servers });
        spec
    };
    let present = with(["2001:db8::1", "9.9.9.9"]);
    let act = |servers| service_changes("shop_web", Some(&present), &with(servers)).act;
    assert_eq!(act(["2001:DB8:0::1", "9.9.9.9"]), Act::Keep);
    assert_eq!(act(["9.9.9.9", "2001:db8::1"]), Act::Update);
}

#[test]
fn a_start_interval_that_an_old_engine_has_dropped_is_no_change() {
    const SECOND: u64 = 1_000_000_000;
    let with = |period: u64, interval: Option<u64>| {
        let mut spec = web();
        spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"] =
            json!({ "StartPeriod": period * SECOND, "StartInterval": interval });
        spec
    };
    for (period, present, expected) in [
        (1800, None, Act::Keep),
        (1800, Some(SECOND), Act::Update),
        (60, None, Act::Update),
    ] {
        let present = with(period, present);
        let wanted = with(period, Some(2 * SECOND));
        let act = service_changes("shop_web", Some(&present), &wanted).act;
        assert_eq!(act, expected, "{present}");
    }
}

/// `web` with this value at a path such as `Mode.Replicated`. `~` stands for the container's settings.
fn web_with(path: &str, value: &Value) -> Spec {
    let mut spec = web();
    let path = path.replace('~', "TaskTemplate.ContainerSpec");
    *path.split('.').fold(&mut spec.0, |at, name| &mut at[name]) = value.clone();
    spec
}

#[test]
#[rustfmt::skip]
fn values_that_look_alike_are_a_change() {
    let mount = |kind: &str| json!([{ "Type": kind, "Target": "/tmp" }]);
    let network = |aliases: &[&str]| json!([{ "Target": "net", "Aliases": aliases }]);
    for (path, present, wanted, expected) in [
        // hashicorp/terraform-provider-docker#221
        ("Mode.Replicated.Replicas", json!(1), json!(0), "deploy.replicas: 1 -> 0"),
        ("Mode.Replicated.Replicas", json!(0), json!(null), "deploy.replicas: 0 -> 1"),
        // portainer/portainer#466
        ("~.Args", json!(["-c", "a", "b"]), json!(["-c", "a b"]), r#"command: ["-c","a","b"] -> ["-c","a b"]"#),
        ("~.Command", json!(null), json!([""]), r#"entrypoint: """#),
        // portainer/portainer#2118
        ("TaskTemplate.Networks", network(&[]), network(&["web"]), "networks: net -> net (changed)"),
        ("TaskTemplate.Networks", network(&["db"]), network(&["web"]), "networks: net db -> net"),
        ("~.StopGracePeriod", json!(null), json!(0), "stop_grace_period: 10s -> 0s"),
        ("TaskTemplate.RestartPolicy.Delay", json!(null), json!(0), "deploy.restart_policy.delay: 5s -> 0s"),
        ("UpdateConfig", json!(null), json!({ "Parallelism": 0 }), "deploy.update_config.parallelism: 1 -> 0"),
        ("~.Labels", json!({}), json!({ "backup": "" }), r#"labels.backup: """#),
        ("~.Env", json!(["A="]), json!([r#"A="""#]), r#"environment.A: "" -> "" (changed)"#),
        ("~.Mounts", mount("volume"), mount("tmpfs"), "volumes: /tmp -> /tmp (changed)"),
    ] {
        let found = service_changes("shop_web", Some(&web_with(path, &present)), &web_with(path, &wanted));
        let lines: Vec<String> = found.changes.iter().map(Change::to_string).collect();
        assert_eq!((found.act, lines.join("; ").as_str()), (Act::Update, expected));
    }
}

#[test]
#[rustfmt::skip]
fn another_spelling_of_the_same_value_is_no_change() {
    let logs = json!({ "Source": "/log", "Target": "/log" });
    let tmp = json!({ "Target": "/tmp" });
    for (path, present, wanted) in [
        // moby/moby#29676 and #30844
        ("~.Env", json!(["B=2", "A=1"]), json!(["A=1", "B=2"])),
        // docker/for-linux#893
        ("~.Mounts", json!([logs, tmp]), json!([tmp, logs])),
        // portainer/portainer#4907 and kreuzwerker/terraform-provider-docker#50
        ("~.Image", json!("nginx:latest@sha256:aa"), json!("nginx:latest")),
        // portainer/portainer#1378
        ("TaskTemplate.RestartPolicy", json!({ "Condition": "any", "Delay": 5_000_000_000_u64 }), json!(null)),
        // kreuzwerker/terraform-provider-docker#118
        ("~.User", json!(""), json!(null)),
        // kreuzwerker/terraform-provider-docker#28
        ("~.DNSConfig", json!({ "Nameservers": [], "Search": [], "Options": [] }), json!(null)),
        // hashicorp/terraform-provider-docker#291
        ("EndpointSpec.Ports", json!([{ "TargetPort": 80, "Protocol": "tcp", "PublishMode": "ingress" }]), json!([{ "TargetPort": 80 }])),
        // moby/moby#31115
        ("~.Privileges", json!({ "CredentialSpec": null, "SELinuxContext": null, "NoNewPrivileges": false }), json!(null)),
        // ansible/ansible#66146
        ("~.Healthcheck", json!({ "Test": ["CMD", "true"] }), json!({ "Test": ["CMD", "true"], "StartPeriod": null })),
        // ansible/ansible#51370
        ("EndpointSpec", json!({ "Mode": "vip" }), json!(null)),
        ("TaskTemplate.Placement.Constraints", json!(["a == 1", "b == 2"]), json!(["b == 2", "a == 1"])),
        ("UpdateConfig.MaxFailureRatio", json!(1), json!(1.0)),
        ("UpdateConfig.MaxFailureRatio", json!(0.333_333_34), json!(0.333_333_333_3)),
        ("~.Init", json!(false), json!(null)),
    ] {
        let found = service_changes("shop_web", Some(&web_with(path, &present)), &web_with(path, &wanted));
        assert_eq!((found.act, found.changes), (Act::Keep, Vec::new()), "{path}");
    }
}
