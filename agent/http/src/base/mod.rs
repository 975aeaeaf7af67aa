//! What all endpoints use: the API's state, requests, replies with the text of each error, and blocking
//! reads.

pub mod api;
pub(crate) mod body;
pub mod caller;
mod errors;
pub(crate) mod input;
pub mod limits;
pub mod logins;
pub mod metrics;
pub(crate) mod pretty;
pub(crate) mod query;
pub mod read;
pub mod reply;
pub(crate) mod request;
pub mod restricted;
mod turns;

pub use api::Api;
pub use caller::{Access, Caller, Via};
pub use input::Object;
pub use read::{ReadOptions, linearize, prepare_read, read, stamp_contact};
pub use reply::{Outcome, Problem, Reply, done};
pub use request::{Request, parse_bool, parse_uint};
