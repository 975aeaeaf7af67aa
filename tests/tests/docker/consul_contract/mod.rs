//! The part of the Consul contract that needs Docker Engines.

mod containers;
