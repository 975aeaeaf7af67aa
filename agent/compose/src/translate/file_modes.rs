//! The owner and the mode of a shipped file.
//!
//! A shipped file is readable by all users of its container, because many images start as root and then switch to
//! another user. Only keys keep a private mode, because programs such as ssh and PostgreSQL refuse them otherwise.

use super::context::{Context, Service};
use super::names::file_name;

/// Files without a PEM key whose readers insist on a private mode.
const PRIVATE_NAMES: [&str; 5] = [".key", "keyfile", "pgpass", "netrc", "msmtprc"];

pub(super) struct ShippedFile<'f> {
    /// The path as the stack remembers it, such as `./deploy.key`.
    pub(super) key: &'f str,
    /// The absolute path on this machine.
    pub(super) path: &'f str,
    pub(super) has_private_key: bool,
    pub(super) is_secret: bool,
}

/// Returns the only user who may read the file, or `None` if all users may.
pub(super) fn private_owner(
    context: &Context<'_>,
    service: &Service<'_>,
    file: &ShippedFile<'_>,
) -> Option<u32> {
    let local = context.inputs.files;
    let (mode, local_owner) = local.mode_and_owner(file.path)?;
    let key = file.key;
    let name = file_name(file.key).to_ascii_lowercase();
    let needs_mode = file.has_private_key || PRIVATE_NAMES.iter().any(|end| name.ends_with(end));
    if mode & 0o077 != 0 || !(needs_mode || file.is_secret) {
        return None;
    }
    let image = context.inputs.images.get(&service.full_name());
    let user = service.spec["TaskTemplate"]["ContainerSpec"]["User"].as_str();
    let user = user
        .filter(|user| !user.is_empty())
        .or_else(|| image?.user.as_deref());
    let uid = match user.and_then(|user| user.split(':').next()) {
        Some("" | "root") => Some(0),
        user => user.and_then(|user| user.parse().ok()),
    };
    let warn = |text: String| context.notes.warn(service.name, text);
    match uid.filter(|_| needs_mode) {
        Some(0) => {
            // Somebody has given the file to the user to whom the container switches.
            let project_owner = local
                .mode_and_owner(context.directory)
                .map(|(_, owner)| owner);
            if project_owner.is_some_and(|owner| owner != local_owner) {
                return Some(local_owner);
            }
            warn(format!(
                "{key} keeps its private mode, so only root can read it. If the program switches to another user, set `user:` to that user's ID, or use `secrets` with `uid`"
            ));
            Some(0)
        }
        Some(uid) => Some(uid),
        None => {
            warn(format!(
                "{key} has a private mode here, but all users of the container can read it, so that the program's user can. For another mode, use `secrets` with `uid` and `mode`"
            ));
            None
        }
    }
}
