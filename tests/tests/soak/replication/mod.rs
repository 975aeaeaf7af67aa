//! Replicated volumes under faults and operations, on machines with their own kernels.

mod faults;
mod hazards;
mod maintenance;
mod numbers;
mod operations;
mod workers;
