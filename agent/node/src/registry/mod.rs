//! The image registry. Each server stores content by its digest on its own disk; what a repository's
//! tags mean is in the cluster's state. Any server answers for all of them, through the [`Front`] on its
//! registry port. A worker's front passes requests on to the servers, for the engine beside it.
//!
//! To keep: content is acknowledged when enough servers have it on their disks ([`copies`]), a manifest
//! when they have all that it needs, and its tag is committed after that. So nobody ever sees a tag
//! without its layers (safety.md, I1 to I4).

mod access;
mod answer;
mod api;
mod blobs;
mod bucket;
mod bucket_loop;
mod built;
mod copies;
mod deletion;
mod deployers;
mod export;
mod forward;
mod front;
mod image_config;
mod image_copier;
mod image_copy_loop;
mod images;
mod import;
mod index;
mod lost_content;
mod manifests;
mod peer_api;
mod peers;
mod reading;
mod rereading;
mod restic;
mod restic_repair;
mod retention;
mod row;
mod saving;
mod short_names;
mod takeover;
mod upkeep;
mod upload;
mod uploads;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod test_format_1;

pub use access::{Admission, Authorizer, Credential};
pub use bucket::{Bucket, BucketError};
pub use bucket_loop::BucketLoop;
pub use built::ExpiryLoop;
pub use deletion::RemovalPlan;
pub(crate) use export::{Exported, checked_blobs};
pub use front::{Front, Serves};
pub use image_copier::ImageCopier;
pub use image_copy_loop::ImageCopyLoop;
pub use images::Images;
pub(crate) use import::import_blobs;
pub use peers::Peers;
pub use rereading::reread_images;
pub use retention::{RemoveError, enforce_policy, policy, set_policy};
pub use upkeep::UpkeepLoop;
