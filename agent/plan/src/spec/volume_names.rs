//! The names of the volumes that a Compose file does not name.
//!
//! A volume is found again by its name, so **changing these functions separates stacks from their data**.

const VOLUME_SLUG: usize = 60;

/// The volume that replaces a bind-mounted directory, such as `shop_dir-data` for `./data`.
pub fn directory_volume(stack: &str, key: &str) -> String {
    let path = key.trim_prefix("./");
    format!("{stack}_dir-{}", unique_slug(path))
}

/// The volume that replaces an anonymous one, such as `shop_db.var-lib-mysql`.
pub fn anonymous_volume(stack: &str, service: &str, target: &str) -> String {
    let slug = unique_slug(target.trim_start_matches('/'));
    format!("{stack}_{service}.{slug}")
}

/// Replaces each run of characters other than letters, digits and `_` with one hyphen.
pub fn slug(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join("-")
}

/// A slug that no other path has. It ends with a hash if the path cannot be read back from it.
fn unique_slug(path: &str) -> String {
    let slug: String = slug(path).chars().take(VOLUME_SLUG).collect();
    match slug.as_str() {
        "" => hash(path),
        _ if slug.replace('-', "/") == path => slug,
        _ => format!("{slug}-{}", hash(path)),
    }
}

/// The 32-bit FNV-1a hash. The standard library's hashes may change between releases.
pub fn hash(text: &str) -> String {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    format!("{:08x}", text.bytes().fold(0x811c_9dc5, step))
}
