//! Startup and graceful shutdown of the proxy process.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use crate::agent;
use crate::fd_store::FdStore;
use crate::listeners;
use crate::peers::{Peers, follow_all};
use crate::routing_table::Shared;
use crate::upstream::Upstreams;
use crate::web::Web;
use swarmer_runtime::pki::PkiError;
use swarmer_runtime::pki::proxy::web_config;
use swarmer_runtime::task::{Shutdown, spawn};

/// Where the agent finds this process.
pub const SOCKET: &str = "/run/swarmer-entry/agent.sock";
/// How long running requests have after SIGTERM.
const DRAIN: Duration = Duration::from_secs(30);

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
}

/// Serves until SIGTERM.
pub async fn run(socket: &Path) -> Result<(), ProxyError> {
    let listener = agent::bind(socket).map_err(|cause| ProxyError::Socket {
        path: socket.to_owned(),
        cause,
    })?;
    let mut terminate = signal(SignalKind::terminate()).map_err(ProxyError::Signals)?;
    let fd_store = Arc::new(FdStore::from_environment());
    let shared = Shared::new();
    let peers = Arc::new(Peers::default());
    let upstreams = Upstreams::new(&shared, &peers);
    let web = Arc::new(Web::new(&shared, upstreams));
    let tls = web_config(Arc::clone(&shared.certificates) as _)?;
    let shutdown = Shutdown::new();
    listeners::start(&shared, &web, &fd_store, tls, &shutdown);
    let _ = spawn("other entries", follow_all(Arc::clone(&shared), peers));
    let _ = spawn("counters", agent::count(Arc::clone(&shared)));
    let _ = spawn("agent", agent::serve(Arc::clone(&shared), listener));
    terminate.recv().await;
    tracing::info!(
        "the proxy is stopping; waiting up to {} s for active requests",
        DRAIN.as_secs()
    );
    shutdown.begin();
    shared.change(|view| view.stops = true);
    drained(&web, &shared).await;
    Ok(())
}

/// Each connection holds the web's part of this process, and each request that another node has sent here a
/// tunnel.
async fn drained(web: &Arc<Web>, shared: &Shared) {
    let empty = async {
        while Arc::strong_count(web) > 1 || Arc::strong_count(&shared.tunnels) > 1 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let _ = tokio::time::timeout(DRAIN, empty).await;
}
