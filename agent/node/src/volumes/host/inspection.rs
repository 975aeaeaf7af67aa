//! Answers the questions that a plan has about this node's storage.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use swarmer_plan::spec::checksum::checksum;
use swarmer_plan::spec::pins::is_name;
use swarmer_plan::spec::storage::Source;
use swarmer_plan::spec::views::VolumeView;
use swarmer_plan::storage::{Answer, Content, Lookup, Question};
use swarmer_runtime::disk;
use swarmer_runtime::pki::random;
use swarmer_runtime::task::{self, Chain};

use super::volume_dir::VolumeDir;
use super::{Host, blocking};
use crate::docker::image_files::ImageFiles;
use crate::docker::real_mounts::Directory;
use crate::volumes::error::{Result, refused};

/// The file in Docker's data directory that identifies this machine.
const MACHINE_ID: &str = "swarmer-machine-id";

impl Host {
    pub(super) async fn answer_all(&self, questions: Vec<Question>) -> Vec<Answer> {
        let answers = questions.iter().map(async |question| {
            self.answer(question).await.unwrap_or_else(|error| {
                tracing::debug!(?question, "cannot inspect storage: {}", Chain(&error));
                Answer::Unknown
            })
        });
        join_all(answers).await
    }

    async fn answer(&self, question: &Question) -> Result<Answer> {
        Ok(match question {
            Question::Machine => {
                let root = self.root().await?;
                Answer::Machine(blocking(move || machine_id(&root)).await?)
            }
            Question::Content(lookup) => Answer::Content(self.content(lookup).await?),
            Question::AnonymousData(service) => Answer::Paths(self.anonymous_data(service).await?),
            Question::HasImage(image) => {
                Answer::HasImage(self.engine.inspect_image(image).await.is_some())
            }
            Question::ImageFiles { image, path } => match self.image_files(image, path).await? {
                Some(files) => {
                    Answer::ImageFiles((!files.is_empty()).then(|| checksum(format!("{files:?}"))))
                }
                None => Answer::Unknown,
            },
        })
    }

    /// The task continues if the request ends, so that it removes its container.
    async fn image_files(&self, image: &str, path: &str) -> Result<Option<ImageFiles>> {
        let (engine, image, path) = (Arc::clone(&self.engine), image.to_owned(), path.to_owned());
        let task = task::spawn("files of an image", async move {
            engine.image_files(&image, &path).await
        });
        Ok(task.join().await.map_err(refused)??)
    }

    async fn content(&self, lookup: &Lookup) -> Result<Content> {
        let path = match &lookup.source {
            Source::Directory(path) => PathBuf::from(path),
            Source::Volume(name) if is_name(name) => {
                let volume = self.engine.inspect_volume(name).await?;
                if volume.is_some_and(|volume| !VolumeView(&volume).is_plain()) {
                    return Ok(Content::Elsewhere);
                }
                let directory = VolumeDir::new(&self.root().await?, name);
                // A replica may be frozen.
                let data = blocking(move || {
                    Ok(directory.replica_mark().is_none().then(|| directory.data()))
                });
                match data.await? {
                    Some(data) => data.join(&lookup.below),
                    None => return Ok(Content::Data),
                }
            }
            _ => return Err(refused("this storage is on no node")),
        };

        let directory = Directory {
            mount_points: lookup
                .mount_points
                .iter()
                .map(|below| path.join(below))
                .collect(),
            origin: lookup.origin.clone(),
            path: path.clone(),
        };
        let has_data = match blocking(move || Ok(fs::metadata(path))).await? {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Content::Missing);
            }
            Err(error) => return Err(error.into()),
            Ok(file) if !file.is_dir() => file.len() > 0,
            Ok(_) => self.has_data(directory).await?,
        };
        Ok(if has_data {
            Content::Data
        } else {
            Content::Empty
        })
    }

    /// The image is only read if the directory has any files.
    async fn has_data(&self, directory: Directory) -> Result<bool> {
        let search = |originals: ImageFiles| {
            let directory = directory.clone();
            blocking(move || Ok(directory.has_data(&originals)))
        };
        if !search(ImageFiles::new()).await? {
            return Ok(false);
        }
        match &directory.origin {
            Some((image, path)) => {
                search(self.image_files(image, path).await?.unwrap_or_default()).await
            }
            None => Ok(true),
        }
    }

    async fn anonymous_data(&self, service: &str) -> Result<BTreeSet<String>> {
        let (_, mounts) = self.engine.inventory().await?.into_volumes()?;
        let mut paths = BTreeSet::new();
        for (mount, directory) in mounts.immovable {
            let is_asked = mount.service == service
                && mount.device.is_none()
                && !paths.contains(&mount.target);
            if is_asked && self.has_data(directory).await? {
                paths.insert(mount.target);
            }
        }
        Ok(paths)
    }
}

/// Creates the ID at the first question, so that no machine image has one.
fn machine_id(root: &Path) -> Result<String> {
    static CREATING: Mutex<()> = Mutex::new(());
    let _only = CREATING.lock();
    let path = root.join(MACHINE_ID);
    if !fs::exists(&path)? {
        disk::replace(&path, format!("{:016x}", random::u64()).as_bytes(), 0o600)?;
    }
    Ok(fs::read_to_string(path)?.trim().to_owned())
}
