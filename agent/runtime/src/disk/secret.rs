//! Reads secrets from the sources that the configuration names.

use swarmer_core::config::{Secret, SecretError, SecretSource, decode};

use super::bounded::{self, DEFAULT_LIMIT};

/// Reads a secret that is on this host: in a file, in a variable, or in the configuration itself.
pub fn read_secret(source: &SecretSource) -> Result<Secret, SecretError> {
    source.resolve(
        |name| std::env::var(name).ok(),
        |path| {
            let bytes = bounded::read(path, DEFAULT_LIMIT).map_err(|error| error.to_string())?;
            decode(&bytes).map_err(|why| why.to_string())
        },
    )
}
