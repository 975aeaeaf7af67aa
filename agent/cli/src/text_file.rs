//! Files that people write, as they save them. Each is read within a limit, which is [`DEFAULT_LIMIT`] unless the
//! function takes one.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;
use std::path::Path;

use crate::failure::Failure;
use swarmer_core::config::{decode, yaml};
use swarmer_runtime::disk::bounded::{self, DEFAULT_LIMIT, MIB};

/// The limit for env files, and for the other files that a Compose or stack file names.
pub(crate) const PROJECT_FILE_LIMIT: u64 = MIB;

pub fn read(path: &Path) -> Result<String, Failure> {
    read_within(path, DEFAULT_LIMIT)
}

pub(crate) fn read_within(path: &Path, limit: u64) -> Result<String, Failure> {
    let text = load_within(path, limit);
    text.map_err(|error| Failure::file("read", path.display(), error))
}

/// Reads a stack, site or node file.
pub fn read_yaml(path: &Path) -> Result<String, Failure> {
    let limit = yaml::MAX_BYTES as u64;
    // The parser applies the limit to the decoded text, which may be shorter than the file.
    let text = load(path).map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => bounded::too_large(limit),
        _ => error,
    });
    text.map_err(|error| Failure::file("read", path.display(), error))
}

/// Like [`read`], for callers that look at the error.
pub fn load(path: &Path) -> io::Result<String> {
    load_within(path, DEFAULT_LIMIT)
}

fn load_within(path: &Path, limit: u64) -> io::Result<String> {
    Ok(decode(&bounded::read(path, limit)?)?)
}

/// Like [`read`], for a file that may be `-`: standard input.
pub(crate) fn input(file: &str) -> Result<String, Failure> {
    input_within(file, DEFAULT_LIMIT)
}

pub(crate) fn input_within(file: &str, limit: u64) -> Result<String, Failure> {
    decode(&bytes(file, limit)?).map_err(|why| Failure::file("read", name(file), why.into()))
}

/// The bytes of a file, or of standard input for `-`.
pub(crate) fn bytes(file: &str, limit: u64) -> Result<Vec<u8>, Failure> {
    let opened = match file {
        "-" => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        path => File::open(path),
    };
    let bytes = opened.and_then(|opened| bounded::read_rest(&opened, Vec::new(), limit));
    bytes.map_err(|error| Failure::file("read", name(file), error))
}

fn name(file: &str) -> &str {
    if file == "-" { "standard input" } else { file }
}
