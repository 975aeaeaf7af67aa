//! Runs the load generator h2load against a proxy, and reads its report.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::process;

use super::HOST;
use super::backend::{DOWNLOAD_PATH, SMALL_PATH};
use super::setup::Setup;

/// The only cipher that the client offers, so that all proxies use the same one.
const CIPHER: &str = "TLS_AES_128_GCM_SHA256";
const KEY_EXCHANGE: &str = "X25519";
const CONNECTIONS: u64 = 16;

#[derive(Clone, Copy)]
pub(super) enum Load {
    Get,
    Post,
    Download,
    /// One GET on each new connection, with a full handshake.
    Connect,
}

impl Load {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "1 kB POST",
            Self::Download => "10 MB download",
            Self::Connect => "new connection",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Http1,
    Http2,
}

impl Protocol {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Http1 => "HTTP/1.1",
            Self::Http2 => "HTTP/2",
        }
    }

    fn alpn(self) -> &'static str {
        match self {
            Self::Http1 => "http/1.1",
            Self::Http2 => "h2",
        }
    }
}

pub(super) struct Counts {
    pub(super) succeeded: u32,
    pub(super) failed: u32,
}

/// Sends requests for about half a second, and returns their number. Fails unless all of them succeed.
pub(super) fn run(setup: &Setup, load: Load, protocol: Protocol) -> Result<u32> {
    let (requests, connections) = match load {
        Load::Get | Load::Post => (8000, CONNECTIONS),
        Load::Download => (32, 4),
        Load::Connect => (800, 800),
    };
    let mut command = command(setup, load, protocol);
    command.args([format!("-n{requests}"), format!("-c{connections}")]);
    let counts = report(&mut command, protocol)?;
    ensure!(
        counts.succeeded == requests,
        "{}: only {} of {requests} requests succeeded ({}, {})",
        setup.product.name(),
        counts.succeeded,
        load.name(),
        protocol.name()
    );
    Ok(requests)
}

pub(super) fn post_at_rate(setup: &Setup, per_second: u64, seconds: u64) -> Result<Counts> {
    let mut command = command(setup, Load::Post, Protocol::Http2);
    command.args([
        format!("-c{CONNECTIONS}"),
        format!("--rps={}", per_second / CONNECTIONS),
        format!("--duration={seconds}"),
        // A slow response must not lower the rate.
        "--max-concurrent-streams=32".to_owned(),
    ]);
    report(&mut command, Protocol::Http2)
}

fn command(setup: &Setup, load: Load, protocol: Protocol) -> Command {
    let mut command = setup.namespace.command("h2load");
    command.args([
        "--connect-to=127.0.0.1",
        "--connection-inactivity-timeout=30",
    ]);
    command.arg(format!("--tls13-ciphers={CIPHER}"));
    command.arg(format!("--groups={KEY_EXCHANGE}"));
    if let Load::Connect = load {
        command.args(["--rate=8", "--rate-period=10ms"]);
    }
    if let Protocol::Http1 = protocol {
        command.arg("--h1");
    }
    if let Load::Post = load {
        command.arg("--data").arg(setup.files.path("post"));
    }
    let path = match load {
        Load::Get | Load::Post | Load::Connect => SMALL_PATH,
        Load::Download => DOWNLOAD_PATH,
    };
    command.arg(format!("https://{HOST}{path}"));
    command
}

fn report(command: &mut Command, protocol: Protocol) -> Result<Counts> {
    let report = process::run(command)?;
    let alpn = format!("Application protocol: {}\n", protocol.alpn());
    ensure!(
        report.contains(CIPHER) && report.contains(&alpn),
        "h2load did not use {CIPHER} and {}:\n{report}",
        protocol.name()
    );
    // requests: 8 total, 8 started, 8 done, 8 succeeded, 0 failed, 0 errored, 0 timeout
    // status codes: 8 2xx, 0 3xx, 0 4xx, 0 5xx
    let count = |label: &str| {
        let mut fields = report.split([':', ',', '\n']);
        let count = fields.find_map(|field| field.strip_suffix(label)?.trim().parse::<u32>().ok());
        count.with_context(|| format!("h2load's report has no count of {label}:\n{report}"))
    };
    Ok(Counts {
        succeeded: count("succeeded")?.min(count("2xx")?),
        failed: count("failed")?,
    })
}
