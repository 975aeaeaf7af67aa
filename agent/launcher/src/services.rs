//! The Docker Engine and the proxy of a machine, started as their systemd units would start them.

use std::path::{Path, PathBuf};

/// The script that runs the proxy as an unprivileged user who may bind ports below 1024. `$0` is the path of `swarmer`.
pub const PROXY: &str = "
install -d -o 65534 -g 65534 /run/swarmer-entry
exec setpriv --pdeathsig KILL --reuid 65534 --regid 65534 --clear-groups --no-new-privs \
    --bounding-set -all,+net_bind_service --inh-caps -all,+net_bind_service \
    --ambient-caps -all,+net_bind_service -- \"$0\" proxy serve";

/// The script that creates the file system of an image in a new directory `$root`. The image has the host's BusyBox
/// with all applets, its libraries if it is linked dynamically, and an empty `/www`.
pub const BUSYBOX: &str = r#"
root=$(mktemp -d /run/image.XXXXXX)
chmod 755 $root
mkdir $root/bin $root/www $root/etc
mkdir -m 1777 $root/tmp
cp "$(command -v busybox)" $root/bin/
for library in $(ldd $root/bin/busybox 2>/dev/null | grep -o '/[^ ]*'); do install -D $library $root$library; done
for applet in $(busybox --list); do [ $applet = busybox ] || ln -s busybox $root/bin/$applet; done
"#;

/// The script that runs the Docker Engine, with its containers in the control group `cgroup`. `$0` is the path of
/// `swarmer`, which first runs with each of the argument lists in `before`.
///
/// Stale PID files are removed, because the engine would wait for their processes. The shell keeps running, because
/// as PID 1 it reaps containerd's orphaned shims. The engine starts its own containerd, which inherits the `PATH`.
pub fn engine(before: &[impl AsRef<str>], cgroup: &str) -> String {
    let before: String = before
        .iter()
        .map(|arguments| format!("\"$0\" {}; ", arguments.as_ref()))
        .collect();
    format!(
        "rm -f /run/docker.pid /run/docker/containerd/containerd.pid; \
         PATH=/etc/docker/swarmer-path:$PATH; mkdir -p /run/swarmer-containerd; \
         printenv PATH >/run/swarmer-containerd/path; \
         {before}dockerd --cgroup-parent /{cgroup} & wait $!"
    )
}

/// Removes the top-level control groups whose names match. They are all that an engine leaves behind when its
/// namespaces are gone. Returns the groups that could not be removed, usually because they still have processes.
pub fn remove_cgroups(matches: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let root = Path::new("/sys/fs/cgroup");
    // With cgroup v1, each controller has a hierarchy of its own.
    let hierarchies = subdirectories(root).chain([root.to_owned()]);
    let mut groups: Vec<PathBuf> = hierarchies.flat_map(|path| subdirectories(&path)).collect();
    groups.retain(|group| {
        let name = group.file_name().unwrap_or_default();
        matches(&name.to_string_lossy()) && !remove_cgroup(group)
    });
    groups
}

/// Returns whether the group is gone.
fn remove_cgroup(group: &Path) -> bool {
    for child in subdirectories(group) {
        remove_cgroup(&child);
    }
    std::fs::remove_dir(group).is_ok() || !group.exists()
}

fn subdirectories(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
}
