//! Reads the recovery key and the repository's credentials. Neither is ever an argument, which other users could see.

use swarmer_core::model::Role;
use swarmer_runtime::pki::Token;

use crate::client::volumes;
use crate::failure::Failure;
use crate::terminal::{consent, progress};
use crate::text_file;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::process::Command;

const KEY: &str = "SWARMER_RECOVERY_KEY";
/// For each kind of repository, the beginnings of the variables that restic reads for it.
const PROVIDERS: [(&str, &[&str]); 6] = [
    ("s3:", &["AWS_"]),
    ("b2:", &["B2_"]),
    ("azure:", &["AZURE_"]),
    ("gs:", &["GOOGLE_"]),
    ("swift:", &["OS_", "ST_"]),
    ("rest:", &["RESTIC_REST_"]),
];

/// The named variables, or else those of the repository's provider. The restored cluster keeps them for its backups.
pub(super) fn environment(
    url: &str,
    names: &[String],
) -> Result<BTreeMap<String, String>, Failure> {
    if !names.is_empty() {
        return volumes::environment(names);
    }
    let provider = PROVIDERS.iter().filter(|(kind, _)| url.starts_with(kind));
    let prefixes: Vec<&str> = provider.flat_map(|(_, all)| all.iter().copied()).collect();
    let all = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let is_used = |name: &String| prefixes.iter().any(|prefix| name.starts_with(prefix));
    volumes::environment(&Vec::from_iter(all.filter(is_used)))
}

pub(super) fn recovery_key(file: Option<&Path>) -> Result<String, Failure> {
    let text = match (file, std::env::var(KEY)) {
        (Some(file), _) => text_file::read(file)?,
        (None, Ok(key)) => key,
        (None, Err(_)) if consent::has_terminal() => prompt()?,
        (None, Err(_)) => String::new(),
    };
    match text.trim() {
        "" => Err(Failure::usage(
            "the recovery key is missing",
            format!(
                "Add --key-file FILE, set {KEY}, or run the command on a terminal and enter the key."
            ),
        )),
        key => Ok(key.to_owned()),
    }
}

pub(super) fn server_token(file: &Path) -> Result<String, Failure> {
    let token: Token = text_file::read(file)?.parse()?;
    match token.role() {
        Role::Server => Ok(token.expose()),
        _ => Err(Failure::usage(
            format!("{} does not contain a server token", file.display()),
            "Create one with `swarmer token new`.",
        )),
    }
}

fn prompt() -> Result<String, Failure> {
    // Without stty, the key is visible while it is typed.
    let set_echo = |mode: &str| drop(Command::new("stty").arg(mode).status());
    progress::hide();
    set_echo("-echo");
    eprint!("Recovery key: ");
    let mut key = String::new();
    let read = io::stdin().read_line(&mut key);
    set_echo("echo");
    eprintln!();
    read.map_err(|error| Failure::file("read", "standard input", error))?;
    Ok(key)
}
