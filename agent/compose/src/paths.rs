//! Paths as text. Nothing here looks at a file system, so symbolic links are not resolved.

/// Returns the absolute path without `.` and `..` segments. A relative `path` starts at `directory`.
pub(super) fn absolute(directory: &str, path: &str) -> String {
    let base = if path.starts_with('/') { "" } else { directory };
    format!("/{}", components(&format!("{base}/{path}")).join("/"))
}

/// Returns the names in a path, after resolving `.` and `..`.
pub(super) fn components(path: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            _ => names.push(name),
        }
    }
    names
}

pub(super) fn parent(path: &str) -> String {
    absolute(path, "..")
}

/// Returns the path as messages show it: relative, if it is inside the working directory.
pub(super) fn shown(working_directory: &str, path: &str) -> String {
    let inside = path.strip_prefix(working_directory);
    let inside = inside.and_then(|rest| rest.strip_prefix('/'));
    inside.unwrap_or(path).to_owned()
}
