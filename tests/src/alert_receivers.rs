//! HTTP receivers for alerts. Each refuses a request that breaks the documented format of the service that it
//! imitates, and records the violation.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use crate::wait;

/// The secret part of every receiver's URL.
pub const SECRET: &str = "s3cr3t-T0KEN";
const NTFY_TOPIC: &str = "shop-alerts";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The format of `docs/reference/alerts.md`.
    Webhook,
    /// An incoming webhook, with the strictest limits of Slack, Mattermost and Discord.
    Slack,
    /// ntfy's JSON API, with an access token.
    Ntfy,
    Heartbeat,
}

/// A request that was accepted.
#[derive(Clone, Debug)]
pub struct Received {
    pub at: Instant,
    /// Null for a heartbeat.
    pub json: Value,
}

/// Listens until it is dropped.
pub struct Receiver {
    kind: Kind,
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    received: Vec<Received>,
    violations: Vec<String>,
    forced_status: Option<u16>,
}

struct Request {
    /// The method and the path.
    target: String,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Receiver {
    /// Listens on 127.0.0.1 in the calling thread's network namespace.
    pub fn start(kind: Kind) -> io::Result<Self> {
        Self::start_on(kind, Ipv4Addr::LOCALHOST.into())
    }

    pub fn start_on(kind: Kind, address: IpAddr) -> io::Result<Self> {
        Self::start_at(kind, SocketAddr::new(address, 0))
    }

    /// Listens on a fixed port, for a URL in stored data.
    pub fn start_at(kind: Kind, address: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        let state = Arc::default();
        let shared = Arc::downgrade(&state);
        thread::spawn(move || listen(kind, &listener, &shared));
        Ok(Self {
            kind,
            address,
            state,
        })
    }

    /// The URL for `swarmer alert add` or `swarmer alert heartbeat`.
    pub fn url(&self) -> String {
        let address = self.address;
        match self.kind {
            Kind::Webhook | Kind::Heartbeat => format!("http://{address}/hooks/{SECRET}"),
            Kind::Slack => format!("slack+http://{address}/hooks/{SECRET}"),
            Kind::Ntfy => format!("ntfy+http://tk_{SECRET}@{address}/{NTFY_TOPIC}"),
        }
    }

    pub fn received(&self) -> Vec<Received> {
        lock(&self.state).received.clone()
    }

    pub fn violations(&self) -> Vec<String> {
        lock(&self.state).violations.clone()
    }

    /// Refuses all requests with this status, or accepts them again. Like many web servers, it quotes the path.
    pub fn answer_with(&self, status: Option<u16>) {
        lock(&self.state).forced_status = status;
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn listen(kind: Kind, listener: &TcpListener, state: &Weak<Mutex<State>>) {
    while let Some(state) = state.upgrade() {
        match listener.accept() {
            // An error is no violation: tests kill agents in the middle of a request.
            Ok((stream, _)) => drop(serve(kind, stream, &state)),
            Err(_) => wait::briefly(Duration::from_millis(20)),
        }
    }
}

fn serve(kind: Kind, mut stream: TcpStream, state: &Mutex<State>) -> Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    let request = read(&stream)?;
    let mut state = lock(state);
    let (status, body) = match (check(kind, &request), state.forced_status) {
        (Err(violation), _) => {
            state.violations.push(format!("{violation:#}"));
            (400, "invalid_payload".to_owned())
        }
        (Ok(_), Some(status)) => (status, format!("Cannot {}", request.target)),
        (Ok(json), None) => {
            let at = Instant::now();
            state.received.push(Received { at, json });
            (200, "ok".to_owned())
        }
    };
    let extra = match status {
        429 => "Retry-After: 3\r\n",
        301 | 302 => "Location: /login\r\n",
        _ => "",
    };
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {status} \r\n{extra}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    Ok(stream.write_all(response.as_bytes())?)
}

fn read(stream: &TcpStream) -> Result<Request> {
    let mut reader = BufReader::new(stream);
    let mut lines = reader.by_ref().lines();
    let first = lines.next().context("no request")??;
    let mut headers = BTreeMap::new();
    while let Some((name, value)) = lines.next().context("incomplete request")??.split_once(':') {
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let length: usize = headers
        .get("content-length")
        .map_or(Ok(0), |length| length.parse())?;
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let target = first.trim_end_matches(" HTTP/1.1").to_owned();
    Ok(Request {
        target,
        headers,
        body,
    })
}

fn check(kind: Kind, request: &Request) -> Result<Value> {
    let expected = match kind {
        Kind::Heartbeat => format!("GET /hooks/{SECRET}"),
        Kind::Webhook | Kind::Slack => format!("POST /hooks/{SECRET}"),
        // ntfy shows JSON that is sent to a topic's URL as raw text.
        Kind::Ntfy => "POST /".to_owned(),
    };
    ensure!(
        request.target == expected,
        "unexpected request: {}",
        request.target
    );
    if kind == Kind::Heartbeat {
        return Ok(Value::Null);
    }
    ensure!(header(request, "content-type")? == "application/json");
    let json = serde_json::from_slice(&request.body)?;
    let checked = match kind {
        Kind::Slack => check_slack(&json),
        Kind::Ntfy => check_ntfy(request, &json),
        _ => check_webhook(request, &json),
    };
    checked.with_context(|| json.to_string())?;
    Ok(json)
}

fn header<'r>(request: &'r Request, name: &str) -> Result<&'r str> {
    let value = request.headers.get(name).map(String::as_str);
    value.with_context(|| format!("the header {name} is missing"))
}

fn text<'j>(json: &'j Value, name: &str) -> Result<&'j str> {
    json[name]
        .as_str()
        .with_context(|| format!("{name} is not a string"))
}

fn check_webhook(request: &Request, json: &Value) -> Result<()> {
    ensure!(request.body.len() <= 32 * 1024 && json["version"] == 1);
    ensure!(header(request, "idempotency-key")? == text(json, "id")?);
    ensure!(["firing", "resolved", "event", "test"].contains(&text(json, "status")?));
    ensure!(["fails", "warns"].contains(&text(json, "severity")?));
    for name in ["id", "incident", "cluster", "time", "began", "title"] {
        ensure!(!text(json, name)?.is_empty(), "{name} is empty");
    }
    for name in [
        "description",
        "subject",
        "problem",
        "evidence",
        "cost",
        "next",
    ] {
        text(json, name)?;
    }
    ensure!(json["consequences"].is_array());
    Ok(())
}

fn check_slack(json: &Value) -> Result<()> {
    let text = text(json, "text")?;
    ensure!(text.encode_utf16().count() <= 2000, "the text is too long");
    let code = text
        .strip_prefix("```\n")
        .and_then(|text| text.strip_suffix("\n```"));
    let code = code.context("Mattermost would render the text as Markdown")?;
    ensure!(!code.contains("```"), "the text leaves its code block");
    let plain = code
        .replace("&lt;", "")
        .replace("&gt;", "")
        .replace("&amp;", "");
    ensure!(
        !plain.contains(['&', '<', '>']),
        "a control character is not escaped"
    );
    for mention in ["@everyone", "@here", "@channel", "@all"] {
        ensure!(!code.contains(mention), "the text mentions {mention}");
    }
    Ok(())
}

fn check_ntfy(request: &Request, json: &Value) -> Result<()> {
    let token = BASE64_STANDARD.encode(format!(":tk_{SECRET}"));
    ensure!(header(request, "authorization")? == format!("Basic {token}"));
    ensure!(text(json, "topic")? == NTFY_TOPIC);
    ensure!(text(json, "title")?.len() <= 1024, "the title is too long");
    ensure!(
        text(json, "message")?.len() <= 4096,
        "the message would become an attachment"
    );
    ensure!(
        json["priority"]
            .as_u64()
            .is_some_and(|priority| (1..=5).contains(&priority))
    );
    let mut fields = json.as_object().context("not an object")?.keys();
    let passive = ["topic", "title", "message", "priority", "tags"];
    match fields.find(|field| !passive.contains(&field.as_str())) {
        Some(field) => bail!("the field {field} enables markup or an action"),
        None => Ok(()),
    }
}
