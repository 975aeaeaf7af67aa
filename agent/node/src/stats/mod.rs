//! Samples this node's usage into rings on its disk, and collects the samples of all nodes for a request.

pub(crate) mod cgroups;
mod collector;
mod ring;
mod sampler;

pub(crate) use collector::{Collector, Query};
pub(crate) use ring::Rings;
pub(crate) use sampler::Sampler;
