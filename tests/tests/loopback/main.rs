//! The integration tests of `make test`: clusters of real agents on loopback addresses. They need no root, and no
//! program beyond `swarmer` and Debian's base tools.

mod bootstrap;
mod modules;
mod node_failures;
mod registry;
mod returning_nodes;
mod versions;
