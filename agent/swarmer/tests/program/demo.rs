//! `swarmer demo` and the other commands, against the built program.

use std::fs;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::demo_cluster::{DISK_SPACE, Demo, SWARMER, run, succeed};
use serde_json::Value;
use swarmer_runtime::task::clock;

impl Demo {
    fn http(&self, number: usize) -> &str {
        self.text(number, "http")
    }

    fn kill(&self, number: usize) {
        let pid = self.object["nodes"][number]["pid"].to_string();
        let killed = Command::new("kill").args(["-9", &pid]).status().unwrap();
        assert!(killed.success());
    }

    /// Starts the node with its own command line.
    fn restart(&self, number: usize) -> Child {
        let arguments = self.object["nodes"][number]["command"].as_array().unwrap();
        let mut arguments = arguments.iter().map(|word| word.as_str().unwrap());
        Command::new(arguments.next().unwrap())
            .envs([DISK_SPACE])
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    }
}

/// Runs a command that must fail; returns the exit code and the error.
fn fail(arguments: &[&str]) -> (i32, String) {
    let output = run(arguments);
    assert!(!output.status.success(), "{arguments:?} succeeded");
    assert!(output.stdout.is_empty(), "{arguments:?} printed a result");
    let error = String::from_utf8(output.stderr).unwrap();
    (output.status.code().unwrap(), error)
}

fn eventually(what: &str, holds: impl Fn() -> bool) {
    let begun = clock::now();
    while !holds() {
        assert!(
            clock::now().duration_since(begun) < Duration::from_secs(20),
            "not within 20 s: {what}"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The processes whose command line names `directory`.
fn processes_of(directory: &Path) -> Vec<String> {
    let directory = directory.to_str().unwrap();
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let lines = entries.filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok());
    lines.filter(|line| line.contains(directory)).collect()
}

#[test]
fn a_demo_survives_a_killed_node_and_stops_completely() {
    let demo = Demo::start(3, 1);
    the_json_describes_every_node(&demo);
    keys_and_values_work_on_every_node(&demo);
    status_ca_and_operator_commands_work(&demo);
    a_killed_worker_is_critical_until_it_restarts(&demo);
    nodes_are_killed_and_started_by_name(&demo);
    a_second_demo_in_the_same_folder_is_refused(&demo);
    without_a_quorum_status_names_the_unreachable_servers(&demo);

    assert!(!processes_of(demo.dir.path()).is_empty());
    assert!(demo.stop().status.success());
    assert_eq!(processes_of(demo.dir.path()), Vec::<String>::new());
    assert!(!demo.dir.path().exists(), "its folder is still there");
    let (code, error) = fail(&["demo", "stop", "--dir", demo.dir.path().to_str().unwrap()]);
    assert!(code == 1 && error.contains("there is no demo"), "{error}");
}

fn the_json_describes_every_node(demo: &Demo) {
    let nodes = demo.object["nodes"].as_array().unwrap();
    let roles: Vec<&str> = nodes
        .iter()
        .map(|node| node["role"].as_str().unwrap())
        .collect();
    assert_eq!(roles, ["server", "server", "server", "worker"]);
    for node in nodes {
        let address: IpAddr = node["address"].as_str().unwrap().parse().unwrap();
        assert!(address.is_loopback());
        for port in ["http", "https", "dns", "rpc"] {
            let address_of: SocketAddr = node[port].as_str().unwrap().parse().unwrap();
            assert!(address_of.ip() == address && address_of.port() > 1023);
        }
        assert!(Path::new(&format!("/proc/{}", node["pid"])).exists());
    }
    let ca = fs::read_to_string(demo.object["ca"].as_str().unwrap()).unwrap();
    assert!(ca.contains("BEGIN CERTIFICATE"));
    assert!(
        demo.object["token"]
            .as_str()
            .unwrap()
            .starts_with("swarmer-server-")
    );
    assert_eq!(
        (&demo.object["dc"], &demo.object["stack"]),
        (&"dev".into(), &"demo".into())
    );
    let dir = demo.dir.path().canonicalize().unwrap();
    assert_eq!(Path::new(demo.object["dir"].as_str().unwrap()), dir);
}

fn keys_and_values_work_on_every_node(demo: &Demo) {
    let first = demo.http(0);
    let last = demo.http(3);
    succeed(&[
        "kv", "put", "a/b c", "hello", "--flags", "7", "--http", first,
    ]);
    assert_eq!(
        succeed(&["kv", "get", "a/b c", "--raw", "--http", last]),
        "hello"
    );
    let entry: Value =
        serde_json::from_str(&succeed(&["kv", "get", "a/b c", "--json", "--http", last])).unwrap();
    assert_eq!(entry["Flags"], 7);
    let index = entry["ModifyIndex"].to_string();
    let (code, error) = fail(&["kv", "put", "a/b c", "x", "--cas", "1", "--http", last]);
    assert!(
        code == 1 && error.contains("was not changed: its ModifyIndex is not 1"),
        "{error}"
    );
    succeed(&["kv", "put", "a/b c", "y", "--cas", &index, "--http", last]);
    succeed(&["kv", "put", "a/d", "-", "--http", last]);
    assert_eq!(
        succeed(&["kv", "list", "a/", "--http", first]),
        "a/b c\na/d\n"
    );

    let file = demo.dir.path().join("export.json");
    fs::write(&file, succeed(&["kv", "export", "--http", first])).unwrap();
    succeed(&["kv", "delete", "a/", "--recurse", "--http", last]);
    let (code, error) = fail(&["kv", "get", "a/d", "--http", first]);
    assert!(
        code == 1 && error.contains("there is no key \"a/d\""),
        "{error}"
    );
    succeed(&["kv", "import", file.to_str().unwrap(), "--http", first]);
    assert_eq!(succeed(&["kv", "get", "a/b c", "--http", last]), "y\n");
    fs::remove_file(file).unwrap();
}

fn status_ca_and_operator_commands_work(demo: &Demo) {
    let text = succeed(&["status", "--wait-healthy", "--http", demo.http(3)]);
    for part in [
        "health    healthy",
        "leader",
        "server-1",
        "worker-1",
        "(failures tolerated: 1)",
    ] {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
    let services = succeed(&["services", "consul", "--http", demo.http(0)]);
    assert_eq!(services.lines().count(), 1 + 3, "{services}");
    let ca = succeed(&["ca", "show", "--http", demo.http(3)]);
    let file = fs::read_to_string(demo.object["ca"].as_str().unwrap()).unwrap();
    assert!(ca.ends_with(&file), "{ca}");

    let operator = demo.dir.path().join("operator");
    let operator = operator.to_str().unwrap();
    let rpc = demo.text(1, "rpc");
    let token = demo.dir.path().join("operator.token");
    let token = ["--token-file", token.to_str().unwrap()];
    succeed(&[&["login", rpc, "--dir", operator][..], &token].concat());
    let made = succeed(&["token", "create", "worker", "--cluster", operator]);
    assert!(made.starts_with("swarmer-worker-"));
    let tokens = succeed(&["token", "list", "--cluster", operator]);
    assert!(
        tokens.lines().count() == 1 + 4 && !tokens.contains(made.trim()),
        "{tokens}"
    );
    let (code, error) = fail(&["token", "list", "--http", demo.http(0)]);
    assert!(
        code == 1 && error.contains("log in with `swarmer login"),
        "{error}"
    );
}

fn a_killed_worker_is_critical_until_it_restarts(demo: &Demo) {
    let watcher = demo.http(0);
    let status = || -> Value {
        serde_json::from_str(&succeed(&["status", "--json", "--http", watcher])).unwrap()
    };
    let health = || status()["members"][3]["health"].as_str().map(str::to_owned);
    demo.kill(3);
    eventually("the killed worker is critical", || {
        health().as_deref() == Some("critical")
    });
    let (code, error) = fail(&[
        "status",
        "--wait-healthy",
        "--timeout",
        "200ms",
        "--http",
        watcher,
    ]);
    assert!(code == 3 && error.contains("worker-1 is"), "{error}");
    let mut again = demo.restart(3);
    succeed(&["status", "--wait-healthy", "--http", watcher]);
    eventually("the worker answers", || {
        run(&["kv", "get", "a/b c", "--http", demo.http(3)])
            .status
            .success()
    });
    // `demo stop` also stops nodes that were started by hand. This one is our child, so it must be reaped.
    std::thread::spawn(move || again.wait());
}

fn nodes_are_killed_and_started_by_name(demo: &Demo) {
    let dir = demo.dir.path().to_str().unwrap();
    let read = ["kv", "get", "a/b c", "--http", demo.http(3)];
    for (action, expected, answers) in [
        ("kill", "worker-1 was killed\n", false),
        ("kill", "worker-1 is not running\n", false),
        ("start", "worker-1 is starting\n", true),
        ("start", "worker-1 is already running\n", true),
    ] {
        let printed = succeed(&["demo", action, "worker-1", "--dir", dir]);
        assert_eq!(printed, expected);
        eventually(expected, || run(&read).status.success() == answers);
    }
    let (code, error) = fail(&["demo", "kill", "worker-2", "--dir", dir]);
    assert!(code == 1 && error.contains("server-3, worker-1"), "{error}");
    succeed(&["status", "--wait-healthy", "--http", demo.http(0)]);
}

fn a_second_demo_in_the_same_folder_is_refused(demo: &Demo) {
    let dir = demo.dir.path().to_str().unwrap();
    let (code, error) = fail(&["demo", "--detach", "--dir", dir]);
    assert!(code == 1 && error.contains("there is a demo in"), "{error}");
    assert!(error.contains("demo stop --dir"), "{error}");
    succeed(&["status", "--http", demo.http(0)]);
}

fn without_a_quorum_status_names_the_unreachable_servers(demo: &Demo) {
    demo.kill(1);
    demo.kill(2);
    let arguments = ["status", "--http", demo.http(0)];
    eventually("status counts the servers that answer", || {
        succeed(&arguments).contains("1 of 3 servers are reachable")
    });
    let text = succeed(&arguments);
    assert!(
        text.contains("network connection: server-2, server-3."),
        "{text}"
    );
    let (code, error) = fail(&["kv", "put", "lost", "x", "--http", demo.http(0)]);
    assert!(code == 1 && error.contains("swarmer status"), "{error}");
}

#[test]
fn a_node_that_fails_to_start_is_named_with_the_end_of_its_log() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("server-2")).unwrap();
    // A file in place of the data folder.
    fs::write(dir.path().join("server-2/data"), "").unwrap();
    let path = dir.path().to_str().unwrap();
    let (code, error) = fail(&["demo", "--detach", "--json", "--dir", path]);
    assert!(
        code == 1 && error.contains("server-2 exited before"),
        "{error}"
    );
    let data = dir.path().canonicalize().unwrap().join("server-2/data");
    assert!(error.contains(data.to_str().unwrap()), "{error}");
    assert_eq!(processes_of(dir.path()), Vec::<String>::new());
    // Another demo can start here.
    assert!(!dir.path().join("demo.json").exists());
}

#[test]
fn ctrl_c_stops_all_processes_and_removes_all_files() {
    let home = tempfile::tempdir().unwrap();
    let mut demo = Command::new(SWARMER)
        .args(["demo", "--servers", "1", "--workers", "0"])
        .env("TMPDIR", home.path())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut printed = String::new();
    let mut out = std::io::BufReader::new(demo.stdout.take().unwrap());
    while !printed.contains("Ctrl-C") {
        let read = std::io::BufRead::read_line(&mut out, &mut printed).unwrap();
        assert!(read > 0, "it ended: {printed}");
    }
    assert!(!processes_of(home.path()).is_empty());
    let pid = demo.id().to_string();
    assert!(
        Command::new("kill")
            .args(["-INT", &pid])
            .status()
            .unwrap()
            .success()
    );
    assert!(demo.wait().unwrap().success());
    assert_eq!(processes_of(home.path()), Vec::<String>::new());
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
}

/// Each command that the guide prints, but those that stop something or don't end.
#[test]
fn what_a_demo_prints_works() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let guide = succeed(&["demo", "--detach", "--dir", path]);
    let shell = |line: &str| {
        let path = std::env::var("PATH").unwrap_or_default();
        let directory = Path::new(SWARMER).parent().unwrap().display();
        let mut command = Command::new("timeout");
        command.args(["20", "sh", "-c", line]);
        command.env("PATH", format!("{directory}:{path}")).output()
    };
    let lines = guide.lines().filter_map(|line| line.strip_prefix("  "));
    let mut done = 0;
    for line in lines {
        let program = line.split(' ').next().unwrap_or_default();
        let is_command = ["dig", "curl"].contains(&program) || program.ends_with("swarmer");
        let goes_on = [" agent --config ", " demo stop", " ui --socket "];
        if !is_command || goes_on.iter().any(|part| line.contains(part)) {
            continue;
        }
        let has_program = shell(&format!("command -v {program}")).unwrap();
        if !has_program.status.success() {
            continue;
        }
        let output = shell(line).unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && !said.is_empty(),
            "{line}: {output:?}"
        );
        done += 1;
    }
    assert!(done >= 8, "{guide}");
    let first = guide
        .lines()
        .find_map(|line| line.strip_prefix("Open http://"));
    let first = first.unwrap().trim_end_matches("/ui/");
    eventually("it says why a service fails", || {
        let why = succeed(&["why", "checkout", "--http", first]);
        why.contains("refused")
    });
    let (code, error) = fail(&["why", "chekcout", "--http", first]);
    assert!(
        code == 1 && error.contains("no node, service or stack \"chekcout\""),
        "{error}"
    );
    succeed(&["demo", "stop", "--dir", path]);
}

#[test]
fn errors_say_what_to_do_next() {
    // Nothing listens there.
    let (code, error) = fail(&["status", "--http", "127.99.0.1:9"]);
    assert!(
        code == 1 && error.contains("systemctl status swarmer"),
        "{error}"
    );
    let (code, error) = fail(&["kv", "get", "a", "--http", "no address"]);
    assert!(code == 2 && error.contains("HOST:PORT"), "{error}");
    let (code, error) = fail(&["members", "--cluster", "nowhere:land"]);
    assert!(code == 1 && error.contains("swarmer login"), "{error}");
    let (code, _) = fail(&["demo", "--servers", "0"]);
    assert_eq!(code, 2);
    let (code, error) = fail(&["status", "--socket", "/nonexistent/swarmer.sock"]);
    assert!(
        code == 1 && error.contains("check the agent with `systemctl status swarmer`"),
        "{error}"
    );
    let (code, error) = fail(&["demo", "stop", "--dir", "/nonexistent"]);
    assert!(code == 1 && error.contains("no demo"), "{error}");

    let mut file = tempfile::NamedTempFile::new().unwrap();
    writeln!(file, "stack: x\nrole: king").unwrap();
    let path = file.path().to_str().unwrap();
    let (code, error) = fail(&["config", "check", path]);
    assert!(
        code == 78 && error.contains("role") && error.contains("king"),
        "{error}"
    );
    let (code, error) = fail(&["snapshot", "inspect", path]);
    assert!(code == 1 && error.contains("cannot be unpacked"), "{error}");
}

#[test]
fn tokens_and_completions_need_no_agent() {
    let token = succeed(&["token", "new"]);
    let mut derive = Command::new(SWARMER)
        .args(["token", "derive", "operator"])
        .env_remove("SWARMER_TOKEN")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    derive
        .stdin
        .take()
        .unwrap()
        .write_all(token.as_bytes())
        .unwrap();
    let derived = derive.wait_with_output().unwrap();
    assert!(derived.stdout.starts_with(b"swarmer-operator-"));
    for shell in ["bash", "zsh", "fish"] {
        assert!(
            succeed(&["completions", shell]).contains("wait-healthy"),
            "{shell}"
        );
    }
    let schema: Value = serde_json::from_str(&succeed(&["config", "schema"])).unwrap();
    assert_eq!(schema["title"], "swarmer.yaml");
}
