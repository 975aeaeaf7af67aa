//! Container settings, jobs, builds, networks, ports and hosts.

use serde_json::json;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::choices::Host;
use swarmer_plan::spec::stack::Condition;
use swarmer_plan::stacks::stack_changes::{Act, service_changes};

use super::*;

/// The keys of `web`, a place in its specification, and the value there as JSON.
#[rustfmt::skip]
const TRANSLATIONS: &[(&str, &str, &str)] = &[
    ("", "/TaskTemplate/RestartPolicy/Condition", r#""any""#),
    ("restart: 'no'", "/TaskTemplate/RestartPolicy/Condition", r#""none""#),
    ("restart: 'on-failure:3'", "/TaskTemplate/RestartPolicy/MaxAttempts", "3"),
    ("mem_limit: 256m", "/TaskTemplate/Resources/Limits/MemoryBytes", "268435456"),
    ("cpus: 0.5", "/TaskTemplate/Resources/Limits/NanoCPUs", "500000000"),
    ("cpu_quota: 50000, cpu_period: 25000", "/TaskTemplate/Resources/Limits/NanoCPUs", "2000000000"),
    ("pids_limit: 100", "/TaskTemplate/Resources/Limits/Pids", "100"),
    ("pids_limit: -1", "/TaskTemplate/Resources/Limits/Pids", "null"),
    ("scale: 3", "/Mode/Replicated/Replicas", "3"),
    ("platform: linux/amd64", "/TaskTemplate/Placement/Constraints", r#"["node.platform.arch == x86_64"]"#),
    ("group_add: [audio, 44]", "/C/Groups", r#"["audio", "44"]"#),
    ("dns_opt: [use-vc]", "/C/DNSConfig/Options", r#"["use-vc"]"#),
    ("security_opt: ['no-new-privileges:true']", "/C/Privileges", r#"{"NoNewPrivileges": true}"#),
    ("security_opt: [seccomp=unconfined]", "/C/Privileges/Seccomp/Mode", r#""unconfined""#),
    ("shm_size: 1mb", "/C/Mounts/0/TmpfsOptions", r#"{"SizeBytes": 1048576, "Mode": 1023}"#),
    ("tmpfs: '/run:size=1k,mode=770'", "/C/Mounts/0/TmpfsOptions", r#"{"SizeBytes": 1024, "Mode": 504}"#),
    ("tmpfs: '/tmp:exec'", "/C/Mounts/0/VolumeOptions/DriverConfig/Options/o", r#""noexec,nosuid,nodev,exec""#),
    ("volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 0o700}}]", "/C/Mounts/0/TmpfsOptions/Mode", "448"),
    ("environment: {A: '{{.Name}}', TOKEN: ''}", "/C/Env", r#"["A={{\"{{\"}}.Name}}", "TOKEN="]"#),
    ("entrypoint: '', command: run it", "/C/Command", r#"["run", "it"]"#),
    ("entrypoint: [], command: run it", "/C/Args", "null"),
    ("container_name: my_web.1", "/TaskTemplate/Networks/0/Aliases", r#"["my_web.1", "web"]"#),
    ("", "/C/Healthcheck", r#"{"StartPeriod": 1800000000000, "StartInterval": 2000000000}"#),
    ("healthcheck: {test: x, start_period: 1h}", "/C/Healthcheck/StartPeriod", "3600000000000"),
    ("healthcheck: {test: x, interval: 1s}", "/C/Healthcheck/StartInterval", "1000000000"),
    ("healthcheck: {disable: true, retries: 3}", "/C/Healthcheck", r#"{"Test": ["NONE"]}"#),
    ("healthcheck: {test: 'curl http://web:80/'}", "/C/Hostname", r#""web""#),
    ("healthcheck: {test: 'curl http://webapp/'}", "/C/Hostname", "null"),
    ("privileged: false, ipc: private, devices: []", "/C/Image", r#""nginx""#),
];

#[test]
fn the_keys_of_compose_become_a_service_specification() {
    for (keys, pointer, expected) in TRANSLATIONS {
        let expected: Value = serde_json::from_str(expected).unwrap();
        assert_eq!(
            Case::web(keys).done().at("web", pointer),
            expected,
            "{keys}"
        );
    }
}

#[test]
fn what_a_swarm_cannot_do_is_refused_with_its_line_and_an_alternative() {
    for (keys, hint) in [
        ("privileged: true", "cap_add"),
        ("devices: [/dev/fuse]", "docker run"),
        ("ipc: host", "shm_size"),
        ("pid: host", "docker run"),
        ("network_mode: none", "internal: true"),
        ("network_mode: 'container:vpn'", "by its name"),
        (
            "networks: {default: {ipv4_address: 10.0.0.2}}",
            "service's name",
        ),
        ("security_opt: ['seccomp:./a.json']", "seccomp:unconfined"),
        ("post_start: [{command: x}]", "entrypoint"),
        (
            "deploy: {resources: {reservations: {devices: [{count: 1}]}}}",
            "generic_resources",
        ),
        ("entrypoint: []", "needs a `command`"),
        ("ports: ['80-82:80-81']", "same length"),
        ("build: {context: ., ssh: [default]}", "build.secrets"),
        ("volumes: [data:/data]", "top-level `volumes`"),
        ("prots: [80]", "unknown key"),
    ] {
        let error = Case::web(keys).translate().unwrap_err();
        assert!(error.starts_with("compose.yaml:2: services.web"), "{error}");
        assert!(error.contains(hint) && !error.contains('\n'), "{error}");
    }
}

#[test]
fn an_ignored_key_gets_one_line_for_all_services() {
    let text = "services:\n  a: {image: a, cpu_shares: 2}\n  b: {image: b, cpu_shares: 4}";
    let lines = Case::new(text).done().lines();
    assert!(lines.contains("a, b: cpu_shares is ignored: "), "{lines}");
}

#[test]
fn a_change_of_security_opt_updates_the_service() {
    let spec = |keys| Case::web(keys).done().at("web", "");
    let old = spec("");
    let new = spec("security_opt: [no-new-privileges]");
    assert_eq!(
        service_changes("web", Some(Spec::from_json(&old)), Spec::from_json(&new)).act,
        Act::Update
    );
}

#[test]
fn dependencies_order_the_deploy_and_make_jobs() {
    let done = Case::new(
        "services:
  web:
    image: a
    ports: [80]
    links: ['db:database']
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {image: a, depends_on: [cache], healthcheck: {test: x}, deploy: {update_config: {delay: 1s}}}
  db: {image: a, healthcheck: {test: x}}
  cache: {image: a, restart: always}
  seed: {image: a}",
    )
    .done();
    let condition = |service: &str, dependency: &str| done.stack.depends_on[service][dependency];
    assert_eq!(condition("shop_web", "shop_migrate"), Condition::Completed);
    assert_eq!(condition("shop_web", "shop_db"), Condition::Healthy);
    assert_eq!(condition("shop_migrate", "shop_cache"), Condition::Started);
    assert!(done.at("migrate", "/Mode/ReplicatedJob").is_object());
    assert_eq!(
        done.at("migrate", "/TaskTemplate/RestartPolicy/Condition"),
        "none"
    );
    assert_eq!(done.at("migrate", "/C/Healthcheck/Test/0"), "NONE");
    assert!(done.at("migrate", "/UpdateConfig").is_null());
    assert_eq!(
        done.at("db", "/TaskTemplate/Networks/0/Aliases"),
        json!(["database", "db"])
    );
    assert_eq!(Vec::from_iter(done.may_finish), ["shop_db", "shop_seed"]);
}

#[test]
fn services_with_the_same_build_share_an_image() {
    let mut done = Case::new(
        "services:
  Web: {build: ./app, image: mine}
  worker: {build: {context: app}}
  cron: {image: 'mine:latest'}
  test: {build: {context: app, target: test, secrets: [token]}}
  released: {build: ./absent, image: acme/app}
secrets: {token: {environment: TOKEN}}",
    )
    .with(&[("app/Dockerfile", "FROM x")])
    .done();
    let [shared, test] = done.builds.as_slice() else {
        panic!("{:?}", done.builds);
    };
    assert_eq!(
        (&*shared.name, &*shared.context),
        ("shop/web", "/home/ann/shop/app")
    );
    assert_eq!(
        Vec::from_iter(&shared.services),
        ["shop_Web", "shop_cron", "shop_worker"]
    );
    assert_eq!(test.secrets["token"], b"from the shell");
    assert!(done.stack.secrets.is_empty());
    assert_eq!(done.at("released", "/C/Image"), "acme/app");
    set_image(&mut done.stack, "shop_cron", "built");
    assert_eq!(done.at("cron", "/C/Image"), "built");
}

#[test]
fn a_bridge_network_becomes_an_overlay_and_other_drivers_are_refused() {
    let case = |network: &str| {
        Case::new(&format!(
            "services: {{web: {{image: a}}}}\nnetworks: {{default: {network}}}"
        ))
    };
    let done = case(
        "{driver: bridge, enable_ipv6: true, driver_opts: {com.docker.network.bridge.name: b}}",
    )
    .done();
    let network = &done.stack.networks["shop_default"];
    assert_eq!(
        (&network["Driver"], &network["Options"]),
        (&json!("overlay"), &json!({}))
    );
    assert!(
        case("{driver: macvlan}")
            .translate()
            .unwrap_err()
            .contains("external: true")
    );
}

#[test]
fn a_network_name_loses_its_dots() {
    let done = Case::new("services: {web: {image: a, networks: [a.b]}}\nnetworks: {a.b: }").done();
    assert_eq!(Vec::from_iter(done.stack.networks.keys()), ["shop_a-b"]);
    assert_eq!(
        done.at("web", "/TaskTemplate/Networks/0/Target"),
        "shop_a-b"
    );
}

#[test]
fn a_port_is_published_only_with_consent_and_never_from_one_address() {
    for (entry, key, published) in [
        ("'8080:80'", "8080:80/tcp", &[8080][..]),
        ("'0.0.0.0:8080:80'", "8080:80/tcp", &[8080]),
        ("'[::]:8080:80/UDP'", "8080:80/udp", &[8080]),
        ("'8080-8081:80-81'", "8080-8081:80-81/tcp", &[8080, 8081]),
        ("'8080-8090:80'", "8080:80/tcp", &[8080]),
        ("80", "80/tcp", &[0]),
        (
            "{target: 80, published: '8080', name: a}",
            "8080:80/tcp",
            &[8080],
        ),
        ("'127.0.0.1:8080:80'", "8080:80/tcp", &[]),
        ("'8080:80', '127.0.0.1:8080:80'", "8080:80/tcp", &[]),
        ("'127.0.0.1::80'", "80/tcp", &[]),
        ("'[::1]:8080:80'", "8080:80/tcp", &[]),
        ("'192.168.1.2:8080:80'", "8080:80/tcp", &[]),
        (
            "{target: 80, published: 8080, host_ip: 127.0.0.1}",
            "8080:80/tcp",
            &[],
        ),
    ] {
        let mut case = Case::web(&format!("ports: [{entry}]"));
        let open = case.done();
        assert!(open.at("web", "/EndpointSpec/Ports/0").is_null(), "{entry}");
        assert_eq!(
            open.ports.len(),
            usize::from(!published.is_empty()),
            "{entry}"
        );
        case.choices.ports.insert(format!("web {key}"), true);
        let ports = case.done().at("web", "/EndpointSpec/Ports");
        let ports = swarmer_plan::spec::json::items(&ports)
            .map(|port| port["PublishedPort"].as_u64().unwrap());
        assert_eq!(Vec::from_iter(ports), published, "{entry}");
    }
}

#[test]
fn without_ipvs_names_use_dnsrr_and_ports_use_host_mode() {
    for (has_ipvs, endpoint, mode) in [
        (true, Value::Null, "ingress"),
        (false, json!("dnsrr"), "host"),
    ] {
        let mut case = Case::web("ports: ['8080:80']");
        case.has_ipvs = has_ipvs;
        case.choices.ports.insert("web 8080:80/tcp".into(), true);
        let done = case.done();
        assert_eq!(done.at("web", "/EndpointSpec/Mode"), endpoint);
        assert_eq!(done.at("web", "/EndpointSpec/Ports/0/PublishMode"), mode);
        assert_eq!(done.lines().contains("IPVS"), !has_ipvs);
    }
}

fn routed(mut case: Case, hosts: &[(&str, Option<u16>)]) -> Case {
    let hosts = hosts.iter().map(|(name, port)| Host {
        name: (*name).to_owned(),
        port: *port,
    });
    case.choices.hosts.insert("web".into(), hosts.collect());
    case
}

#[test]
fn a_host_replaces_the_published_port() {
    let one = &[("a.com", None)][..];
    let two = &[("a.com", Some(81)), ("b.com/x", Some(82))][..];
    for (keys, hosts, names, port, questions) in [
        ("ports: ['8080:81']", one, "a.com", json!("81"), 0),
        ("ports: ['127.0.0.1:8080:81']", one, "a.com", json!("81"), 0),
        (
            "ports: ['80:80', '443:443', '53:53/udp', '22:22']",
            one,
            "a.com",
            json!("80"),
            1,
        ),
        ("expose: [3000]", one, "a.com", json!("3000"), 0),
        ("", one, "a.com", Value::Null, 0),
        (
            "ports: [81, 82, 83]",
            two,
            "a.com b.com:82/x",
            json!("81"),
            1,
        ),
    ] {
        let done = routed(Case::web(keys), hosts).done();
        assert_eq!(done.at("web", "/Labels/swarmer.host"), names, "{keys}");
        assert_eq!(done.at("web", "/Labels/swarmer.port"), port, "{keys}");
        assert_eq!(done.ports.len(), questions, "{keys}");
    }
    let error = routed(Case::web("ports: [81, 82]"), one)
        .translate()
        .unwrap_err();
    assert!(error.contains("--host web:PORT=NAME"), "{error}");
}

#[test]
fn a_service_behind_the_proxy_starts_first_unless_two_containers_would_conflict() {
    for (web, other, starts_first) in [
        ("", "", true),
        ("volumes: ['files:/d:ro']", "volumes: ['files:/d']", true),
        ("volumes: ['files:/d']", "volumes: ['files:/d']", true),
        ("volumes: ['files:/d']", "volumes: ['files:/d:ro']", false),
        (
            "volumes: ['files:/d']",
            "volumes: ['files:/d'], deploy: {mode: replicated-job}",
            false,
        ),
        ("volumes: ['files:/data']", "volumes: ['files:/d']", false),
        ("volumes: ['/srv/d:/d']", "", false),
        (
            "ports: [{target: 22, published: 22, mode: host}]",
            "",
            false,
        ),
        ("deploy: {update_config: {order: stop-first}}", "", false),
    ] {
        let text = format!(
            "services:\n  web: {{image: a, {web}}}\n  other: {{image: a, {other}}}\nvolumes: {{files: }}"
        );
        let mut case = routed(Case::new(&text), &[("a.com", Some(80))]);
        case.choices.ports.insert("web 22:22/tcp".into(), true);
        let done = case.done();
        assert_eq!(
            done.at("web", "/UpdateConfig/Order") == "start-first",
            starts_first,
            "{web}"
        );
        assert!(done.at("other", "/UpdateConfig").is_null());
    }
}

#[test]
fn the_host_network_needs_consent() {
    let mut case = Case::web("network_mode: host");
    let network =
        |translation: &Translation| translation.at("web", "/TaskTemplate/Networks/0/Target");
    let unconfirmed = case.done();
    assert_eq!(network(&unconfirmed), "shop_default");
    assert!(
        unconfirmed
            .lines()
            .contains("until you use `--publish web`")
    );
    case.choices
        .ports
        .insert(unconfirmed.ports[0].key.clone(), true);
    assert_eq!(network(&case.done()), "host");
}

#[test]
fn a_rollback_does_not_restore_the_host_network_after_it_was_declined() {
    let mut case = Case::web("network_mode: host");
    let key = case.done().ports[0].key.clone();
    case.choices.ports.insert(key.clone(), true);
    let mut earlier = case.done();
    let mut alone = case.done();
    case.choices.ports.insert(key, false);
    let newest = case.done();
    withhold_declined_ports(&case.choices, &mut earlier.stack, Some(&newest.stack));
    let networks = |translation: &Translation| translation.at("web", "/TaskTemplate/Networks");
    assert_eq!(networks(&earlier), networks(&newest));
    assert_eq!(earlier.stack.networks, newest.stack.networks);
    withhold_declined_ports(&case.choices, &mut alone.stack, None);
    assert_eq!(networks(&alone), json!([]));
}

#[test]
fn a_rollback_does_not_publish_a_port_that_was_declined_since() {
    let mut case = Case::web("ports: ['8080-8081:80-81', '8443:443', '8080:80/udp']");
    let keys = case.done().ports.into_iter().map(|port| (port.key, true));
    case.choices.ports.extend(keys);
    let mut earlier = case.done();
    case.choices
        .ports
        .insert("web 8080-8081:80-81/tcp".into(), false);
    withhold_declined_ports(&case.choices, &mut earlier.stack, None);
    let ports = earlier.at("web", "/EndpointSpec/Ports");
    let ports = ports.as_array().unwrap().iter();
    let ports = ports.map(|port| format!("{} {}", port["PublishedPort"], port["Protocol"]));
    assert_eq!(Vec::from_iter(ports), [r#"8443 "tcp""#, r#"8080 "udp""#]);
    assert!(earlier.stack.notes[0].contains("stays unpublished"));
}

#[test]
fn replicas_and_ports_that_can_be_published_are_limited() {
    for (keys, limit) in [
        ("scale: 10001", "10000 replicas"),
        ("ports: ['1001-5097:1001-5097']", "4,096 ports"),
    ] {
        let error = Case::web(keys).translate().unwrap_err();
        assert!(error.contains(limit), "{error}");
    }
    let local = Case::web("ports: ['127.0.0.1:1001-5097:1001-5097']").done();
    assert!(local.ports.is_empty());
}
