//! Services behind the project's own web server.

use swarmer_plan::spec::choices::{HealthTiming, ImageFacts};
use swarmer_plan::spec::stack::{Condition, PORT_CHECK};

use super::{Case, Translation};

const PASS: &str = "server { location / { proxy_pass http://web:8000; } }";

/// A project whose service `front` mounts `config`. `services` has the lines of the other services.
fn behind(config: &str, services: &str) -> Case {
    let front = "front: {image: a, volumes: ['./site.conf:/etc/site.conf:ro', 'files:/srv']}";
    let text = format!("services:\n  {front}\n  {services}\nvolumes: {{files: , other: }}");
    Case::new(&text).with(&[("site.conf", config)])
}

fn starts_first(done: &Translation, service: &str) -> bool {
    done.at(service, "/UpdateConfig/Order") == "start-first"
}

fn script(done: &Translation) -> String {
    let script = done.at("web", "/C/Healthcheck/Test/3");
    script.as_str().unwrap_or_default().to_owned()
}

#[test]
fn a_service_that_a_web_server_s_configuration_names_is_a_backend() {
    for (config, port) in [
        (PASS, Some(8000)),
        (
            "upstream worker { server web:81 max_fails=0; }\nproxy_pass http://worker;",
            Some(81),
        ),
        ("proxy_pass http://web$request_uri;", Some(80)),
        ("set $a \"http://app:82\"; proxy_pass $a;", Some(82)),
        ("fastcgi_pass web:9000;", Some(9000)),
        ("a.com {\n reverse_proxy /api/* web:83\n}", Some(83)),
        ("ProxyPass / http://web:84/", Some(84)),
        ("default_backend b\nserver one web:85 check", Some(85)),
        ("# proxy_pass http://web:8000;", None),
        ("proxy_pass http://website:8000;", None),
        ("server web:8000", None),
    ] {
        let services = "web: {image: a, container_name: app}\n  worker: {image: a, expose: [80]}";
        let done = behind(config, services).done();
        assert_eq!(starts_first(&done, "web"), port.is_some(), "{config}");
        let expected = port.map_or(String::new(), |port: u16| format!(" in 0A{port:04X})"));
        assert!(script(&done).contains(&expected), "{config}");
        assert!(done.at("worker", "/UpdateConfig").is_null(), "{config}");
        assert!(done.at("front", "/UpdateConfig").is_null(), "{config}");
    }
}

#[test]
fn without_its_configuration_a_web_server_s_dependencies_with_their_own_ports_are_backends() {
    for (front, web, other, expected) in [
        ("nginx", "expose: [80]", "", [true, false]),
        ("nginx", "ports: ['81:80']", "expose: [90]", [true, true]),
        ("nginx", "expose: [80]", "expose: [80]", [false, false]),
        ("nginx", "", "", [false, false]),
        ("shop:nginx", "expose: [80]", "", [false, false]),
    ] {
        let done = Case::new(&format!(
            "services:
  front: {{image: '{front}', depends_on: [web, other]}}
  web: {{image: a, {web}}}
  other: {{image: a, {other}}}"
        ))
        .done();
        let found = ["web", "other"].map(|name| starts_first(&done, name));
        assert_eq!(found, expected, "{front} {web} {other}");
    }
}

#[test]
fn a_backend_that_must_not_run_twice_stops_first_and_keeps_its_containers() {
    for (keys, expected) in [
        ("volumes: ['files:/app/static']", true),
        ("volumes: ['files:/var/www/html']", false),
        ("volumes: ['other:/app/static']", true),
        ("volumes: ['files:/app/static', 'other:/data']", false),
        ("deploy: {update_config: {order: stop-first}}", false),
    ] {
        let done = behind(PASS, &format!("web: {{image: a, {keys}}}")).done();
        assert_eq!(starts_first(&done, "web"), expected, "{keys}");
        assert_eq!(!script(&done).is_empty(), expected, "{keys}");
    }
    let done = behind("proxy_pass http://cron:80;", "cron: {image: a}").done();
    assert!(!starts_first(&done, "cron"));
}

#[test]
fn a_published_web_server_starts_first_and_awaits_its_backend_which_shares_its_files() {
    let mut case = Case::new(
        "services:
  nginx: {image: a, ports: ['81:80'], depends_on: [web], volumes: ['files:/srv:ro']}
  web: {image: a, expose: [80], volumes: ['files:/app/media']}
volumes: {files: }",
    );
    case.choices.ports.insert("nginx 81:80/tcp".into(), true);
    let done = case.done();
    assert!(starts_first(&done, "nginx") && starts_first(&done, "web"));
    let condition = done.stack.depends_on["shop_nginx"]["shop_web"];
    assert_eq!(condition, Condition::Healthy);
    let shared = done.at("web", "/C/Mounts/0/VolumeOptions/Labels/swarmer.shared");
    assert_eq!(shared, "true");
}

#[test]
fn a_web_server_in_the_routing_mesh_gets_requests_only_when_it_listens() {
    for (port, is_published, expected) in [
        ("81:80/tcp", true, true),
        ("81:80/tcp", false, false),
        ("81:80/udp", true, false),
    ] {
        let mut case = Case::new(&format!(
            "services:
  web: {{image: nginx, ports: ['{port}'], depends_on: [app]}}
  app: {{image: a, expose: [8000]}}"
        ));
        case.choices
            .ports
            .insert(format!("web {port}"), is_published);
        let script = script(&case.done());
        assert_eq!(!script.is_empty(), expected, "{port} {is_published}");
        assert_eq!(script.contains(" in 0A0050)"), expected, "{script}");
    }
}

#[test]
fn a_backend_gets_a_health_check_only_if_it_has_a_shell_and_no_check() {
    for (keys, has_shell, has_check, expected) in [
        ("", Some(true), false, (true, false)),
        ("command: sh -c app", Some(false), false, (true, false)),
        ("", Some(false), false, (false, true)),
        ("command: sh -c app", None, false, (false, true)),
        ("", Some(true), true, (false, false)),
        ("healthcheck: {test: x}", Some(true), false, (false, false)),
        (
            "healthcheck: {disable: true}",
            Some(true),
            false,
            (false, false),
        ),
    ] {
        let mut case = behind(PASS, &format!("web: {{image: a, {keys}}}"));
        let image = ImageFacts {
            has_shell,
            health_check: has_check.then(HealthTiming::default),
            ..ImageFacts::default()
        };
        case.images.insert("shop_web".to_owned(), image);
        let done = case.done();
        let warns = done.lines().contains("Add a `healthcheck`");
        assert_eq!((!script(&done).is_empty(), warns), expected, "{keys}");
        assert!(starts_first(&done, "web"));
    }
}

#[test]
fn the_added_health_check_neither_kills_a_container_nor_fails_a_deploy_early() {
    let done = behind(PASS, "web: {image: a}").done();
    assert_eq!(done.at("web", "/C/Healthcheck/Test/4"), PORT_CHECK);
    assert_eq!(done.at("web", "/C/Healthcheck/Retries"), i32::MAX);
    assert!(done.stack.start_limits.is_empty());
}
