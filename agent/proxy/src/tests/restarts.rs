//! What happens to new connections when the proxy shuts down.

use std::sync::Arc;
use std::time::Duration;

use swarmer_core::proxy::protocol::HEALTH_PATH;
use swarmer_runtime::task::Shutdown;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::harness::*;
use crate::client_connection::serve_plain;
use crate::idle_timeout::HEAD_TIMEOUT;
use crate::routing_table::Shared;
use crate::upstream::Upstreams;
use crate::web::Web;

#[tokio::test]
async fn a_new_connection_may_send_its_first_request_but_does_not_delay_the_shutdown() {
    let shared = Shared::new();
    let web = Arc::new(Web::new(&shared, Upstreams::new(&shared, &Arc::default())));
    let shutdown = Shutdown::new();
    shutdown.begin();
    let serve = move |stream, peer| serve_plain(Arc::clone(&web), stream, peer, shutdown.clone());
    let address = listen(serve).await;
    let mut late = TcpStream::connect(address).await.unwrap();
    let mut unused = TcpStream::connect(address).await.unwrap();

    sleep(Duration::from_millis(100)).await;
    let request = format!("GET {HEALTH_PATH} HTTP/1.1\r\n\r\n");
    late.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    promptly(late.read_to_string(&mut response)).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response:?}");

    let closed = timeout(HEAD_TIMEOUT / 2, unused.read_u8()).await;
    assert!(closed.expect("the connection is still open").is_err());
}
