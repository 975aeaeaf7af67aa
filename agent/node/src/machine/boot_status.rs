//! Whether this machine has rebooted, and how, or is about to.

use std::path::Path;
use std::sync::Arc;

use procfs::process::Process;
use serde::{Deserialize, Serialize};
use swarmer_cluster::local_node::boot_id;
use swarmer_cluster::store::report::Report;
use swarmer_core::model::JsonVersion;
use swarmer_plan::alerts::host_events::{Boot, HOST_BOOT};
use swarmer_plan::upgrade::rolling::in_place::BootStatus;
use swarmer_runtime::disk::DataDir;
use swarmer_runtime::task::{Shutdown, clock};

use super::systemd;

const FILE: &str = "last-boot.json";
/// systemd-logind keeps this file while a shutdown is scheduled, as by `shutdown -r +1`.
const SCHEDULED: &str = "/run/systemd/shutdown/scheduled";

/// When the init process started, in clock ticks since the kernel's boot.
fn init_start_time() -> Option<String> {
    let stat = Process::new(1).ok()?.stat().ok()?;
    Some(stat.starttime.to_string())
}

/// A host that is a system container (LXC, systemd-nspawn) reboots without its kernel. A boot ID that the container
/// manager mounts over the kernel's is not visible in the agent's sandbox.
fn present_boot() -> String {
    format!("{}/{}", boot_id(), init_start_time().unwrap_or_default())
}

pub(crate) async fn read() -> BootStatus {
    BootStatus {
        boot_id: present_boot(),
        shutdown_pending: Path::new(SCHEDULED).exists() || systemd::machine_is_stopping().await,
    }
}

/// What the agent keeps on its disk about the boot in which it has run last.
#[derive(Serialize, Deserialize)]
struct LastBoot {
    id: String,
    /// `None` in the boot in which the node was set up.
    boot: Option<Boot>,
    is_stopped: bool,
}

/// Reports this boot, and notes for the next one whether the agent was stopped.
pub(crate) async fn report(disk: DataDir, report: Arc<Report>, shutdown: Shutdown) {
    let id = present_boot();
    let last: Option<LastBoot> = disk
        .read_versioned(FILE, JsonVersion::FIRST)
        .unwrap_or_default();
    let boot = match last {
        Some(last) if last.id != id => Some(Boot {
            time: clock::unix_millis(),
            was_shut_down: last.is_stopped,
        }),
        last => last.and_then(|last| last.boot),
    };
    report.set(HOST_BOOT, boot);
    let save = |is_stopped| {
        let last = LastBoot {
            id: id.clone(),
            boot,
            is_stopped,
        };
        if let Err(error) = disk.write_versioned(FILE, JsonVersion::FIRST, &last) {
            tracing::warn!(%error, "cannot store whether the agent runs");
        }
    };
    save(false);
    shutdown.begun().await;
    save(true);
}
