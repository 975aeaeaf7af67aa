//! Makes the agent shrink after a burst of work, such as copying images from another server.

use std::thread;
use std::time::Duration;

use swarmer_runtime::task::clock;

const INTERVAL: Duration = Duration::from_secs(10);
/// Trimming a large, fragmented heap is slow and blocks allocations. The pause after a trim is therefore at least this
/// many times as long as the trim took.
const PAUSE_FACTOR: u32 = 1000;

/// Starts a thread that regularly returns free memory to the system, until the process ends.
pub(crate) fn release_regularly() {
    let thread = thread::Builder::new().name("release-memory".to_owned());
    let started = thread.spawn(|| {
        loop {
            let start = clock::now();
            swarmer_allocator::release_free_memory();
            thread::sleep(INTERVAL.max((clock::now() - start) * PAUSE_FACTOR));
        }
    });
    if let Err(error) = started {
        tracing::warn!(%error, "cannot start the thread that releases free memory");
    }
}
