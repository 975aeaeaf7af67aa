//! Decisions for replicated volumes. The kernel's DRBD keeps two synchronous replicas, and freezes the owner's when
//! it loses the standby. The owner and the standby then compete for one compare-and-set (safety.md, F1 to F7).
//!
//! Each node decides its [`next_step`] from its [`Device`], and asks the [`Arbiter`] on a server for permission.

mod arbiter;
mod barriers;
mod coverage;
mod device;
mod messages;
mod pair;
mod protection;
mod scheduler;
mod stall;
mod steps;
mod waiting;

#[cfg(test)]
mod test_model;
#[cfg(test)]
mod tests;

pub use arbiter::Arbiter;
pub use barriers::{Backing, BarrierState, BarrierStep, FILE_SYSTEMS};
pub use coverage::{plan_notes, unreplicated};
pub use device::{Connection, Device, Disk};
pub use messages::{
    Assignment, Exchange, ExchangeReply, HostCheck, PairRequest, ReplicaRequest, SavedReplica,
};
pub use pair::{
    LARGEST, Pair, PairState, Replica, ReplicaReport, SIZE_STEP, grown_size, initial_size,
};
pub use protection::{Replication, promotion_cost, unprotected};
pub(super) use scheduler::{before_first_start, maintenance, requested, unavailable};
pub use scheduler::{is_failing_over, review_pairs};
pub use stall::{Requests, Stall};
pub use steps::{ReplicaStep, next_step};

/// The UDP port of the WireGuard tunnel between nodes.
pub const TUNNEL_PORT: u16 = 8304;
pub const TUNNEL_INTERFACE: &str = "swarmer-wg";
