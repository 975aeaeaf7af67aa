//! The application behind every proxy: a minimal HTTP/1.1 server with keep-alive. It reads the whole request
//! body before it responds, and echoes what it receives on a WebSocket.

use std::sync::Arc;

use anyhow::Result;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::http::header;

pub(super) const ADDRESS: &str = "127.0.0.1:8080";
pub(super) const SMALL_PATH: &str = "/small";
pub(super) const DOWNLOAD_PATH: &str = "/download";
const SWITCHING: &[u8] =
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

struct Responses {
    small: Vec<u8>,
    download: Vec<u8>,
}

/// Runs until the process is killed.
pub(crate) fn serve() -> Result<()> {
    let responses = Arc::new(Responses {
        small: response(256),
        download: response(10_000_000),
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind(ADDRESS).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            tokio::spawn(serve_connection(stream, Arc::clone(&responses)));
        }
    })
}

fn response(length: usize) -> Vec<u8> {
    let head = format!(
        "HTTP/1.1 200 OK\r\nDate: Thu, 01 Jan 2026 00:00:00 GMT\r\nContent-Type: application/octet-stream\r\n\
         Cache-Control: no-store\r\nContent-Length: {length}\r\n\r\n"
    );
    [head.into_bytes(), vec![b'x'; length]].concat()
}

async fn serve_connection(stream: TcpStream, responses: Arc<Responses>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut stream = BufReader::with_capacity(4096, stream);
    let mut head = String::new();
    let mut body = Vec::new();
    loop {
        head.clear();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        if header(&head, "upgrade").is_some() {
            stream.write_all(SWITCHING).await?;
            loop {
                let byte = stream.read_u8().await?;
                stream.write_u8(byte).await?;
            }
        }
        body.resize(header(&head, "content-length").unwrap_or("0").parse()?, 0);
        stream.read_exact(&mut body).await?;
        let response = match head.split(' ').nth(1) {
            Some(DOWNLOAD_PATH) => &responses.download,
            _ => &responses.small,
        };
        stream.write_all(response).await?;
    }
}
