//! Decisions for the off-site backup, and the ownership of all restic repositories outside the cluster.
//!
//! The off-site repository has four kinds of snapshots. A backup consists of a snapshot of the images, one of each
//! volume, and the cluster snapshot. The cluster snapshot is written last and names the others, so an interrupted
//! backup is never listed. The fourth kind records the repository's owner.

mod access;
mod manifest;
pub mod ownership;
mod records;
mod retention;
mod snapshots;
mod volume_selection;

pub use access::{
    Purpose, advice, connection_advice, is_recovery_key, is_same_server, normal_address,
    normal_key, s3_settings,
};
pub use manifest::{FORMAT, FileSum, ImagesPart, Manifest, VolumePart};
pub use ownership::{Claim, OWNER_HOST, Owner, Ownership, ownership};
pub use records::{
    Answer, Details, Health, OFFSITE, OFFSITE_BACKUP, Offsite, Progress, Request, Setting, Summary,
    Task, summary,
};
pub use retention::expired;
pub use snapshots::{
    CLUSTER_HOST, IMAGES_TAG, OffsiteBackup, Snapshot, VOLUME_HOST, backups, cluster_tags, copy_of,
};
pub use volume_selection::{
    CarriedOver, Refresh, carry_over, newest_backups, outdated, refresh, repair_may_forget,
    restorable, unscheduled,
};
