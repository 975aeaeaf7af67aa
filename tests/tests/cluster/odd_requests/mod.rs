//! Programs send odd requests, and have got used to the answers. So each is sent to version 0.1.0 and to today's
//! program, and both must answer the same: status, headers and body.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::http::{Connection, Response};
use harness::needs::{self, Need};
use harness::{Cluster, Node, binary};

const PATIENCE: Duration = Duration::from_secs(30);
/// The paths and methods of version 0.1.0.
const ENDPOINTS: &str = include_str!("../../../../docs/interface/released/http.txt");
/// `METHOD PATH`, then ` | NAME: VALUE` for each header and ` < BODY`; `*1000` is a body of so many bytes.
const BY_HAND: &str = include_str!("requests.txt");
/// What root sends through the socket.
const BY_OPERATORS: &str = include_str!("operators.txt");
/// What names only modules does not silence all others any more.
const LOG_LEVEL: &str = r#"PUT /v1/swarmer/log-level < {"Level": "in fo="}"#;
/// In Consul it takes PUT alone. Version 0.1.0 took it for `/v1/config/` without its argument.
const CONFIG: &str = "/v1/config";
/// It answers GET since it has a history, and says so wherever it lists its methods.
const STACKS: &str = "/v1/swarmer/stacks";
/// Why a server without Docker can't do what a manager of the Swarm does: now, and in version 0.1.0.
const NO_SWARM: [&str; 2] = [
    "there is no Swarm: Docker is disabled on this server (`docker: {enabled: false}` in its swarmer.yaml)",
    "only a manager of the Swarm can do that; ask a server",
];
/// Error texts that were reworded: the current text, and the text of version 0.1.0.
const REWORDED: &[(&str, &str)] = &[
    (
        "this API does not accept requests for the host name",
        "this API does not answer to the host name",
    ),
    ("use an IP address, localhost", "use an address, localhost"),
    (
        "use server, worker, operator, viewer or deployer",
        "use server, worker or operator",
    ),
    (
        "this request requires an operator's certificate or token on the TLS port, or root on a server's Unix socket",
        "this needs an operator's certificate or token on the TLS port, or root on a server (unix socket)",
    ),
    (
        "invalid percent-encoding or UTF-8",
        "a broken escape or no UTF-8",
    ),
    (
        "only a server can handle this request; send it to a server of the cluster",
        "only a server that is a member can do that; ask one",
    ),
    (
        "only a server with a registry can handle this request; send it to such a server",
        "only a server with a registry can do that; ask one",
    ),
    ("Missing node name", "Missing name of a node"),
    ("Missing service name", "Missing name of a service"),
    ("Missing stack name", "Missing name of a stack"),
    ("Missing image name", "Missing name of an image"),
    ("Missing limit name", "Missing name of a limit"),
    (
        "there are no network coordinates; `?near=NODE` only lists that node first",
        "nodes do not measure how far they are from each other; `?near=` puts one first",
    ),
    (
        "data centers are separate clusters that cannot be federated or peered",
        "each data center is a cluster of its own",
    ),
    (
        "the snapshot cannot be unpacked",
        "the snapshot can't be unpacked",
    ),
    ("the cluster has no node", "there is no member"),
    ("invalid number of voting servers ", ""),
    ("\": use 1 to ", "\" is no number of voters: 1 to "),
    (", preferably an odd number", " are, best odd"),
    ("unknown resource ", ""),
    (
        ": limits exist for keys, sessions and services",
        " has no limit: keys, sessions and services have",
    ),
    (
        "expected 16 hexadecimal digits",
        "it has 16 hexadecimal digits",
    ),
    (
        "s1 is not a server whose Docker Engine manages a separate Swarm",
        "the engine of s1 does not manage a Swarm of its own",
    ),
    ("invalid request body:", "the body is not as documented:"),
    (
        "invalid list of retention rules:",
        "this is no list of rules:",
    ),
    ("or a filter per module such as swarmer::", "or swarmer::"),
    (
        "this is node s1, which does not have the log of x. Run",
        "only x has it, and this is s1.",
    ),
    (
        "to see it here, or `journalctl -u swarmer` on x for the full log",
        "shows it here, `journalctl -u swarmer` on x all of it",
    ),
    (
        "no snapshot of the Swarm's state: send the request to a server",
        "no copy of a Swarm's state; ask a server",
    ),
    (
        "logging in requires HTTPS: use the agent's TLS port",
        "log in on the TLS port",
    ),
    ("the web UI has no file", "the page has no file"),
    (": open /ui/", ": it begins at /ui/"),
    (
        "there is a syntax error at or just before this position",
        "something is wrong here, or just before",
    ),
    (
        "the snapshot archive has a missing or unexpected file: meta.json",
        "the snapshot has no meta.json, or more in it than belongs there",
    ),
];
/// Prefixes of the endpoints that version 0.1.0 does not have.
const ADDED_LATER: [&str; 6] = [
    "/.well-known/acme-challenge/",
    "/v1/swarmer/certificates/",
    "/v1/swarmer/entry",
    "/v1/swarmer/swarm/leader",
    "/v1/swarmer/upgrade/",
    "/v1/swarmer/volumes",
];
/// Their answers tell of the process, the machine or the moment. Status and headers are still compared.
const OF_THE_MOMENT: [&str; 11] = [
    "/metrics",
    "/ui",
    "/v1/agent/self",
    "/v1/agent/host",
    "/v1/agent/metrics",
    "/v1/session/list",
    "/v1/swarmer/events",
    "/v1/swarmer/openapi.json",
    "/v1/swarmer/status",
    "/v1/swarmer/ca",
    "/v1/swarmer/tokens/create",
];

#[derive(Clone, Debug)]
struct Request {
    text: String,
    method: String,
    path: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

impl Request {
    fn parse(line: &str) -> Result<Self> {
        let (head, body) = line.split_once(" < ").unwrap_or((line, ""));
        let mut parts = head.split(" | ");
        let first = parts.next().unwrap_or_default();
        let (method, path) = first.split_once(' ').with_context(|| line.to_owned())?;
        let header = |part: &str| {
            let (name, value) = part.split_once(": ")?;
            Some((name.to_owned(), value.to_owned()))
        };
        let length = body.strip_prefix('*').and_then(|size| size.parse().ok());
        Ok(Self {
            text: line.to_owned(),
            method: method.to_owned(),
            path: path.to_owned(),
            headers: parts.filter_map(header).collect(),
            body: length.map_or_else(|| body.into(), |length| vec![b'x'; length]),
        })
    }

    /// Today's program answers better: also HEAD for pages, and paths that begin with two slashes.
    fn may_differ(&self) -> bool {
        let path = self.path.replace("%76", "v");
        let is_config = path.split('?').next() == Some(CONFIG);
        let lists_methods = !["PUT", "DELETE"].contains(&self.method.as_str());
        let is_page = !path.starts_with("/v1") && self.method != "GET";
        self.text == LOG_LEVEL
            || is_config
            || is_page
            || path.starts_with("//")
            || path.starts_with(STACKS) && lists_methods
    }

    /// A connection for itself, since some are closed afterwards.
    fn send(&self, to: &Node, as_root: bool) -> Result<String> {
        let mut headers: Vec<(&str, &str)> = Vec::new();
        if !self.headers.iter().any(|(name, _)| name == "Host") {
            headers.push(("Host", "localhost"));
        }
        let own = self.headers.iter().filter(|(_, value)| value != "-");
        headers.extend(own.map(|(name, value)| (name.as_str(), value.as_str())));
        let answer = if as_root {
            let socket = to.settings().data_dir.join("swarmer.sock");
            let mut connection = Connection::open_socket(&socket, PATIENCE)?;
            connection.call_with(&self.method, &self.path, &headers, &self.body)?
        } else {
            let mut connection = Connection::open(&to.place(), to.http_address(), PATIENCE)?;
            connection.call_with(&self.method, &self.path, &headers, &self.body)?
        };
        Ok(self.steady(to, &answer))
    }

    /// The answer without what differs from run to run.
    fn steady(&self, from: &Node, answer: &Response) -> String {
        // Version 0.1.0 has no error codes.
        let headers = answer
            .headers
            .iter()
            .filter(|(name, _)| name != "date" && name != "x-swarmer-error");
        let mut headers: Vec<String> = headers
            .map(|(name, value)| format!("{name}: {value}"))
            .collect();
        headers.sort();
        let of_the_moment = answer.status == 200
            && OF_THE_MOMENT
                .iter()
                .any(|path| self.path.replace("%76", "v").starts_with(path));
        if of_the_moment {
            headers.retain(|line| !line.starts_with("content-length"));
        }
        let body = if of_the_moment {
            String::new()
        } else {
            answer.text()
        };
        let body = body.replace(NO_SWARM[0], NO_SWARM[1]);
        let body = REWORDED
            .iter()
            .fold(body, |body, (now, before)| body.replace(now, before));
        let told = format!("{} {}\n{body}", answer.status, headers.join("\n"));
        without_numbers(&told.replace(&from.address().to_string(), "ADDRESS"))
    }
}

/// Ids, indexes, times and lengths are `#`.
fn without_numbers(text: &str) -> String {
    let mut out = String::new();
    for word in
        text.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-')
    {
        let id = word.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
        let is_id = id.len() >= 16
            && id
                .chars()
                .all(|letter| letter.is_ascii_hexdigit() || letter == '-');
        // The first and the last part of a time such as 2026-12-26T06:10:33Z.
        let is_time = match id.split_once('T') {
            Some((date, hour)) => date.len() == 10 && hour.parse::<u8>().is_ok(),
            None => id
                .strip_suffix('Z')
                .is_some_and(|seconds| seconds.parse::<u8>().is_ok()),
        };
        if is_id || is_time || !id.is_empty() && id.chars().all(|letter| letter.is_ascii_digit()) {
            out.push('#');
            out.push_str(&word[id.len()..]);
        } else {
            out.push_str(word);
        }
    }
    out
}

/// Each endpoint in ways that its own programs don't ask it.
fn of_every_endpoint() -> Vec<String> {
    let mut all = Vec::new();
    let endpoints = ENDPOINTS.lines().filter_map(|line| {
        let (method, path) = line.split_once(':')?.0.split_once(' ')?;
        let is_new = ADDED_LATER.iter().any(|added| path.starts_with(added));
        (!is_new).then_some((path, method == "PUT"))
    });
    let mut paths: BTreeMap<&str, bool> = BTreeMap::new();
    for (path, takes_body) in endpoints {
        *paths.entry(path).or_default() |= takes_body;
    }
    for (path, takes_body) in paths {
        let bare = path.trim_end_matches('/');
        for method in ["HEAD", "OPTIONS", "POST", "PATCH", "BREW"] {
            all.push(format!("{method} {path}"));
        }
        for end in [
            "",
            "/",
            "//",
            "/%",
            "/%zz",
            "/%00",
            "/%2F",
            "/a%2Fb",
            "?a=%",
            "?pretty&dc=else",
            "?ns=a",
        ] {
            all.push(format!("GET {bare}{end}"));
        }
        all.push(format!("GET {}", path.replacen("/v", "/%76", 1)));
        if takes_body {
            for body in ["{", "[]", "null", "{\"Name\": 5}"] {
                all.push(format!("PUT {path} < {body}"));
            }
        }
    }
    all
}

fn compare(old: &Node, new: &Node, requests: &[Request], as_root: bool) -> Result<String> {
    let mut wrong = String::new();
    for request in requests {
        let context = || format!("{}, from {}", request.text, new.name());
        let before = request.send(old, as_root).with_context(context)?;
        let now = request.send(new, as_root).with_context(context)?;
        if before != now && !request.may_differ() {
            let from = new.name();
            wrong.push_str(&format!(
                "{} ({from})\n0.1.0: {before}\nnow: {now}\n\n",
                request.text
            ));
        }
    }
    Ok(wrong)
}

#[test]
fn odd_requests_are_answered_as_by_version_0_1_0() -> Result<()> {
    if !needs::met(&[Need::Program("xz")]) {
        return Ok(());
    }
    let program = binary::swarmer_0_1_0()?;
    let old = Cluster::of(1).workers(1).prepare()?;
    old.run_with(Some(&program));
    let new = Cluster::of(1).workers(1).prepare()?;
    old.start_all()?;
    new.start_all()?;
    old.wait_serving()?;
    new.wait_serving()?;
    let parsed = |lines: &[String]| {
        let lines = lines.iter().filter(|line| !line.is_empty());
        lines
            .map(|line| Request::parse(line))
            .collect::<Result<Vec<_>>>()
    };
    let by_hand: Vec<String> = BY_HAND.lines().map(str::to_owned).collect();
    let requests = parsed(&[by_hand, of_every_endpoint()].concat())?;
    let different: BTreeSet<&str> = requests
        .iter()
        .map(|request| request.text.as_str())
        .collect();
    ensure!(different.len() > 300, "only {}", different.len());
    let mut wrong = String::new();
    for name in ["s1", "w1"] {
        wrong.push_str(&compare(old.node(name), new.node(name), &requests, false)?);
    }
    let operators: Vec<String> = BY_OPERATORS.lines().map(str::to_owned).collect();
    wrong.push_str(&compare(
        old.node("s1"),
        new.node("s1"),
        &parsed(&operators)?,
        true,
    )?);
    ensure!(wrong.is_empty(), "other answers than before:\n{wrong}");
    new.still_serves()
}
