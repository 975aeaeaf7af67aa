//! Names for bind mounts, volumes and configs that are the same on every machine and in every checkout.
//!
//! A volume is found again by its name, so **changing these functions separates stacks from their data**.

pub(super) use swarmer_core::paths::normalized;
use swarmer_core::paths::{absolute, components};
use swarmer_plan::spec::volume_names::hash;
pub(super) use swarmer_plan::spec::volume_names::{anonymous_volume, directory_volume, slug};

/// Docker allows 64 characters in a config's name, and the deploy appends a version such as `_12`.
const CONFIG_PREFIX: usize = 48;

/// Returns the key under which a stack remembers the bind mount of `path`, which may be relative to the
/// project's directory. The key has one of the forms `./data`, `../data`, `~/data` and `/srv/data`.
pub fn mount_key(path: &str, project_directory: &str, home: Option<&str>) -> String {
    if path == "~" || path.starts_with("~/") {
        return join("~", &normalized(&path[1..])[1..]);
    }
    if !path.starts_with('/') {
        return relative(&absolute(project_directory, path), project_directory);
    }
    let path = normalized(path);
    let inside = |prefix: &str, directory: &str| {
        let rest = below(&path, directory).filter(|_| directory != "/")?;
        Some(join(prefix, rest))
    };
    let key = inside(".", project_directory).or_else(|| inside("~", &normalized(home?)));
    key.unwrap_or(path)
}

/// Writes an absolute path as seen from `directory`.
pub(super) fn relative(path: &str, directory: &str) -> String {
    let path = normalized(path);
    let path = components(&path);
    let directory = components(directory);
    let common = path.iter().zip(&directory).take_while(|(a, b)| a == b);
    let common = common.count();
    let mut parts = match directory.len() - common {
        0 => vec!["."],
        levels => vec![".."; levels],
    };
    parts.extend(&path[common..]);
    parts.join("/")
}

/// Returns the part of `path` below `directory`, which is empty if they are the same.
pub(super) fn below<'p>(path: &'p str, directory: &str) -> Option<&'p str> {
    match path.strip_prefix(directory.trim_end_matches('/'))? {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    }
}

pub(super) fn join(directory: &str, rest: &str) -> String {
    match rest {
        "" => directory.to_owned(),
        _ => format!("{}/{rest}", directory.trim_end_matches('/')),
    }
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// The config that holds a bind-mounted file.
pub(super) fn config(stack: &str, key: &str) -> String {
    let readable = format!("{stack}_{}", slug(file_name(key)));
    let readable: String = readable.chars().take(CONFIG_PREFIX).collect();
    format!("{readable}-{}", hash(&format!("{stack} {key}")))
}
