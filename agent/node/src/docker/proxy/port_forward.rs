//! Connects an operator to a TCP port of a container on this node, for `swarmer port-forward`.
//!
//! The request is `POST /swarmer/forward/CONTAINER/PORT`. After the response `101`, the connection carries the
//! bytes of that port, as after Docker's own upgrades.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
    copy_bidirectional,
};
use tokio::net::TcpStream;

use crate::docker::LocalEngine;

pub(super) const REQUEST: &str = "POST /swarmer/forward/";
const UPGRADED: &[u8] =
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_HEAD: u64 = 4096;

/// `socket` is the engine's.
pub(super) async fn serve<C>(client: &mut C, socket: &Path) -> io::Result<()>
where
    C: AsyncBufRead + AsyncWrite + Unpin,
{
    let mut head = String::new();
    let mut limited = (&mut *client).take(MAX_HEAD);
    while !head.ends_with("\r\n\r\n") {
        if limited.read_line(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    match connect(&head, socket).await {
        Ok(mut container) => {
            container.set_nodelay(true)?;
            client.write_all(UPGRADED).await?;
            client.flush().await?;
            copy_bidirectional(client, &mut container).await.map(drop)
        }
        Err(why) => {
            let body = serde_json::json!({ "message": why }).to_string();
            let length = body.len();
            let response =
                format!("HTTP/1.1 502 Bad Gateway\r\nContent-Length: {length}\r\n\r\n{body}");
            client.write_all(response.as_bytes()).await?;
            Err(io::Error::other(why))
        }
    }
}

fn target(head: &str) -> Option<(&str, u16)> {
    let (path, _) = head.strip_prefix(REQUEST)?.split_once(' ')?;
    let (container, port) = path.split_once('/')?;
    Some((container, port.parse().ok()?))
}

async fn connect(head: &str, socket: &Path) -> Result<TcpStream, String> {
    let (container, port) = target(head).ok_or("the request names no container and port")?;
    let address = LocalEngine::new(socket).container_address(container).await;
    let address = SocketAddr::new(address.map_err(|error| error.to_string())?, port);
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    connected.map_err(|error| format!("cannot connect to port {port} of the container: {error}"))
}
