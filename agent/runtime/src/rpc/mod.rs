//! RPC between agents: frames over TLS. This module's users define the payloads and do the authorization.
//!
//! A connection's first frame decides its use: `Open` makes it a stream, and any other kind makes it a connection for
//! calls. Calls are numbered, answered in any order, and cancelled when the caller drops them. While a call waits, the
//! caller pings the other side.
//!
//! A frame longer than [`MAX_FRAME`] ends the connection. A connection that ends, or whose peer
//! answers no ping, fails all its calls. Unauthenticated connections have limits of their own: on
//! their number, on the length of their frames, and on their calls.

mod calls;
pub mod dial;
mod frame;
mod peer_limits;
mod send_timeout;
pub mod serve;
mod stream;

#[cfg(test)]
mod tests;

pub use calls::Calls;
pub use dial::{Dialed, dial, dial_lasting};
pub use frame::{MAX_FRAME, MAX_PAYLOAD};
pub use peer_limits::PeerLimits;
pub use serve::{Handler, Incoming, Peer, PickConfig, serve};
pub use stream::{FrameSink, FrameSource, FrameStream};

use std::net::SocketAddr;

#[derive(Debug, Clone, thiserror::Error)]
pub enum RpcError {
    #[error("cannot connect to {address}: {reason}")]
    Connect { address: SocketAddr, reason: String },
    #[error("the connection to {address} ended: {reason}")]
    Closed { address: SocketAddr, reason: String },
    #[error("{address} did not answer within {after:?}")]
    Timeout {
        address: SocketAddr,
        after: std::time::Duration,
    },
    /// The message does not fit in a frame. Nothing was sent.
    #[error("cannot send a message of {size} bytes to {address}: the limit is {MAX_PAYLOAD} bytes")]
    TooLarge { address: SocketAddr, size: usize },
    /// The other side sent a message that this version cannot parse.
    #[error("{address} sent a message that this version cannot parse: {what}")]
    Garbled { address: SocketAddr, what: String },
}
