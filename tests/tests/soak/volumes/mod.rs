//! The long tests of volumes.

mod model;
mod moves;
mod numbers;
mod offsite;
mod operator;
mod partitions;
mod pauses;
mod rows;
