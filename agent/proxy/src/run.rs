//! Startup and graceful shutdown of the proxy process.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use swarmer_runtime::pki::PkiError;
use swarmer_runtime::pki::WebTls;
use swarmer_runtime::task::spawn;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use crate::fd_store::FdStore;
use crate::listeners::Listeners;
use crate::peers::{Peers, follow_all};
use crate::routing_table::Shared;
use crate::traffic::Monitor;
use crate::upstream::Upstreams;
use crate::web::Web;
use crate::workers::Workers;
use crate::{agent, health};

/// How long running requests may take after SIGTERM.
const DRAIN: Duration = Duration::from_secs(30);
/// How long the last lines of the access log may take after that.
const FLUSH: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    #[error("cannot listen for the agent at {path}: {cause}")]
    Socket {
        path: PathBuf,
        cause: std::io::Error,
    },
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error("cannot handle signals: {0}")]
    Signals(std::io::Error),
    #[error("cannot start the proxy's worker threads: {0}")]
    Workers(std::io::Error),
}

/// Serves until SIGTERM. The caller's runtime needs only one thread: it talks to the agent, accepts connections
/// and keeps the connections to other nodes. Requests are served by worker threads.
///
/// Rust compiles a future in the crate that polls it. The box keeps the proxy's code in this crate, which is
/// optimized for speed.
pub fn run(socket: &Path) -> LocalBoxFuture<'_, Result<(), ProxyError>> {
    Box::pin(run_proxy(socket))
}

async fn run_proxy(socket: &Path) -> Result<(), ProxyError> {
    let listener = agent::bind(socket).map_err(|cause| ProxyError::Socket {
        path: socket.to_owned(),
        cause,
    })?;
    let mut terminate = signal(SignalKind::terminate()).map_err(ProxyError::Signals)?;
    let fd_store = FdStore::from_environment();
    let shared = Shared::new();
    let peers = Arc::new(Peers::default());
    let upstreams = Upstreams::new(&shared, &peers);
    let web = Arc::new(Web::new(&shared, upstreams));
    let listeners = Listeners {
        shared: Arc::clone(&shared),
        web: Arc::clone(&web),
        tls: Arc::new(WebTls::new(Arc::clone(&shared.certificates) as _)?),
        fd_store,
        workers: Workers::one_per_core().map_err(ProxyError::Workers)?,
    };
    let _ = spawn("peers", follow_all(Arc::clone(&shared), peers));
    let _ = spawn("counters", Monitor::run(Arc::clone(&web)));
    let _ = spawn("leave", health::close_when_leaving(Arc::clone(&shared)));
    let _ = spawn("agent", agent::serve(Arc::clone(&shared), listener));
    tokio::select! {
        () = Box::pin(listeners.serve()) => {}
        _ = terminate.recv() => {}
    }
    tracing::info!(
        "the proxy is stopping; waiting up to {} s for active requests",
        DRAIN.as_secs()
    );
    shared.said.send_modify(|report| report.open.clear());
    shared.change(|view| view.stops = true);
    let _ = timeout(DRAIN, drained(&shared)).await;
    let _ = timeout(FLUSH, web.log.flushed()).await;
    Ok(())
}

/// Returns when all client connections and all tunnels from other nodes have ended.
async fn drained(shared: &Shared) {
    while Arc::strong_count(&shared.clients) > 1 || Arc::strong_count(&shared.tunnels) > 1 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
