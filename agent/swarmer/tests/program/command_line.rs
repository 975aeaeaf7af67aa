//! The default cluster, `status --check`, colours and progress, against two demo clusters.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::demo_cluster::{Demo, SWARMER, succeed};
use serde_json::{Value, json};
use swarmer_runtime::task::clock;

/// A user on a machine that is not a node.
struct User(tempfile::TempDir);

#[derive(Debug)]
struct Ran {
    code: i32,
    out: String,
    err: String,
}

impl User {
    /// `swarmer docker` only needs to find a file called `docker` here.
    fn new() -> Self {
        let user = Self(tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(SWARMER, user.home().join("swarmer")).unwrap();
        fs::write(user.home().join("docker"), "").unwrap();
        user
    }

    fn home(&self) -> &Path {
        self.0.path()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        let path = format!("{}:/usr/bin:/bin", self.home().display());
        command
            .env_clear()
            .env("HOME", self.home())
            .env("PATH", path);
        command.env("TERM", "xterm").current_dir(self.home());
        command.stdin(Stdio::null());
        command
    }

    fn run(&self, line: &str) -> Ran {
        let output = self.command("sh").args(["-c", line]).output().unwrap();
        Ran {
            code: output.status.code().unwrap(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    fn ok(&self, line: &str) -> Ran {
        let ran = self.run(line);
        assert_eq!(ran.code, 0, "{line}: {ran:?}");
        ran
    }

    fn fails(&self, line: &str, message: &str) {
        let ran = self.run(line);
        assert!(
            ran.code != 0 && ran.err.contains(message),
            "{line}: {ran:?}"
        );
    }

    /// Everything that the command writes to a terminal.
    fn on_terminal(&self, line: &str) -> String {
        let line = format!("stty cols 100 rows 30; {line}");
        let mut script = self.command("script");
        let output = script.args(["-qec", &line, "/dev/null"]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    fn log_in(&self, demo: &Demo, options: &str) -> Ran {
        let rpc = demo.text(0, "rpc");
        let directory = demo.dir.path().display();
        self.ok(&format!(
            "swarmer login {rpc} --token-file {directory}/operator.token {options}"
        ))
    }
}

fn value(demo: &Demo, key: &str) -> String {
    succeed(&["kv", "get", key, "--raw", "--http", demo.text(0, "http")])
}

#[test]
fn commands_go_to_the_default_cluster_and_never_to_another() {
    let first = Demo::start(1, 0);
    let second = Demo::start(1, 0);
    let user = User::new();
    user.fails("swarmer docker service ls", "swarmer login");
    // `swarmer cloud-init` makes such a directory before the cluster exists.
    user.ok("mkdir -p .swarmer/new/dc1 && touch .swarmer/new/dc1/token");
    assert!(user.log_in(&first, "").out.contains("your default cluster"));
    assert_eq!(
        user.ok("swarmer kv put a 1").err,
        "Using cluster demo:dev\n"
    );
    assert_eq!(user.ok("swarmer kv get a").err, "");
    assert_eq!(user.ok("swarmer kv put a 2 --cluster demo:dev").err, "");
    assert_eq!(value(&first, "a"), "2");
    // The cluster is named before the question is asked.
    assert!(
        user.run("swarmer stack rm x")
            .err
            .starts_with("Using cluster demo:dev\n")
    );
    // An empty variable in a script must not mean the default cluster.
    user.fails("swarmer kv put a 3 --cluster ''", "not a cluster name");
    // The demo has no engines, so this shows that the cluster was found.
    user.fails(
        "swarmer docker run --env A=b x/y:1",
        "no node of demo:dev has",
    );
    user.fails("swarmer docker other:dev ps", "not logged in to other:dev");
    user.ok("swarmer dns snippet --for dnsmasq");
    // The host may have no trust store.
    user.ok("mkdir -p system/usr/local/share/ca-certificates");
    let plan = user.ok("swarmer trust --dry-run --root system").out;
    assert!(plan.contains("swarmer-demo-dev.crt"), "{plan}");
    lists_accept_ls_and_list(&user);

    user.ok("mkdir .swarmer/other");
    assert!(
        user.log_in(&second, "--dir .swarmer/other/dev")
            .out
            .contains("swarmer use")
    );
    user.fails(
        "swarmer kv put a 3",
        "several clusters: demo:dev, other:dev",
    );
    user.ok("swarmer version && swarmer token new");
    user.fails("swarmer use othr:dev", "not logged in to othr:dev");
    user.ok("swarmer use other:dev");
    assert_eq!(
        user.ok("swarmer kv put a 4").err,
        "Using cluster other:dev\n"
    );
    // Neither another login nor an option changes the choice.
    user.log_in(&first, "");
    user.ok("SWARMER_CLUSTER=demo:dev swarmer kv put a 5");
    let listed: Value = serde_json::from_str(&user.ok("swarmer use --json").out).unwrap();
    assert_eq!(
        listed,
        json!({"default": "other:dev", "clusters": ["demo:dev", "other:dev"]})
    );
    assert_eq!(
        (value(&first, "a"), value(&second, "a")),
        ("5".into(), "4".into())
    );

    a_lost_choice_is_an_error(&user, &first, &second);
    a_running_demo_suspends_the_default(&user);
}

fn a_lost_choice_is_an_error(user: &User, first: &Demo, second: &Demo) {
    user.ok("mv .swarmer/other/dev ci");
    user.fails(
        "swarmer kv put a 6",
        "other:dev, but you are no longer logged in",
    );
    user.ok("echo broken >.swarmer/default.json");
    user.fails("swarmer kv put a 6", "swarmer use STACK:DC");
    user.ok("swarmer use ./ci && cd / && swarmer kv put a 7");
    assert_eq!(
        (value(first, "a"), value(second, "a")),
        ("5".into(), "7".into())
    );
}

fn a_running_demo_suspends_the_default(user: &User) {
    user.ok("swarmer demo --servers 1 --workers 0 --detach --dir own-demo");
    let beside_demo = user.run("swarmer kv put a 8");
    user.ok("swarmer demo stop --dir own-demo");
    assert!(
        beside_demo.err.contains("a demo is running"),
        "{beside_demo:?}"
    );
    assert_eq!(user.ok("swarmer kv get a").out, "7\n");
}

fn lists_accept_ls_and_list(user: &User) {
    for command in [
        "kv",
        "token",
        "members",
        "services",
        "proxy",
        "certificate",
        "volume",
        "registry",
        "registry policy",
        "use",
    ] {
        let [ls, list] = ["ls", "list"].map(|word| user.ok(&format!("swarmer {command} {word}")));
        assert!(!ls.out.is_empty(), "{command}");
        assert_eq!(
            ls.out.lines().count(),
            list.out.lines().count(),
            "{command}"
        );
    }
    // A service with such a name can still be shown.
    let service = json!({"service": {"name": "list", "port": 81}}).to_string();
    fs::write(user.home().join("list.json"), service).unwrap();
    user.ok("swarmer services register list.json");
    let begun = clock::now();
    while !user.ok("swarmer services list").out.contains(":81") {
        assert!(begun.elapsed() < Duration::from_secs(30));
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn status_fails_only_with_check_and_has_colours_only_on_a_terminal() {
    let demo = Demo::start(1, 0);
    let user = User::new();
    user.log_in(&demo, "");
    user.ok("swarmer status --wait-healthy --timeout 1m && swarmer status --check");
    let unchecked = user.ok("swarmer status --nodes 2");
    assert!(unchecked.out.contains("FAILING") && !unchecked.out.contains('\x1b'));
    let checked = user.run("swarmer status --nodes 2 --check --json");
    assert_eq!(checked.code, 1, "{checked:?}");
    let status: Value = serde_json::from_str(&checked.out).unwrap();
    assert_eq!(status["findings"][0]["severity"], "fails");
    assert_eq!(status["findings"][0]["code"], "nodes_missing");

    for (line, has_colour) in [
        ("swarmer status --nodes 2", true),
        ("NO_COLOR= swarmer status --nodes 2", true),
        ("NO_COLOR=1 swarmer status --nodes 2", false),
        ("TERM=dumb swarmer status --nodes 2", false),
        ("swarmer status --nodes 2 | cat", false),
    ] {
        let shown = user.on_terminal(line);
        assert!(shown.contains("FAILING"), "{line}: {shown}");
        assert_eq!(shown.contains("\x1b[31m"), has_colour, "{line}: {shown:?}");
    }
}

#[test]
fn a_slow_download_shows_its_bytes_only_on_a_terminal() {
    let user = User::new();
    let listener = UnixListener::bind(user.home().join("slow.sock")).unwrap();
    let cases = [
        ("", "", true),
        ("", "--json", false),
        ("", "| cat", false),
        ("TERM=dumb", "", false),
    ];
    let server = std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().take(cases.len()) {
            assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
            let head = "HTTP/1.1 200 OK\r\nContent-Length: 3000000\r\n\r\n";
            stream.write_all(head.as_bytes()).unwrap();
            stream.write_all(&vec![0; 2_000_000]).unwrap();
            std::thread::sleep(Duration::from_millis(2500));
            stream.write_all(&vec![0; 1_000_000]).unwrap();
        }
    });
    for (number, (before, after, has_progress)) in cases.into_iter().enumerate() {
        let shown = user.on_terminal(&format!(
            "{before} swarmer snapshot save-swarm {number}.tar --socket slow.sock {after}"
        ));
        assert!(shown.contains("3000000"), "{shown:?}");
        assert_eq!(shown.contains("2.00 MB"), has_progress, "{shown:?}");
        assert_eq!(shown.contains('\x1b'), has_progress, "{shown:?}");
        // The progress line is erased before the result is printed.
        assert!(
            !shown.rsplit("\x1b[2K").next().unwrap().contains("MB"),
            "{shown:?}"
        );
    }
    server.join().unwrap();
}
