//! Errors of [`AgentClient`](super::AgentClient).

use std::time::Duration;

#[derive(Debug, thiserror::Error)]
#[error("{at}: {why}")]
pub struct Failed {
    pub at: String,
    pub why: String,
    /// Nothing listens at the address, or the socket does not exist.
    pub absent: bool,
    /// The socket exists, but this user may not use it.
    pub denied: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("no agent answers on {}", join(.0))]
    Unreachable(Vec<Failed>),
    /// The agent accepted the connection, but did not respond in time.
    #[error("{at} did not answer within {} s", .after.as_secs())]
    Late { at: String, after: Duration },
    #[error("the connection to {at} failed: {why}")]
    Broken { at: String, why: String },
    #[error("{what} cannot be sent: {why}")]
    Request { what: String, why: String },
}

fn join(failed: &[Failed]) -> String {
    let parts: Vec<String> = failed.iter().map(ToString::to_string).collect();
    parts.join("; ")
}
