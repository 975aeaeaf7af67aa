//! What a real Consul 1.12.9 answers to the requests in `answers/`: `SWARMER_RECORD=1` asks it again,
//! and writes its answers there.
//!
//! In those files `{w1}` is the worker's address, `{1}` the first ID that was given out, and `{index}`
//! the last `X-Consul-Index`. Below a line `# differs: REASON` is what Swarmer answers otherwise.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use harness::http::{Connection, Response};
use harness::place::Place;
use harness::process::{Process, child_command};
use harness::scratch::Scratch;
use harness::{Cluster, binary, wait};
use serde_json::{Map, Value};

use super::clients::CONSUL;

const PATIENCE: Duration = Duration::from_secs(30);
const DIFFERS: &str = "# differs: ";
/// Where Consul has `null` or an empty list or map, as it comes, Swarmer always has the latter.
const EMPTY: [&str; 5] = ["Meta", "NodeMeta", "Results", "ServiceTags", "Services"];
/// They only grow, by how much is nobody's business.
const INDEXES: [&str; 2] = ["CreateIndex", "ModifyIndex"];

/// Whom an error went through in Consul. Clients that compare the begin of a text stumble over it.
const PREFIXES: [&str; 4] = [
    "rpc error making call: ",
    "raft apply failed: ",
    "apply failed: ",
    "Bad request: ",
];
/// Not compared: what headers say already, and is in some of Consul's bodies by accident; and how a
/// check is made, of which Swarmer tells more; and the network segment, which nobody has.
const LEFT_OUT: [&str; 12] = [
    "consul-network-segment",
    "Definition",
    "Interval",
    "Timeout",
    "Type",
    "Backend",
    "ConsistencyLevel",
    "Index",
    "KnownLeader",
    "LastContact",
    "NotModified",
    "ResultsFilteredByACLs",
];

struct Exchange {
    /// The lines above the request.
    notes: Vec<String>,
    request: String,
    answer: String,
}

/// An agent, and what its answers have in the place of addresses and IDs.
struct Agent {
    connection: Connection,
    addresses: [(String, &'static str); 2],
    ids: Vec<String>,
    index: String,
}

fn exchanges(text: &str) -> Vec<Exchange> {
    let mut all: Vec<Exchange> = Vec::new();
    let mut notes = Vec::new();
    for line in text.lines() {
        if let (Some(line), Some(last)) = (line.strip_prefix("  "), all.last_mut()) {
            last.answer.push_str(line);
            last.answer.push('\n');
        } else if line.starts_with('#') {
            notes.push(line.to_owned());
        } else if !line.is_empty() {
            all.push(Exchange {
                notes: std::mem::take(&mut notes),
                request: line.to_owned(),
                answer: String::new(),
            });
        }
    }
    all
}

fn written(exchanges: &[Exchange]) -> String {
    let mut text = String::new();
    for exchange in exchanges {
        for line in exchange.notes.iter().chain([&exchange.request]) {
            text.push_str(&format!("{line}\n"));
        }
        for line in exchange.answer.lines() {
            text.push_str(&format!("  {line}\n"));
        }
    }
    text
}

impl Agent {
    /// At `http`; `server` and `worker` are the nodes' addresses.
    fn at(http: &str, server: &str, worker: &str) -> Result<Self> {
        Ok(Self {
            connection: Connection::open(&Place::Loopback, http.parse()?, PATIENCE)?,
            addresses: [(server.to_owned(), "{s1}"), (worker.to_owned(), "{w1}")],
            ids: Vec::new(),
            index: String::new(),
        })
    }

    fn ask(&mut self, request: &str) -> Result<String> {
        let mut request = request.replace("{index}", &self.index);
        for (address, name) in &self.addresses {
            request = request.replace(name, address);
        }
        for (number, id) in (1..).zip(&self.ids) {
            request = request.replace(&format!("{{{number}}}"), id);
        }
        let mut words = request.splitn(3, ' ');
        let method = words.next().unwrap_or_default();
        let path = words.next().context("no path")?;
        let body = words.next().unwrap_or_default();
        let answer = self.connection.call(method, path, body.as_bytes())?;
        self.told(&answer)
    }

    /// The answer without what differs from run to run.
    fn told(&mut self, answer: &Response) -> Result<String> {
        let mut told = answer.status.to_string();
        let kind = answer.header("content-type").unwrap_or_default();
        let (kind, _) = kind.split_once(';').unwrap_or((kind, ""));
        if !kind.is_empty() {
            told.push_str(&format!(" {kind}"));
        }
        if let Some(index) = answer.header("x-consul-index") {
            ensure!(index != "0", "{told}: the index is 0");
            index.clone_into(&mut self.index);
            told.push_str(" index");
        }
        let body = if kind == "application/json" {
            let body: Value = serde_json::from_slice(&answer.body)?;
            let given = body
                .as_object()
                .filter(|all| all.len() == 1 || all.contains_key("Payload"));
            if let Some(Value::String(id)) = given.and_then(|given| given.get("ID")) {
                self.ids.push(id.clone());
            }
            self.steady("", body).to_string()
        } else {
            self.steady_text(&answer.text())
        };
        Ok(format!("{told}\n{body}").trim_end().to_owned() + "\n")
    }

    fn steady(&self, key: &str, value: Value) -> Value {
        match value {
            Value::Number(number) if INDEXES.contains(&key) => {
                Value::from(u64::from(number.as_u64() != Some(0)))
            }
            // Only Swarmer gives every node one.
            Value::String(text) if key == "ID" && text.is_empty() => "{id}".into(),
            Value::String(_) if key == "ContentHash" => "{hash}".into(),
            Value::String(text) if is_time(&text) => "{time}".into(),
            Value::String(text) => match self.steady_text(&text) {
                text if is_id(&text) => "{id}".into(),
                text => text.into(),
            },
            Value::Array(all) => {
                let mut all: Vec<_> = all.into_iter().map(|item| self.steady("", item)).collect();
                if !key.is_empty() || all.iter().all(Value::is_object) {
                    // Consul sorts sessions by their random IDs, and most other lists not at all.
                    all.sort_by_cached_key(Value::to_string);
                }
                all.into()
            }
            Value::Object(all) => {
                let mut all: Vec<_> = all.into_iter().collect();
                all.retain(|(key, _)| !LEFT_OUT.contains(&key.as_str()));
                all.sort_by(|(left, _), (other, _)| left.cmp(other));
                let all = all.into_iter().map(|(key, value)| {
                    let value = self.steady(&key, value);
                    (key, value)
                });
                Value::Object(Map::from_iter(all))
            }
            other => other,
        }
    }

    fn steady_text(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for words in PREFIXES {
            text = text.replace(words, "");
        }
        for (address, name) in &self.addresses {
            text = text.replace(address, name);
        }
        for (number, id) in (1..).zip(&self.ids) {
            text = text.replace(id, &format!("{{{number}}}"));
        }
        text
    }
}

/// A field that is missing and an empty one are the same to a client; `null` and `{}` are not.
fn same(one: &str, other: &str) -> bool {
    fn without_empty(value: Value) -> Value {
        match value {
            Value::Array(all) => all.into_iter().map(without_empty).collect(),
            Value::Object(all) => {
                let is_empty = |key: &str, value: &Value| match value {
                    Value::Array(all) => EMPTY.contains(&key) && all.is_empty(),
                    Value::Object(all) => EMPTY.contains(&key) && all.is_empty(),
                    value => value.is_null() || *value == "" || *value == 0 || *value == false,
                };
                let all = all.into_iter();
                let all = all.filter(|(key, value)| !is_empty(key, value));
                let all = all.map(|(key, value)| (key, without_empty(value)));
                Value::Object(all.collect())
            }
            other => other,
        }
    }
    let parsed = |answer: &str| {
        let (status, body) = answer.split_once('\n')?;
        let body = serde_json::from_str(body).ok()?;
        Some((status.to_owned(), without_empty(body)))
    };
    one == other || parsed(one).is_some_and(|left| Some(left) == parsed(other))
}

fn is_id(text: &str) -> bool {
    text.len() == 36
        && text.char_indices().all(|(at, letter)| match at {
            8 | 13 | 18 | 23 => letter == '-',
            _ => letter.is_ascii_hexdigit(),
        })
}

fn is_time(text: &str) -> bool {
    text.len() >= 20 && text.as_bytes()[10] == b'T' && text[..4].parse::<u32>().is_ok()
}

fn files() -> Result<Vec<PathBuf>> {
    let folder =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/consul_contract/answers");
    let files = fs::read_dir(folder)?.map(|file| Ok(file?.path()));
    let mut files = files.collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

/// A server of Consul and a client agent, as the cluster that is compared has a server and a worker.
fn consul(folder: &Path) -> Result<(Vec<Process>, Agent)> {
    const ADDRESSES: [&str; 2] = ["127.9.12.1", "127.9.12.2"];
    let mut processes = Vec::new();
    for (name, address) in ["s1", "w1"].into_iter().zip(ADDRESSES) {
        let mut command = child_command(binary::target_directory()?.join(CONSUL));
        command.args([
            "agent",
            "-datacenter=dev",
            "-dns-port=-1",
            "-retry-interval=1s",
        ]);
        command.arg(format!("-node={name}"));
        command.arg(format!("-bind={address}"));
        command.arg(format!("-client={address}"));
        command.arg(format!("-data-dir={}", folder.join(name).display()));
        command.arg(match name {
            "s1" => "-server".to_owned(),
            _ => format!("-retry-join={}", ADDRESSES[0]),
        });
        if name == "s1" {
            command.arg("-bootstrap");
        }
        processes.push(Process::spawn(
            name,
            command,
            &folder.join(name).with_extension("log"),
        )?);
    }
    let [server, worker] = ADDRESSES;
    let ready = || {
        let mut agent = Agent::at(&format!("{worker}:8500"), server, worker)?;
        let nodes = agent.ask("GET /v1/catalog/nodes")?;
        ensure!(nodes.contains("{w1}"), "{nodes}");
        Ok(agent)
    };
    let agent = wait::until("Consul is ready", PATIENCE, ready)?;
    Ok((processes, agent))
}

fn record() -> Result<()> {
    for file in files()? {
        let scratch = Scratch::new("consul")?;
        let (_processes, mut agent) = consul(scratch.path())?;
        let mut exchanges = exchanges(&fs::read_to_string(&file)?);
        for exchange in &mut exchanges {
            exchange.answer = agent.ask(&exchange.request)?;
        }
        fs::write(file, written(&exchanges))?;
    }
    Ok(())
}

#[test]
fn answers_are_consuls() -> Result<()> {
    if env::var_os("SWARMER_RECORD").is_some() {
        return record();
    }
    let cluster = Cluster::of(1).workers(1).start()?;
    let worker = cluster.node("w1");
    let [server, address] = ["s1", "w1"].map(|name| cluster.node(name).address().to_string());
    let mut wrong = String::new();
    for file in files()? {
        let mut agent = Agent::at(&worker.http_address().to_string(), &server, &address)?;
        for expected in exchanges(&fs::read_to_string(&file)?) {
            let answer = agent.ask(&expected.request)?;
            let differs = expected.notes.iter().any(|note| note.starts_with(DIFFERS));
            if same(&answer, &expected.answer) == differs {
                let request = expected.request;
                let consul = expected.answer;
                wrong.push_str(&format!("{request}\nConsul: {consul}Swarmer: {answer}\n"));
            }
        }
    }
    ensure!(wrong.is_empty(), "not what `differs` says:\n{wrong}");
    Ok(())
}
