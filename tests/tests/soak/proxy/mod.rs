//! The long tests of the proxy.

mod numbers;
mod traefik;
mod two_versions;
mod zone;
