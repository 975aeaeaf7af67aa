//! Paths as text. Nothing here looks at a file system, so symbolic links are not resolved.

/// Returns the absolute path without `.` and `..` segments. A relative `path` starts at `directory`.
pub fn absolute(directory: &str, path: &str) -> String {
    let base = if path.starts_with('/') { "" } else { directory };
    format!("/{}", components(&format!("/{base}/{path}")).join("/"))
}

/// Like [`absolute`], from the root directory.
pub fn normalized(path: &str) -> String {
    absolute("/", path)
}

/// Returns the names in a path, after resolving `.` and `..`. As in Go, a relative path keeps its leading `..`.
pub fn components(path: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." if names.last().is_some_and(|last| *last != "..") => drop(names.pop()),
            ".." if path.starts_with('/') => {}
            _ => names.push(name),
        }
    }
    names
}

pub fn parent(path: &str) -> String {
    absolute(path, "..")
}

/// Returns the path as messages show it: relative, if it is inside the working directory.
pub fn shown(working_directory: &str, path: &str) -> String {
    let inside = path.strip_prefix(working_directory);
    let inside = inside.and_then(|rest| rest.strip_prefix('/'));
    inside.unwrap_or(path).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_relative_path_can_leave_its_start() {
        assert_eq!(absolute("/srv/shop", "../a//./b/"), "/srv/a/b");
        assert_eq!(absolute("/srv/shop", "/a/../.."), "/");
        assert_eq!(absolute("shop", "../../a"), "/a");
        assert_eq!(components("a/../../../b"), ["..", "..", "b"]);
    }
}
