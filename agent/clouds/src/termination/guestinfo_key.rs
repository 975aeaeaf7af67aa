//! vSphere: a guestinfo key that the VM's owner sets, and in which the agent answers.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use swarmer_core::model::termination::{LEFT, Notices};

use super::TerminationSource;
use crate::{ProviderError, guestinfo};

/// Under `guestinfo.`.
const KEY: &str = "swarmer.leave";

pub(crate) struct GuestinfoKey;

impl TerminationSource for GuestinfoKey {
    fn kind(&self) -> &'static str {
        "vsphere"
    }

    fn poll(&self) -> BoxFuture<'_, Result<Notices, ProviderError>> {
        async {
            let key = guestinfo::get(KEY).await?;
            Ok(Notices {
                key: key.map(|value| value.expose().to_owned()),
                ..Notices::default()
            })
        }
        .boxed()
    }

    /// Not needed: whoever set the key waits for the answer.
    fn extend_deadline(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        async { Ok(()) }.boxed()
    }

    fn confirm_left(&self) -> BoxFuture<'_, Result<(), ProviderError>> {
        guestinfo::set(KEY, LEFT).boxed()
    }
}
