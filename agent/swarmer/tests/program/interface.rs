//! What users rely on, recorded in `docs/interface/`: commands, the configuration's schema, HTTP
//! endpoints, metrics and the data folder. `make fix` renews the record; a change of it belongs in
//! the changelog. What the last release offers is in `docs/interface/released/`, too, and stays.
//! Commands are compared with that in `src/commands/test_released.rs`, which sees hidden flags.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use released::Offers;

pub(crate) mod help;
mod readers;
mod released;

fn swarmer(arguments: &[&str]) -> String {
    let ran = Command::new(env!("CARGO_BIN_EXE_swarmer"))
        .args(arguments)
        .env_clear()
        // Without a registry program, which not every machine has.
        .env("PATH", "")
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success(), "swarmer {arguments:?}: {error}");
    String::from_utf8(ran.stdout).unwrap()
}

/// Compares with the recorded file, or writes it if `SWARMER_RECORD` is set.
fn recorded(name: &str, now: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/interface");
    let path = directory.join(name);
    if std::env::var_os("SWARMER_RECORD").is_some() {
        fs::create_dir_all(&directory).unwrap();
        fs::write(&path, now).unwrap();
    }
    let before = fs::read_to_string(&path).unwrap_or_default();
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
    let before_lines = lines(&before);
    let now_lines = lines(now);
    let gone: Vec<_> = before_lines.difference(&now_lines).collect();
    let new: Vec<_> = now_lines.difference(&before_lines).collect();
    assert!(
        before == now,
        "docs/interface/{name} differs: gone {gone:#?}, new {new:#?}. If users should see this \
         change, name it in CHANGELOG.md and run `make fix`."
    );
}

const REFERENCE_INTRODUCTION: &str = "\
# Command reference

This page has the `--help` text of every command, and `make fix` generates it. The global options are listed only \
for `swarmer` itself. See also [how to choose a cluster](../cluster/access.md#choose-a-cluster), and \
[the exit codes](compatibility.md#exit-codes).
";

/// Appends a section with the help of a command, and sections for all of its subcommands.
fn add_reference(command: &[&str], page: &mut String) {
    let text = swarmer(&[command, &["--help"]].concat());
    let parts = text.trim_end().split("\n\n");
    let parts = parts.filter(|part| command.is_empty() || !part.starts_with("Global options:"));
    let level = if command.len() > 1 { "###" } else { "##" };
    let name = [&["swarmer"], command].concat().join(" ");
    let help = parts.collect::<Vec<_>>().join("\n\n");
    writeln!(page, "\n{level} {name}\n\n```text\n{help}\n```").unwrap();
    for name in help::listed_commands(&text) {
        add_reference(&[command, &[name]].concat(), page);
    }
}

#[test]
fn the_command_reference_has_the_help_of_every_command() {
    let mut page = REFERENCE_INTRODUCTION.to_owned();
    add_reference(&[], &mut page);
    recorded("../reference/commands.md", &page);
}

#[test]
fn the_configuration_s_schemas_are_as_recorded() {
    recorded("swarmer.schema.json", &swarmer(&["config", "schema"]));
    recorded(
        "servers.schema.json",
        &swarmer(&["config", "schema", "--servers"]),
    );
}

#[test]
fn released_configuration_files_are_valid() {
    let schema = |arguments: &[&str]| serde_json::from_str(&swarmer(arguments)).unwrap();
    let node = readers::schema("swarmer.yaml", &schema(&["config", "schema"]));
    let servers = schema(&["config", "schema", "--servers"]);
    let servers = readers::schema("servers.yml", &servers);
    let site = readers::schema("site.yaml", &schema(&["config", "schema", "--site"]));
    released::check(&[
        ("swarmer.yaml.txt", &node),
        ("servers.yml.txt", &servers),
        ("site.yaml.txt", &site),
    ]);
}

#[test]
fn http_endpoints_and_who_may_call_them_are_as_recorded() {
    let who = "Anyone: whoever reaches the port.\nApi: programs on this host, containers if the configuration lets them, members, operators.\n\
               ThisAgent: programs on this host, containers if the configuration lets them, operators.\n\
               Server: servers over TLS, operators.\n\
               Node: servers and workers over TLS, operators.\n\
               Operator: a certificate or token over TLS, or root on this host.\n";
    let lines = swarmer_node::http::endpoints().join("\n");
    recorded("http.txt", &format!("{who}\n{lines}\n"));
}

#[test]
fn released_http_endpoints_answer() {
    let offers = readers::http(&swarmer_node::http::endpoints());
    released::check(&[("http.txt", &offers)]);
}

/// What programs read beside Consul's own answers. The status, events and what an act costs are in
/// `agent/node/tests/formats`, since commands of other versions read them, too.
const ANSWERS: [&str; 4] = [
    "/v1/swarmer/ca",
    "/v1/swarmer/log-level",
    "/v1/swarmer/services",
    "/v1/swarmer/tokens",
];
/// The same with --json.
const COMMANDS: [&str; 7] = [
    "ca show",
    "dns explain print",
    "kv export",
    "limits",
    "token create worker",
    "token new",
    "version",
];
const SERVICE: &str =
    r#"{"Node": "printer", "Address": "192.0.2.7", "Service": {"Service": "print"}}"#;

/// Stops the demo when the test ends, however it ends.
struct Demo(tempfile::TempDir);

impl Drop for Demo {
    fn drop(&mut self) {
        let directory = self.0.path().to_str().unwrap();
        let _ = Command::new(env!("CARGO_BIN_EXE_swarmer"))
            .args(["demo", "stop", "--dir", directory])
            .output();
    }
}

#[test]
fn metrics_answers_and_the_data_folder_are_as_recorded_and_as_released() {
    let demo = Demo(tempfile::tempdir().unwrap());
    let directory = demo.0.path().to_str().unwrap();
    let started = swarmer(&[
        "demo",
        "--servers",
        "1",
        "--workers",
        "1",
        "--detach",
        "--json",
        "--dir",
        directory,
    ]);
    let started: Value = serde_json::from_str(&started).unwrap();
    let mut metrics = String::new();
    let mut files = String::new();
    let mut released_metrics = Offers::default();
    let mut released_files = Offers::default();
    for (role, node) in ["server", "worker"]
        .iter()
        .zip(started["nodes"].as_array().unwrap())
    {
        let socket = node["socket"].as_str().unwrap();
        // A worker that has just started does not know all yet.
        let mut pages = (0..5000).map(|_| ask(socket, "GET", "/metrics", ""));
        let page = pages.find(|page| page.contains("swarmer_stored")).unwrap();
        readers::metrics(role, &page, &mut released_metrics);
        writeln!(metrics, "{role}\n{}", metric_names(&page).join("\n")).unwrap();
        let data = demo
            .0
            .path()
            .join(node["name"].as_str().unwrap())
            .join("data");
        let mut paths = BTreeSet::new();
        list(&data, &data, &mut paths);
        for path in &paths {
            released_files.add(&format!("{role} {}", path.trim()), [""; 0]);
        }
        let paths: Vec<String> = paths.into_iter().collect();
        writeln!(files, "{role}\n{}", paths.join("\n")).unwrap();
    }
    let server = started["nodes"][0]["socket"].as_str().unwrap();
    ask(server, "PUT", "/v1/catalog/register", SERVICE);
    ask(server, "PUT", "/v1/kv/key", "value");
    let json = |path: &str| serde_json::from_str(&ask(server, "GET", path, "")).unwrap();
    let openapi = readers::openapi(&json("/v1/swarmer/openapi.json"));
    let mut answers = Offers::default();
    answers.add("swarmer --json demo", readers::fields(&started));
    for path in ANSWERS {
        answers.add(&format!("GET {path}"), readers::fields(&json(path)));
    }
    for command in COMMANDS {
        let words = ["--socket", server, "--json"].into_iter();
        let words: Vec<&str> = words.chain(command.split(' ')).collect();
        let printed = serde_json::from_str(&swarmer(&words)).unwrap();
        answers.add(
            &format!("swarmer --json {command}"),
            readers::fields(&printed),
        );
    }
    released::check(&[
        ("openapi.txt", &openapi),
        ("answers.txt", &answers),
        ("metrics.txt", &released_metrics),
        ("data-folder.txt", &released_files),
    ]);
    recorded("metrics.txt", &metrics);
    recorded("data-folder.txt", &files);
}

/// Asks an agent as an operator, and returns the body of its answer.
fn ask(socket: &str, method: &str, path: &str, body: &str) -> String {
    let mut connection = UnixStream::connect(socket).unwrap();
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\
         Connection: close\r\n\r\n{body}"
    );
    connection.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(
        head.starts_with("HTTP/1.1 200 "),
        "{method} {path}: {answer}"
    );
    body.to_owned()
}

/// Each as `NAME TYPE`.
fn metric_names(page: &str) -> Vec<String> {
    let names = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names: BTreeSet<String> = names.map(|name| format!("  {name}")).collect();
    names.into_iter().collect()
}

/// Files below a folder, with `ID` and `N` where names vary.
fn list(root: &Path, directory: &Path, paths: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            list(root, &path, paths);
            continue;
        }
        let parts = path.strip_prefix(root).unwrap().iter().map(|part| {
            let part = part.to_str().unwrap();
            match part.split_once('.') {
                _ if part.len() == 36 && part.matches('-').count() == 4 => "ID".to_owned(),
                Some((stem, end)) if stem.bytes().all(|b| b.is_ascii_hexdigit()) => {
                    format!("N.{end}")
                }
                _ => part.to_owned(),
            }
        });
        paths.insert(format!("  {}", parts.collect::<Vec<_>>().join("/")));
    }
}
