//! Consul's clients that take long to build or to test.

mod command_line;
mod consul_template;
mod patroni;
mod prometheus;
mod vault;
