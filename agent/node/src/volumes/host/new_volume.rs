//! Turns a restored backup into a new Docker volume. The data appears with one rename, so the volume is either
//! empty or complete.

use std::path::PathBuf;

use serde_json::Value;
use swarmer_copier::Mirror;
use swarmer_plan::spec::views::VolumeView;

use super::volume_dir::{has_content, rename};
use super::{Host, blocking};
use crate::volumes::commands::NewVolume;
use crate::volumes::error::{Result, refused};

/// The labels of the volume: which backup it contains, and which request has created it.
const ORIGIN: &str = "swarmer.restored-from";
const REQUEST: &str = "swarmer.restore-request";

fn directory(volume: &Value) -> PathBuf {
    VolumeView(volume).mountpoint().into()
}

impl Host {
    /// Fails if the name is taken. Returns the volume's directory if this request has already filled it.
    pub(super) async fn check_new(&self, new: &NewVolume) -> Result<Option<PathBuf>> {
        let Some(found) = self.engine.inspect_volume(&new.name).await? else {
            return Ok(None);
        };
        let name = &new.name;
        let labels = VolumeView(&found).labels();
        let has_data = has_content(&directory(&found));
        match labels[ORIGIN].as_str() {
            Some(_) if has_data && labels[REQUEST] == new.request => Ok(Some(directory(&found))),
            // A restore was interrupted after it had created the volume.
            Some(origin)
                if !has_data
                    && origin == new.origin
                    && self.engine.users_of(name).await?.is_empty() =>
            {
                Ok(None)
            }
            Some(origin) => Err(refused(format!(
                "a volume named {name} already exists on this node, restored from {origin}: choose another name, or run `docker volume rm {name}` there"
            ))),
            None => Err(refused(format!(
                "a volume named {name} already exists on this node: choose another name"
            ))),
        }
    }

    /// Creates the volume with the content of the mirror, and returns its directory.
    pub(super) async fn create_new(&self, new: &NewVolume, mirror: Mirror) -> Result<PathBuf> {
        let data = blocking(|| Ok(mirror.into_data()?)).await?;
        let labels = [
            (ORIGIN.to_owned(), new.origin.clone()),
            (REQUEST.to_owned(), new.request.clone()),
        ];
        // Docker leaves a volume unchanged that somebody else has created meanwhile, and the check then fails.
        let volume = self.engine.create_volume(&new.name, labels.into()).await?;
        let target = PathBuf::from(volume.mountpoint);
        if let Some(filled) = self.check_new(new).await? {
            return Ok(filled);
        }
        // A rename never replaces a directory that has content (V4).
        blocking(move || rename(&data, &target).map(|()| target)).await
    }
}
