//! Watches for devices whose I/O is stuck, and keeps `drbdsetup` away from them (safety.md, F11). That program would
//! wait for the I/O while it holds a lock of the kernel, which `wg` and the commands for all other devices need.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use swarmer_plan::volumes::replication::{Device, Requests, Stall};
use swarmer_runtime::task::clock;

use super::drbd::{self, Drbd};
use super::program::{Result, remove};

/// This file exists while the device is stuck, so that a freeze or a restart of the service does not hide that.
const FILE: &str = "stuck";
pub(super) const STUCK: &str =
    "the replica's I/O is stuck: reset that host, unless its disk is only slow";
const STUCK_AFTER: Duration = Duration::from_secs(30);
const WATCH_EVERY: Duration = Duration::from_millis(500);
/// A command for a busy device waits this long, and is refused if the device was stalled for half of that time.
const CHECK_FOR: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_millis(20);

fn requests(status: &str, minor: u32, device: &Device) -> Requests {
    let statistics = fs::read_to_string(format!("/sys/block/drbd{minor}/stat"));
    Requests::parse(status, minor, device, &statistics.unwrap_or_default())
}

pub(super) fn is_stuck(drbd: Drbd) -> bool {
    drbd.file(FILE).exists()
}

/// Runs until it is cancelled.
pub(super) async fn watch() {
    let begun = clock::now();
    let mut stalls = BTreeMap::<u32, (Stall, bool)>::new();
    loop {
        let status = drbd::status();
        for (minor, device) in Device::parse_all(&status) {
            let requests = requests(&status, minor, &device);
            let (stall, was_stuck) = stalls.entry(minor).or_default();
            let is_stuck = stall.observe(requests, begun.elapsed()) >= STUCK_AFTER;
            let file = Drbd(minor).file(FILE);
            // The next round repeats a change that has failed.
            if is_stuck {
                let _ = fs::write(file, "");
            } else if !device.is_frozen && (*was_stuck || !requests.are_open) {
                let _ = remove(&file);
            }
            *was_stuck = is_stuck;
        }
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

/// Fails if the device is stuck, or may turn out to be. A frozen device passes, because DRBD does not wait for it.
pub(super) async fn check(drbd: Drbd) -> Result {
    let begun = clock::now();
    let mut stall = Stall::default();
    loop {
        let requests = requests(&drbd::status(), drbd.0, &drbd.listed().unwrap_or_default());
        let stalled = stall.observe(requests, begun.elapsed());
        if !requests.are_open {
            return Ok(());
        } else if is_stuck(drbd) {
            return Err(STUCK.into());
        } else if begun.elapsed() < CHECK_FOR {
            tokio::time::sleep(CHECK_EVERY).await;
        } else if stalled < CHECK_FOR / 2 {
            return Ok(());
        } else {
            return Err("the replica's I/O has stalled".into());
        }
    }
}
