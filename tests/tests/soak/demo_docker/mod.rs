//! The long tests of the demo with Docker Engines.

mod mishaps;
