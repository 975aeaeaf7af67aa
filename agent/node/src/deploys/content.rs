//! What a deploy writes, with all that its file named. It holds secrets, so it only leaves memory encrypted.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use swarmer_plan::planner::options::StackOptions;
use swarmer_plan::spec::stack::Stack;
use swarmer_runtime::disk::DiskError;
use swarmer_runtime::pki::PkiError;

use crate::swarm::copies::{CopyError, StoredCopies};

#[derive(Debug, thiserror::Error)]
pub enum ContentError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Stored(#[from] CopyError),
    #[error("cannot parse the stored stack definition")]
    Malformed(#[from] serde_json::Error),
    #[error("cannot decompress the stored stack definition")]
    Packed(#[from] io::Error),
    #[error("no server has the stack definition of that deploy any more: {0}")]
    Gone(String),
}

#[derive(Serialize, Deserialize)]
pub struct Content {
    pub stack: Stack,
    pub options: StackOptions,
}

impl Content {
    pub fn of(stack: Stack) -> Self {
        let options = StackOptions::default();
        Self { stack, options }
    }

    /// By service, including those that the deploy leaves as they are.
    pub(super) fn images(&self) -> BTreeMap<String, String> {
        self.options
            .others
            .iter()
            .chain([&self.stack])
            .flat_map(|stack| &stack.services)
            .map(|(name, spec)| (name.clone(), spec.image().to_owned()))
            .collect()
    }

    pub(super) fn has_service(&self, name: &str) -> bool {
        let mut stacks = [&self.stack].into_iter().chain(&self.options.others);
        stacks.any(|stack| stack.services.contains_key(name))
    }

    /// Adds the services that a `swarmer up SERVICE` has left as they were.
    #[must_use]
    pub fn into_whole(mut self) -> Self {
        if let Some(others) = self.options.others.take() {
            self.stack.complete_with(others);
        }
        self
    }
    pub(super) fn seal(&self, stored: &StoredCopies) -> Result<Vec<u8>, ContentError> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&serde_json::to_vec(self)?)?;
        Ok(stored.seal(&packed.finish()?)?)
    }

    pub(super) fn open(stored: &StoredCopies, digest: &str) -> Result<Self, ContentError> {
        let packed = stored.read(digest)?;
        let packed = packed.ok_or_else(|| ContentError::Gone("deleted".to_owned()))?;
        let mut text = Vec::new();
        GzDecoder::new(&*packed).read_to_end(&mut text)?;
        Ok(serde_json::from_slice(&text)?)
    }
}
