//! The keys `tmpfs` and `shm_size`, which become mounts.

use serde_json::{Value, json};

use super::super::keys::{Keys, bytes};
use super::context::{Context, Service, push, texts_at};
use super::names::normalized;

/// Docker mounts every tmpfs with these options.
const DEFAULT_OPTIONS: [&str; 5] = ["", "rw", "noexec", "nosuid", "nodev"];

pub(super) fn translate(context: &Context<'_>, service: &mut Service<'_>) {
    for (text, _) in texts_at(&service.field, "tmpfs") {
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        let target = normalized(target);
        let mount = plain(&target, options).unwrap_or_else(|| as_volume(&target, options));
        push(&mut service.container()["Mounts"], mount);
        let text = format!("tmpfs {target} becomes a mount in memory");
        context.notes.add(service.name, text);
    }
    let mut keys = Keys::only(&service.field, &["shm_size"], context.errors);
    if let Some(size) = keys.bytes("shm_size").filter(|size| *size > 0) {
        let options = json!({ "SizeBytes": size, "Mode": 0o1777 });
        let mount = json!({ "Type": "tmpfs", "Target": "/dev/shm", "TmpfsOptions": options });
        push(&mut service.container()["Mounts"], mount);
        let text = "shm_size becomes a tmpfs at /dev/shm";
        context.notes.add(service.name, text);
    }
}

/// Returns `None` if an option is one that Swarm's tmpfs mounts lack, such as `exec` or `uid`.
fn plain(target: &str, options: &str) -> Option<Value> {
    let mut mount = json!({ "Type": "tmpfs", "Target": target });
    for option in options.split(',') {
        match option.split_once('=') {
            Some(("size", size)) => mount["TmpfsOptions"]["SizeBytes"] = json!(bytes(size)?),
            Some(("mode", mode)) => {
                mount["TmpfsOptions"]["Mode"] = json!(u32::from_str_radix(mode, 8).ok()?);
            }
            None if option == "ro" => mount["ReadOnly"] = json!(true),
            None if DEFAULT_OPTIONS.contains(&option) => {}
            _ => return None,
        }
    }
    Some(mount)
}

/// The `local` volume driver passes any option to the kernel. A later option overrides an earlier one.
fn as_volume(target: &str, options: &str) -> Value {
    let options = format!("noexec,nosuid,nodev,{options}");
    let options = json!({ "type": "tmpfs", "device": "tmpfs", "o": options });
    json!({
        "Type": "volume",
        "Target": target,
        "VolumeOptions": { "NoCopy": true, "DriverConfig": { "Name": "local", "Options": options } },
    })
}
