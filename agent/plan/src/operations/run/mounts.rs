//! The option `--volume` of `swarmer run`.

use std::str::FromStr;

use serde_json::{Value, json};

/// A value of `--volume`: `[SOURCE:]TARGET[:ro]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// A volume's name or a path. It is empty for an anonymous volume.
    pub source: String,
    pub target: String,
    pub is_read_only: bool,
}

impl FromStr for Mount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts: Vec<&str> = text.split(':').collect();
        let (source, target, options) = match parts[..] {
            [target] => ("", target, ""),
            [source, target] if !source.is_empty() => (source, target, ""),
            [source, target, options] if !source.is_empty() => (source, target, options),
            _ => return Err("expected [SOURCE:]TARGET[:ro], such as media:/app/media".to_owned()),
        };
        let target = target.trim_end_matches('/');
        if !target.starts_with('/') || target.split('/').any(|part| part == "..") {
            return Err(
                "the path in the container must be absolute, and must be neither / nor contain .."
                    .to_owned(),
            );
        }
        // The other options are for SELinux and macOS, and Docker ignores them in a Swarm.
        let known = [
            "",
            "ro",
            "rw",
            "z",
            "Z",
            "cached",
            "consistent",
            "delegated",
        ];
        if let Some(option) = options.split(',').find(|option| !known.contains(option)) {
            return Err(format!("unknown option {option:?}: use ro or rw"));
        }
        Ok(Self {
            source: source.to_owned(),
            target: target.to_owned(),
            is_read_only: options.split(',').any(|option| option == "ro"),
        })
    }
}

impl Mount {
    pub fn is_path(&self) -> bool {
        self.source.starts_with(['.', '/', '~'])
    }

    /// The mount in Docker's API. `kind` is `volume` or `bind`.
    pub fn spec(&self, kind: &str, source: &str) -> Value {
        json!({ "Type": kind, "Source": source, "Target": self.target, "ReadOnly": self.is_read_only })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_is_read_as_compose_reads_it() {
        for (text, expected) in [
            ("media:/app/media/", Some(("media", "/app/media", false))),
            ("./dump:/dump:ro,z", Some(("./dump", "/dump", true))),
            ("/scratch", Some(("", "/scratch", false))),
            ("media", None),
            (":/data", None),
            ("media:data", None),
            ("media:/", None),
            ("media:/a/../..", None),
            ("media:/data:readonly", None),
            ("a:/b:ro:x", None),
        ] {
            let found = text.parse::<Mount>().ok();
            let found = found
                .as_ref()
                .map(|mount| (&*mount.source, &*mount.target, mount.is_read_only));
            assert_eq!(found, expected, "{text}");
        }
    }
}
