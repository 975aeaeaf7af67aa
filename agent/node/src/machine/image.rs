//! What the machine image says about itself, and about the user data of this boot.

use std::fs;

/// Only machines made from Swarmer's image have it.
pub(super) const MANIFEST: &str = "/usr/share/swarmer-image.json";
/// `packer/image/usr/lib/swarmer/saved-configuration` writes these two files before the agent starts.
const ERROR: &str = "/run/swarmer-user-data/error";
const NOTES: &str = "/run/swarmer-user-data/notes";

/// When the image was built, in Unix seconds.
pub(crate) fn built() -> Option<u64> {
    let manifest: serde_json::Value = serde_json::from_slice(&fs::read(MANIFEST).ok()?).ok()?;
    manifest.get("built")?.as_u64()
}

/// Why the user data was rejected.
pub fn user_data_error() -> Option<String> {
    one_line(ERROR)
}

/// The parts of the user data that have no effect.
pub fn user_data_notes() -> Option<String> {
    one_line(NOTES)
}

fn one_line(path: &str) -> Option<String> {
    let bytes = fs::read(path).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    Some(text.split_whitespace().collect::<Vec<_>>().join(" "))
}
