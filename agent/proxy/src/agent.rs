//! The control socket. The local agent connects to it and sends routes, tasks and certificates. The proxy
//! reports its open ports, problems and request counters over the same connection.

use std::path::Path;
use std::sync::Arc;

use swarmer_core::proxy::protocol::AgentMessage;
use swarmer_runtime::task::next_connection;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};

use crate::routing_table::Shared;

/// Accepts one connection at a time, from root or from the proxy's own user.
pub(crate) async fn serve(shared: Arc<Shared>, listener: UnixListener) {
    let own = rustix::process::geteuid().as_raw();
    loop {
        let (stream, _) = next_connection("the proxy's control socket", || listener.accept()).await;
        let user = stream.peer_cred().map(|peer| peer.uid());
        if !user.is_ok_and(|user| user == 0 || user == own) {
            tracing::warn!(
                "refused a connection to the control socket: only root and the proxy's own user may connect"
            );
            continue;
        }
        tracing::info!("the agent is connected");
        if let Err(error) = listen(&shared, stream).await {
            tracing::info!(%error, "lost the connection to the agent; the proxy keeps serving with its last configuration");
        }
    }
}

async fn listen(shared: &Shared, stream: UnixStream) -> std::io::Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    let mut report = shared.said.subscribe();
    report.mark_changed();
    loop {
        tokio::select! {
            line = lines.next_line() => {
                let Some(line) = line? else {
                    return Err(std::io::ErrorKind::UnexpectedEof.into());
                };
                match serde_json::from_str::<AgentMessage>(&line) {
                    Ok(message) => shared.take(message),
                    // The agent may be newer. The line is not logged, because it may contain private keys.
                    Err(_) => tracing::warn!("ignored a message from the agent that this version of the proxy cannot parse"),
                }
            }
            Ok(()) = report.changed() => {
                let mut line = Vec::new();
                shared.said.send_if_modified(|report| {
                    line = serde_json::to_vec(report).unwrap_or_default();
                    report.requests.clear();
                    false
                });
                line.push(b'\n');
                writer.write_all(&line).await?;
            }
        }
    }
}

/// Binds the socket, and replaces the file that an earlier process has left.
pub(crate) fn bind(path: &Path) -> std::io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    // The agent runs as root, but may lack CAP_DAC_OVERRIDE. The peer's user ID is checked instead of the mode.
    let open = std::os::unix::fs::PermissionsExt::from_mode(0o666);
    std::fs::set_permissions(path, open)?;
    Ok(listener)
}
