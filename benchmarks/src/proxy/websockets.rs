//! Measures the proxy's memory with idle WebSockets. The client is a child process in the proxy's namespace.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::process::Process;
use rustix::process::{Resource, getrlimit};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::HOST;
use super::setup::{Files, Setup};
use crate::Bench;
use crate::cluster::Product;
use crate::figures::Better;

const SECTION: &str = "Proxy: memory (VmRSS)";
const WANTED: u64 = 10_000;
/// The file descriptors that the proxy needs besides two for each WebSocket.
const OTHER_FILES: u64 = 50;
const MIB: f64 = 1_048_576.0;
/// A masked text frame with one character.
const MESSAGE: &[u8] = b"\x81\x81\0\0\0\0x";

type WebSocket = StreamOwned<ClientConnection, TcpStream>;

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    let files = Files::create()?;
    let limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    let count = WANTED.min(limit.saturating_sub(OTHER_FILES) / 2);
    if count < WANTED {
        eprintln!("the limit of {limit} open files allows only {count} WebSockets");
    }
    for product in bench.installed(&[Product::Swarmer, Product::Before]) {
        let setup = Setup::start(product, &bench.programs[&product], &files)?;
        let line = (bench.figures).line(SECTION, "no connections", "MiB", Better::Less, None);
        line.add(product, setup.resident_memory()? as f64 / MIB);

        let mut command = setup.namespace.command(std::env::current_exe()?);
        command.args(["--open-websockets", &count.to_string()]);
        command.arg(files.path("ca.crt"));
        let mut client = Process::spawn_piped("the WebSocket client", command)?;
        let output = client.child().stdout.take().context("no standard output")?;
        let are_open = BufReader::new(output).lines().next().is_some();
        ensure!(are_open, "the client could not open {count} WebSockets");
        std::thread::sleep(Duration::from_secs(5));
        let memory = setup.resident_memory()? as f64 / MIB;
        drop(client.child().stdin.take());
        let status = client.exit(Duration::from_secs(120))?;
        ensure!(status.success(), "an idle WebSocket no longer works");

        let name = format!("{count} idle WebSockets");
        let target = 300.0 * count as f64 / WANTED as f64;
        let line = (bench.figures).line(SECTION, &name, "MiB", Better::Less, Some(target));
        line.add(product, memory);
    }
    Ok(())
}

/// Opens the WebSockets and prints a line. When standard input ends, checks that all of them still work.
pub(crate) fn open_and_hold(count: usize, ca: &Path) -> Result<()> {
    let config = harness::tls::trusting(&std::fs::read(ca)?)?;
    let sockets = (0..count).map(|_| open(&config));
    let mut sockets = sockets.collect::<Result<Vec<_>>>()?;
    println!("open");
    std::io::stdin().read_line(&mut String::new())?;
    sockets.iter_mut().try_for_each(echo)
}

fn open(config: &Arc<ClientConfig>) -> Result<WebSocket> {
    let stream = TcpStream::connect("127.0.0.1:443")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let tls = ClientConnection::new(Arc::clone(config), HOST.try_into()?)?;
    let mut socket = StreamOwned::new(tls, stream);
    let request = format!(
        "GET / HTTP/1.1\r\nHost: {HOST}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    socket.write_all(request.as_bytes())?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let mut byte = [0];
        socket.read_exact(&mut byte)?;
        head.push(byte[0].into());
    }
    ensure!(
        head.starts_with("HTTP/1.1 101"),
        "the proxy refused a WebSocket: {head}"
    );
    echo(&mut socket)?;
    Ok(socket)
}

fn echo(socket: &mut WebSocket) -> Result<()> {
    socket.write_all(MESSAGE)?;
    let mut received = [0; MESSAGE.len()];
    socket.read_exact(&mut received)?;
    ensure!(received == MESSAGE, "a WebSocket echoed {received:?}");
    Ok(())
}
