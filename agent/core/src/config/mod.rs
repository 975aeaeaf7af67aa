//! `swarmer.yaml`, which configures a node, `servers.yml`, which lists a cluster's machines, and `site.yaml`.
//!
//! Each section of a file is declared once with `section!`, which generates its struct, its parser and its JSON Schema.
//! Parsing reports all errors at once, each with its line and key, what was found and what was expected. Errors never
//! quote a secret. No input makes the parser panic or run for long.
//!
//! Nothing here reads files, the environment or the host's interfaces: see
//! [`SecretSource::resolve`] and [`AdminNetwork::pick`].

pub mod diagnostics;
pub mod encoding;
pub mod error;
pub mod field;
mod join;
mod key;
mod network;
mod own_settings;
mod secret;
mod section;
mod servers_yml;
mod service_file;
mod site;
mod storage;
mod swarmer_yaml;
mod template;
mod unknown_key;
pub mod yaml;
mod yaml_1_1;
mod yaml_errors;

#[cfg(test)]
mod tests;

pub use encoding::{NotText, decode, decode_lossy};
pub use error::{ConfigError, ConfigErrors, Place, Problem};
pub use join::{DEFAULT_RPC_PORT, JoinSource};
pub use network::{AdminNetwork, FLOATING_LABEL};
pub use own_settings::Block;
pub use secret::{Secret, SecretError, SecretSource, SecretStore};
pub use servers_yml::{Machine, Servers, servers_schema};
pub use service_file::{fold_key, unknown_check_keys, unknown_service_keys};
pub use site::{HttpProxy, LoadCertificates, SiteSettings, site_schema};
pub use storage::{S3, Storage};
pub use swarmer_yaml::{
    Config, ContainerAccess, Dns, Docker, Firewall, Http, Listen, Log, LogFormat, LogLevel,
    MAX_EXPECT, MAX_MULTIPLIER, Recursors, Registrator, Registry, SwarmMode, Timing, schema,
};
pub use template::{Part, Template};
pub use unknown_key::distance;

pub use yaml::write as write_yaml;

/// The exit code for a bad configuration (`sysexits.h`).
pub const EX_CONFIG: u8 = 78;
