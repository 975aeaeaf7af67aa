//! Programs on this machine, and how to quote them for a shell.

use std::io;
use std::path::{Path, PathBuf};

use super::error::DemoError;

/// Used without `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Finds `name` in `PATH`.
pub(super) fn find(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    let mut places = std::env::split_paths(&path).map(|directory| directory.join(name));
    places.find(|place| place.is_file())
}

pub(super) fn own_file() -> Result<PathBuf, DemoError> {
    let file = std::env::current_exe()
        .map_err(|error| DemoError::io("find", "the swarmer executable", error))?;
    if file.is_file() {
        return Ok(file);
    }
    let gone = io::Error::from(io::ErrorKind::NotFound);
    Err(DemoError::io("start nodes with", file.display(), gone))
}

/// How to run `own_file` in a shell: `swarmer` if that is the one in `PATH`.
pub(super) fn shell_name(own_file: &Path) -> String {
    let in_path = find("swarmer").and_then(|file| file.canonicalize().ok());
    if in_path.is_some() && in_path == own_file.canonicalize().ok() {
        return "swarmer".to_owned();
    }
    quoted(&own_file.display().to_string())
}

/// `text` as one word of a shell.
pub(super) fn quoted(text: &str) -> String {
    // Quoting fails only for a NUL, which no path or argument contains.
    shlex::try_quote(text).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_text_stays_one_word() {
        assert_eq!(quoted("/a/b-c.d"), "/a/b-c.d");
        assert_eq!(quoted("/a b"), "'/a b'");
        assert_eq!(quoted("it's"), r#""it's""#);
        assert_eq!(quoted("$HOME"), "'$HOME'");
        assert_eq!(quoted(""), "''");
    }

    #[test]
    fn programs_are_found_in_the_path() {
        assert!(find("sh").is_some());
        assert!(find("no-such-program-anywhere").is_none());
    }
}
