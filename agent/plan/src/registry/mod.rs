//! What the image registry accepts, what it records in the cluster's state, and which images go. The
//! state has the manifests of each repository and what its tags mean. Where the bytes are is not
//! recorded: servers ask one another.

mod built;
mod deployers;
mod digest;
mod distribution;
mod manifest;
mod names;
mod records;
mod retention;
mod short_names;
mod target;

pub use built::{BUILD_TAG_LENGTH, CHANGED_SUFFIX, expired_builds, expiry_time, is_build_tag};
pub use deployers::{
    ProtectedService, StackContent, UPLOADED_BLOBS, UploadedBlobs, check_push, check_request,
    check_worker_push, check_worker_request,
};
pub use digest::{Algorithm, Digest};
pub use distribution::{OldFile, blob_path};
pub use manifest::{Manifest, ManifestError};
pub use names::{ImageName, belongs_to_stack, is_repository, is_tag};
pub use records::{
    ImageRecord, ImageSummary, ManifestRecord, PREFIX, Repository, TagRecord, manifest_key, tag_key,
};
pub use retention::{RemovalStep, Retention, Unwanted, removed, unwanted, wanted};
pub use short_names::{short_name, under_short_names};
pub use target::Target;
