//! Tests of decisions whose input is a Compose file.

mod masking;

mod policy;

mod agent_ports;
mod jobs;
mod visibility;
