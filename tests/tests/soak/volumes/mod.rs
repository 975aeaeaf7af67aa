//! The long tests of volumes.

mod moves;
mod numbers;
mod offsite;
mod operator;
mod partitions;
mod pauses;
mod rows;
