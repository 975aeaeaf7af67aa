//! The samples of CPU, memory, disk and requests that each node keeps, and what a server makes of them.

mod current;
mod frame;
mod graphs;
pub mod kernel;
#[cfg(test)]
mod tests;

pub use current::{CURRENT_WINDOW, Current, NodeStats, RouteStats, ServiceStats};
pub use frame::{Frame, NodeUsage, Range, SAMPLE_INTERVAL, Usage};
pub use graphs::{Graphs, Mark};

/// The frames of each node that has answered, by the node's name.
pub type Frames = std::collections::BTreeMap<String, Vec<Frame>>;
