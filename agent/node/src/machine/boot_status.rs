//! Whether this machine has rebooted, or is about to.

use std::path::Path;

use swarmer_cluster::local_node::boot_id;
use swarmer_plan::upgrade::rolling::in_place::BootStatus;

use super::systemd;

/// systemd-logind keeps this file while a shutdown is scheduled, as by `shutdown -r +1`.
const SCHEDULED: &str = "/run/systemd/shutdown/scheduled";

/// When the init process started, in clock ticks since the kernel's boot. This is field 22 of its `stat` file, and the
/// command name in field 2 may contain spaces.
fn init_start_time() -> Option<String> {
    let stat = std::fs::read_to_string("/proc/1/stat").ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    after_name.split_whitespace().nth(19).map(str::to_owned)
}

pub(crate) async fn read() -> BootStatus {
    BootStatus {
        // A host that is a system container (LXC, systemd-nspawn) reboots without its kernel. A boot ID that the
        // container manager mounts over the kernel's is not visible in the agent's sandbox.
        boot_id: format!("{}/{}", boot_id(), init_start_time().unwrap_or_default()),
        shutdown_pending: Path::new(SCHEDULED).exists() || systemd::machine_is_stopping().await,
    }
}
