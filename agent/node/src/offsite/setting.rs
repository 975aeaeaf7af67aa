//! The setting of the off-site backup, whose credentials and key are encrypted in the cluster's state.

use swarmer_core::model::duration;
use swarmer_core::state::State;
use swarmer_plan::offsite::{OFFSITE, Offsite, Progress, Setting};
use swarmer_plan::volumes::Repository;
use swarmer_runtime::pki::DataKey;
use swarmer_runtime::task::clock;

use crate::volumes::error::{Result, refused};
use crate::volumes::record::{self, Environment};

pub(crate) const NOT_SET_UP: &str =
    "the cluster has no off-site backup: set it up with `swarmer backup to URL`";

/// Checks an address and its environment, and encrypts them.
pub(crate) fn destination(key: &DataKey, address: &str, more: Environment) -> Result<Repository> {
    let is_reserved = |name: &&String| {
        ["RESTIC_PASSWORD", "RESTIC_REPOSITORY", "RESTIC_FROM"]
            .iter()
            .any(|reserved| name.starts_with(reserved))
    };
    if let Some(name) = more.keys().find(is_reserved) {
        return Err(refused(format!(
            "Swarmer sets {name} itself, and the repository's password is the recovery key: remove {name} from --env"
        )));
    }
    if !record::is_external(address) {
        return Err(refused(
            "the off-site repository must be a restic address such as s3:HOST/BUCKET/NAME or sftp:USER@HOST:PATH, \
             or a directory below /mnt that all servers share",
        ));
    }
    record::repository(key, address, more)
}

pub(crate) fn recovery_key(key: &DataKey, offsite: &Offsite) -> Result<String> {
    if offsite.key.is_empty() {
        Err(refused(NOT_SET_UP))
    } else {
        record::open_password(key, &offsite.key)
    }
}

/// The record for a restored state. It has the address and credentials with which the backup was just read.
pub fn record_after_restore(
    state: &State,
    key: &DataKey,
    address: &str,
    environment: Environment,
) -> Result<Offsite> {
    let stored = state.get(OFFSITE)?;
    let now = clock::unix_millis();
    let every = stored.setting.map(|setting| setting.every);
    Ok(Offsite {
        key: stored.key,
        setting: Some(Setting {
            to: record::repository(key, address, environment)?,
            every: every.unwrap_or(duration::millis(Setting::DEFAULT_INTERVAL)),
        }),
        progress: Progress {
            since: now,
            attempt: now,
            ..Progress::default()
        },
        ..Offsite::default()
    })
}
