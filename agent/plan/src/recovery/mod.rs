//! Recovery from a lost quorum (safety.md, E1 to E3).
//!
//! A recovery starts a new history from the most complete log that is left. Each history has an [`Epoch`], and
//! nodes of different epochs do not take part in each other's Raft.

mod author;
mod meeting;
#[cfg(test)]
mod simulation;
mod survey;

pub use author::{AuthorStatus, has_removed_author};
pub use meeting::{Caller, Position, Reaction, WrongEpoch, admit, react};
pub use survey::{
    Contact, Log, LostServer, Plan, Refusal, Standing, Surveyed, Survivor, plan_recovery,
};
