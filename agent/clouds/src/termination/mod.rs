//! Termination notices: how a cloud announces that this machine will end, and how the agent confirms.

pub mod watcher;

use futures_util::future::BoxFuture;
use swarmer_core::model::termination::Notices;

use super::ProviderError;

mod aws_instance;
mod guestinfo_key;

pub(super) use aws_instance::AwsInstance;
pub(super) use guestinfo_key::GuestinfoKey;

/// A cloud that announces a machine's termination.
pub trait TerminationSource: Send + Sync {
    /// The value of `provider=`.
    fn kind(&self) -> &'static str;

    /// The present notices; mostly there are none.
    fn poll(&self) -> BoxFuture<'_, Result<Notices, ProviderError>>;

    /// Asks for more time before the machine ends.
    fn extend_deadline(&self) -> BoxFuture<'_, Result<(), ProviderError>>;

    /// Tells the cloud that the node has left and the machine may end.
    fn confirm_left(&self) -> BoxFuture<'_, Result<(), ProviderError>>;
}
