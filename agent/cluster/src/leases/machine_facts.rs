//! Reports the machine's disk and kernel features with the node's lease.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::store::Store;
use crate::store::report::Report;
use swarmer_plan::facts;
use swarmer_runtime::machine::own_architecture;
use swarmer_runtime::task::{Shutdown, clock};

const INTERVAL: Duration = Duration::from_secs(20);
/// How often to check for a new leader, and resend all facts to it. A new leader starts without facts, and needs them
/// to know whether this node is healthy.
const LOOK: Duration = Duration::from_secs(1);

pub async fn run(store: Arc<Store>, report: Arc<Report>, data_dir: PathBuf, shutdown: Shutdown) {
    report.set(facts::IPVS, has_ipvs());
    report.set(facts::ARCHITECTURE, own_architecture().to_owned());
    let mut leader = None;
    let mut due = clock::now();
    loop {
        let leads = store.contact().leader;
        if leads != leader || due <= clock::now() {
            leader = leads;
            due = clock::now() + INTERVAL;
            report.send_again();
            report_disk(&report, &data_dir);
        }
        tokio::select! {
            () = shutdown.begun() => return,
            () = tokio::time::sleep(clock::on_beat(LOOK)) => {}
        }
    }
}

fn report_disk(report: &Report, data_dir: &Path) {
    if let Ok(disk) = swarmer_runtime::disk::space(data_dir) {
        report.set(facts::DISK_FREE, disk.free);
        report.set(facts::DISK_SIZE, disk.total);
    }
}

/// Whether the kernel supports IPVS. Docker loads the module on first use, so an installed module counts too.
fn has_ipvs() -> bool {
    let release = rustix::system::uname()
        .release()
        .to_string_lossy()
        .into_owned();
    let is_installed = || {
        let index = std::fs::read_to_string(format!("/lib/modules/{release}/modules.dep"));
        index.is_ok_and(|index| index.contains("/ip_vs.ko"))
    };
    Path::new("/proc/net/ip_vs").exists() || is_installed()
}
