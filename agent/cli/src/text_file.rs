//! Files that people write, as they save them.

use std::io::Read as _;
use std::path::Path;

use crate::failure::Failure;
use swarmer_core::config::decode;

pub fn read(path: &Path) -> Result<String, Failure> {
    let text = load(path);
    text.map_err(|error| Failure::file("read", path.display(), error))
}

/// The same for those who look at the error.
pub fn load(path: &Path) -> std::io::Result<String> {
    Ok(decode(&std::fs::read(path)?)?)
}

/// The same for a file that may be `-`: standard input.
pub(crate) fn input(file: &str) -> Result<String, Failure> {
    let name = if file == "-" { "standard input" } else { file };
    decode(&bytes(file)?).map_err(|why| Failure::file("read", name, why.into()))
}

/// The bytes of a file, or of standard input for `-`.
pub(crate) fn bytes(file: &str) -> Result<Vec<u8>, Failure> {
    if file != "-" {
        return std::fs::read(file).map_err(|error| Failure::file("read", file, error));
    }
    let mut bytes = Vec::new();
    std::io::stdin()
        .lock()
        .read_to_end(&mut bytes)
        .map_err(|error| Failure::file("read", "standard input", error))?;
    Ok(bytes)
}
