//! The items of a stream from a job to a node. Their first byte says what they are: an [`Order`] or its answer
//! (a `Result` with a text as its error) in JSON, or the copier's changes. After an error the stream is over.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::record::Environment;
use swarmer_core::plan::volumes::Slice;

pub(super) const JSON: u8 = b'j';
pub(super) const CHANGES: u8 = b'c';

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// The only one of its stream. Answer: the node's `Holdings`.
    Look,
    /// The first of any other: the rest is about this volume, for the job with this ticket.
    Lock(String, u64),
    Folder(FolderOrder),
    Containers(ContainerOrder),
    Copier(CopierOrder),
    Restic(Environment, ResticOrder),
}

/// Numbers are marks of homes.
#[derive(Serialize, Deserialize)]
pub(super) enum FolderOrder {
    /// The folder, or a new one, is the home.
    Adopt(u64),
    /// Fails unless the folder is this home.
    Check(u64),
    /// Takes it from where containers find it.
    Hold,
    /// Puts it back.
    Release,
    /// The mirror that this stream has filled becomes the home. Answer: as to `SetAside`.
    Install(u64),
    /// `moved`: another node has all of it. Answer: where it is now, if it had data.
    SetAside {
        moved: bool,
    },
    DropMirror,
    /// Answer: whether nothing was written since `Install`. Version 0.2.0 does not know this request.
    IsUnwritten,
}

#[derive(Serialize, Deserialize)]
pub(super) enum ContainerOrder {
    /// Answer: name and service of each container that uses the volume.
    List,
    /// Runs a command in one that belongs to these services.
    Run(BTreeSet<String>, String),
    /// Until `Resume`, the stream's end, or for `LONGEST_STOP` if a container uses the volume.
    Pause,
    /// Fails unless nothing ran since `Pause`.
    Resume,
    /// With so many seconds until they are killed.
    Stop(u64),
    Pull(String),
    /// Answer: those of these host paths that do not exist. Version 0.2.0 does not know this request.
    MissingPaths(Vec<String>),
}

/// Numbers are the tokens with which mirrors are sealed.
#[derive(Serialize, Deserialize)]
pub(super) enum CopierOrder {
    /// Answer: the mirror's token.
    Token,
    /// Answer: whether the sender knows the mirror with this token.
    Send(Option<u64>),
    /// Changes follow.
    Receive {
        keep: bool,
    },
    /// Answer: changes, then a `Pass`.
    Pass {
        live: bool,
    },
    Sync,
    /// To both sides, after the last pass.
    Seal(u64),
}

/// To servers.
#[derive(Serialize, Deserialize)]
pub(super) enum ResticOrder {
    /// Fails if the repository can't be used. `first`: it may not exist yet. Answer: whether room is short.
    Open { first: bool },
    /// Of the mirror, with this time. Answer: the snapshot's id.
    Backup(u64),
    /// Forgets the snapshots `since` that time, but for these. Older ones were never recorded.
    Keep {
        snapshots: Vec<String>,
        since: u64,
        prune: bool,
    },
    /// From then on this stream sends the snapshot, not the home's folder.
    Restore(String),
    /// Removes the locks that interrupted jobs on these hosts have left. Answer: [`Unlocked`].
    /// Version 0.2.0 does not know this request and the following ones.
    Unlock(BTreeSet<String>),
    /// Like `Backup`. With `full`, all files are read again. Answer: [`Stored`].
    Store { time: u64, full: bool },
    /// Checks the repository's structure, and reads this slice of its data. Answer: the [`Damage`], if any.
    Check(Option<Slice>),
    /// Removes damaged packs, and rebuilds the index.
    Repair(Damage),
    /// Answer: whether the repository has all data of this snapshot.
    IsComplete(String),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Unlocked {
    /// The host name in the locks of this server.
    pub(super) host: String,
    /// No lock of the named hosts remains.
    pub(super) unlocked: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) snapshot: String,
    pub(super) files: Option<u64>,
}

/// What `restic check` has found.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Damage {
    pub(super) reason: String,
    /// The IDs of packs that have the wrong content.
    pub(super) corrupt: BTreeSet<String>,
    /// The IDs of packs that are missing, or that could not be downloaded.
    pub(super) unreadable: BTreeSet<String>,
}

impl Damage {
    pub(super) fn affects_packs(&self) -> bool {
        !self.corrupt.is_empty() || !self.unreadable.is_empty()
    }
}

pub(super) fn json(message: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut item = vec![JSON];
    serde_json::to_writer(&mut item, message).map(|()| item)
}
