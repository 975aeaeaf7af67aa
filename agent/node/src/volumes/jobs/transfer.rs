//! The copier between two nodes.

use std::time::Duration;

use crate::volumes::error::{Result, refused};
use crate::volumes::link::Link;
use crate::volumes::orders::CopierOrder;
use swarmer_core::plan::volumes::{LONGEST_STOP, is_last_live_pass};

pub(super) struct Transfer {
    pub(super) volume: String,
    pub(super) from: Link,
    pub(super) to: Link,
    /// The volume's size in the last pass.
    pub(super) bytes: u64,
}

impl Transfer {
    pub(super) async fn begin(volume: &str, mut from: Link, mut to: Link) -> Result<Self> {
        let token = to.copier(CopierOrder::Token).await?;
        let keep = from.copier(CopierOrder::Send(token)).await?;
        to.copier::<()>(CopierOrder::Receive { keep }).await?;
        Ok(Self {
            volume: volume.to_owned(),
            from,
            to,
            bytes: 0,
        })
    }

    pub(super) async fn pass(&mut self, live: bool) -> Result<Duration> {
        let pass = self.from.pass_to(&mut self.to, live).await?;
        tracing::debug!(volume = self.volume, live, ?pass, "finished a copy pass");
        self.bytes = pass.bytes;
        if live {
            self.to.copier::<()>(CopierOrder::Sync).await?;
        }
        Ok(pass.took)
    }
}

/// Copies while the services run, until the next pass will be short. `urgent`: or no shorter.
pub(super) async fn catch_up(transfers: &mut [Transfer], urgent: bool) -> Result {
    let mut took = Vec::new();
    while !is_last_live_pass(&took) {
        let mut together = Duration::ZERO;
        for transfer in &mut *transfers {
            together = together.saturating_add(transfer.pass(true).await?);
        }
        took.push(together);
    }
    match took.last().filter(|last| !urgent && **last > LONGEST_STOP) {
        None => Ok(()),
        Some(last) => Err(refused(format!(
            "the volume changes faster than it can be copied: copy pass {} still took {} s, and services may be \
             stopped for at most {} s. Scale them to 0 first, or wait for a quieter time",
            took.len(),
            last.as_secs(),
            LONGEST_STOP.as_secs()
        ))),
    }
}
