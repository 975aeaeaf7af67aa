use serde_json::json;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::stack::Stack;

use super::ComposeFile;
use super::keys::bytes;

fn read_with(text: &str, variables: &[(&str, &str)]) -> Result<Stack, String> {
    let variable = |name: &str| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    let file = |name: &str| (name == "./app.conf").then(|| b"port = 80".to_vec());
    let compose = ComposeFile {
        name: "shop.yml",
        text,
        stack: "shop",
        directory: Some("/srv/shop"),
        variable: &variable,
        file: &file,
    };
    compose.read().map_err(|errors| errors.to_string())
}

pub(super) fn read(text: &str) -> Result<Stack, String> {
    read_with(text, &[])
}

/// The service `web`, of which the file says no more than `lines`.
fn web(lines: &str) -> Spec {
    let text = format!("services:\n  web:\n    image: nginx\n{lines}");
    read(&text).unwrap().services["shop_web"].clone()
}

#[test]
fn names_begin_with_the_stacks() {
    let text = "
services:
  web:
    image: nginx
    networks: [front, outside]
    configs: [{source: settings, target: /etc/app.conf, mode: 0440}]
networks:
  front:
  unused:
  outside: {external: true}
configs:
  settings: {file: ./app.conf}
";
    let stack = read(text).unwrap();
    assert_eq!(stack.networks.keys().collect::<Vec<_>>(), ["shop_front"]);
    assert!(stack.external_networks.contains("outside"));
    assert_eq!(stack.configs["shop_settings"].content, b"port = 80");
    let task = &stack.services["shop_web"]["TaskTemplate"];
    let config = &task["ContainerSpec"]["Configs"][0];
    assert_eq!(config["ConfigName"], "shop_settings");
    assert_eq!(config["File"]["Mode"], 0o440);
    let networks = json!([
        { "Target": "outside", "Aliases": ["web"], "DriverOpts": null },
        { "Target": "shop_front", "Aliases": ["web"], "DriverOpts": null },
    ]);
    assert_eq!(task["Networks"], networks);
}

#[test]
fn what_a_swarm_lacks_is_refused_with_its_line() {
    for (lines, expected) in [
        ("    privileged: true", "shop.yml:4:"),
        ("    privileged: true", "use `cap_add`"),
        ("    imagee: nginx", "imagee"),
        (
            "    x-note: fine\n    deploy:\n      replica: 3",
            "shop.yml:6:",
        ),
        ("    networks: [front]", "the top-level `networks` section"),
        (
            "    volumes: [\"data:/data\"]",
            "the top-level `volumes` section",
        ),
        ("    ports: [\"80:x\"]", "PUBLISHED:PORT"),
        ("    stop_grace_period: soon", "a duration"),
        ("    command: \"sh -c 'true\"", "quotes"),
        ("    env_file: missing.env", "missing.env"),
        (
            "    deploy: {mode: global, replicas: 2}",
            "one task on each node",
        ),
    ] {
        let error = read(&format!("services:\n  web:\n    image: nginx\n{lines}")).unwrap_err();
        assert!(error.contains(expected), "{lines}: {error}");
    }
    assert!(
        read("services: {}")
            .unwrap_err()
            .contains("at least one service")
    );
}

#[test]
fn what_docker_ignores_and_nobody_misses_is_said_once() {
    let text = "
services:
  web: {image: nginx, depends_on: [db], build: .}
  db:
    image: postgres
    depends_on: [disk]
";
    let notes = read(text).unwrap().notes;
    assert_eq!(notes.len(), 2, "{notes:?}");
    assert!(
        notes[0].starts_with("build (line 3) is ignored: "),
        "{notes:?}"
    );
    assert!(
        notes[1].starts_with("depends_on (lines 3, 6) is ignored: "),
        "{notes:?}"
    );
    let error = read("services:\n  web:\n    build: .").unwrap_err();
    assert!(error.contains("push it to the registry"), "{error}");
}

#[test]
fn lines_of_an_env_file_are_dockers() {
    let env = |content: &'static [u8]| {
        let compose = ComposeFile {
            name: "shop.yml",
            text: "services: {web: {image: nginx, env_file: ./a.env}}",
            stack: "shop",
            directory: None,
            variable: &|name| (name == "HERE").then(|| "1".to_owned()),
            file: &|_| Some(content.to_vec()),
        };
        let stack = compose.read().map_err(|errors| errors.to_string())?;
        let spec = &stack.services["shop_web"];
        Ok::<_, String>(spec["TaskTemplate"]["ContainerSpec"]["Env"].to_string())
    };
    let crlf = b"\xef\xbb\xbfA=1\r\nB=\"x y\"\r\n# no\nNOT_HERE\nHERE\n";
    assert_eq!(env(crlf).unwrap(), r#"["A=1","B=\"x y\"","HERE=1"]"#);
    assert_eq!(env(b"\xff\xfeA\0=\0b\0").unwrap(), r#"["A=b"]"#);
    for (line, why) in [
        (
            &b"A=1\nexport B=2"[..],
            "./a.env:2: a variable name that is empty or contains a space",
        ),
        (
            b"A = 1",
            "./a.env:1: a variable name that is empty or contains a space",
        ),
        (b"CITY=K\xf8benhavn", "not valid UTF-8"),
    ] {
        let error = env(line).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn variables_are_filled_in() {
    let variables = [("TAG", "1.27"), ("EMPTY", "")];
    for (image, expected) in [
        ("nginx:$TAG", Ok("nginx:1.27")),
        ("nginx:${TAG}-alpine", Ok("nginx:1.27-alpine")),
        ("nginx:${OTHER:-1}", Ok("nginx:1")),
        ("nginx:${EMPTY:-1}", Ok("nginx:1")),
        ("nginx${EMPTY-x}", Ok("nginx")),
        ("nginx:$$TAG", Ok("nginx:$TAG")),
        ("nginx:${OTHER}", Err("OTHER")),
        ("nginx:${EMPTY:?say which}", Err("say which")),
        ("nginx:${TAG", Err("shop.yml:3:")),
    ] {
        let text = format!("services:\n  web:\n    image: \"{image}\"");
        let found = read_with(&text, &variables);
        match expected {
            Ok(expected) => {
                let spec = &found.unwrap().services["shop_web"];
                assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Image"], expected);
            }
            Err(expected) => {
                let error = found.unwrap_err();
                assert!(error.contains(expected), "{image}: {error}");
            }
        }
    }
}

#[test]
fn merged_maps_give_way_to_a_services_own_keys() {
    let text = "
x-common: &common
  image: nginx
  stop_grace_period: 1m30s
services:
  web:
    <<: *common
    image: caddy
";
    let stack = read(text).unwrap();
    let container = &stack.services["shop_web"]["TaskTemplate"]["ContainerSpec"];
    assert_eq!(container["Image"], "caddy");
    assert_eq!(container["StopGracePeriod"], 90_000_000_000_u64);
}

#[test]
fn ports_can_be_ranges() {
    let ports = |list: &str| {
        let spec = web(&format!("    ports: {list}"));
        let ports = spec["EndpointSpec"]["Ports"].as_array().unwrap().clone();
        let pairs = ports.iter().map(|port| {
            let protocol = port["Protocol"].as_str().unwrap_or("?");
            format!(
                "{}:{}/{protocol}",
                port["PublishedPort"], port["TargetPort"]
            )
        });
        pairs.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        ports("[\"8080:80\", \"53:53/udp\"]"),
        "53:53/udp 8080:80/tcp"
    );
    assert_eq!(ports("[\"8000-8001:80-81\"]"), "8000:80/tcp 8001:81/tcp");
    assert_eq!(ports("[80]"), "0:80/tcp");
}

#[test]
fn relative_paths_are_below_the_files_folder() {
    let spec = web("    volumes: [\"./html:/html:ro\", \"/var/log:/log\"]");
    let mounts = &spec["TaskTemplate"]["ContainerSpec"]["Mounts"];
    assert_eq!(mounts[0]["Source"], "/srv/shop/html");
    assert_eq!(mounts[0]["ReadOnly"], true);
    assert_eq!(mounts[1]["Source"], "/var/log");
}

#[test]
fn sizes_are_read_as_docker_reads_them() {
    for (text, expected) in [
        ("64", Some(64)),
        ("64k", Some(65_536)),
        ("1.5g", Some(1_610_612_736)),
        ("512MB", Some(536_870_912)),
        ("much", None),
        ("", None),
    ] {
        assert_eq!(bytes(text), expected, "{text}");
    }
}

#[test]
fn replicas_ports_and_variables_are_limited() {
    let large = "x".repeat(500_000);
    let read = |keys: &str| {
        let text = format!("services:\n  a: {{image: a, ports: [80]}}\n  b: {{image: b, {keys}}}");
        read_with(&text, &[("A", &large)])
    };
    let variables = |count| {
        let names: String = (0..count).map(|number| format!("V{number},")).collect();
        format!("environment: [{names}]")
    };
    let repeated = |count| format!("user: {}", "$A".repeat(count));
    for (most, too_many, limit) in [
        (
            "deploy: {replicas: 10000}",
            "deploy: {replicas: 10001}",
            "10000 replicas",
        ),
        ("ports: [1001-5095]", "ports: [1001-5096]", "4,096 ports"),
        (&variables(10_000), &variables(10_001), "10,000 variables"),
        (&repeated(67), &repeated(68), "32 MiB"),
    ] {
        assert_eq!(read(most).err(), None);
        let error = read(too_many).err().unwrap();
        assert!(error.contains(limit), "{error}");
    }
}

#[test]
fn a_changed_key_has_its_line() {
    let text = "services:\n  web:\r\n    image: nginx\r    'deploy':\n      replicas: 3\n";
    let compose = ComposeFile {
        name: "shop.yml",
        text,
        stack: "shop",
        directory: None,
        variable: &|_| None,
        file: &|_| None,
    };
    let line = compose.lines();
    assert_eq!(line(&["services", "web", "deploy", "replicas"]), Some(5));
    assert_eq!(line(&["services", "web", "deploy", "mode"]), Some(4));
    assert_eq!(line(&["services", "db"]), Some(1));
}
