//! The messages of a stream from a job to a node. The first byte of a message gives its type: an [`VolumeCommand`] or its
//! answer in JSON, or the copier's changes. An answer is a `Result` with a text as its error, and an error ends the
//! stream. A node answers an order that its version does not know with an error.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmer_core::model::UnixMillis;
use swarmer_plan::storage::Question;
use swarmer_plan::volumes::{Backup, Slice};

use super::record::Environment;

pub(super) const JSON: u8 = b'j';
pub(super) const CHANGES: u8 = b'c';

#[derive(Serialize, Deserialize)]
pub(super) enum VolumeCommand {
    /// The only order of its stream. Answer: the node's `Holdings`.
    Look,
    /// Begins a stream about this volume, and locks the volume for the job with this ID.
    Lock(String, u64),
    Folder(DirectoryCommand),
    Containers(ContainerCommand),
    Copier(CopierCommand),
    Restic(Environment, ResticCommand),
    /// Like `Lock`, but the job works in a scratch directory that is deleted afterwards, and the volume is not
    /// locked.
    Scratch(String, u64),
    /// Fails if the name is taken. Answer: the volume's directory, if this request has already filled it.
    CheckNew(NewVolume),
    /// Creates the volume from the mirror that this stream has filled. Answer: its directory.
    CreateNew(NewVolume),
    /// Starts the replication service, and fails unless the host can store a replica. Answer: the bytes that the
    /// replica may take.
    PrepareReplica,
    /// Deletes the volume with its mirror and all that was set aside.
    Delete,
    /// The only order of its stream. Answer: an `Answer` to each question.
    Inspect(Vec<Question>),
}

/// A separate Docker volume for a restored backup.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct NewVolume {
    pub(super) name: String,
    /// Describes the backup.
    pub(super) origin: String,
    /// Identifies the request, which several jobs may work on in turn.
    pub(super) request: String,
}

/// The numbers are marks, which identify a directory that is or was the volume's data.
#[derive(Serialize, Deserialize)]
pub(super) enum DirectoryCommand {
    /// Gives this mark to the existing directory, or to a new one.
    Adopt(u64),
    /// Fails unless the directory has this mark.
    Check(u64),
    /// Moves the directory to where containers cannot mount it.
    Hold,
    /// Moves the directory back.
    Release,
    /// The mirror that this stream has filled becomes the directory. Answer: as for `SetAside`.
    Install(u64),
    /// `moved` means that another node has all the data. Answer: the directory's new path, if it had data.
    SetAside {
        moved: bool,
    },
    DropMirror,
    /// Answer: whether nothing was written since `Install`.
    IsUnwritten,
    /// Answer: whether the directory with this mark exists, in use or set aside.
    Has(u64),
    /// The directory with this mark replaces the present one, and is held. Answer: as for `SetAside`.
    Reinstate(u64),
    /// Like `SetAside`, but the next container gets an empty volume instead of an error.
    Discard,
    /// Makes the mirror that this stream has filled the content of the mounted replica.
    InstallInReplica,
    /// Writes the volume's cached data to its disk.
    Flush,
    /// Answer: the backup counter of the directory with this mark.
    Counter(u64),
    /// Increments and syncs that counter. Answer: its new value.
    CountBackup {
        mark: u64,
        recorded: u64,
    },
}

#[derive(Serialize, Deserialize)]
pub(super) enum ContainerCommand {
    /// Returns the name and the service of each container that uses the volume.
    List,
    /// Runs a command in a container of one of these services.
    Run(BTreeSet<String>, String),
    /// Until `Resume`, the stream's end, or for `LONGEST_STOP` if a container uses the volume.
    Pause,
    /// Resumes the containers. It fails if any container has run since `Pause`.
    Resume,
    /// Stops the containers, with this grace period in seconds.
    Stop(u64),
    Pull(String),
    /// Answer: those of these host paths that do not exist.
    MissingPaths(Vec<String>),
    /// Like `Pull`. Answer: the error, if there was one.
    TryPull(String),
}

/// The steps of a transfer. The numbers are the tokens that identify a completed mirror.
#[derive(Serialize, Deserialize)]
pub(super) enum CopierCommand {
    /// Returns the mirror's token.
    Token,
    /// Returns whether the sender knows the mirror that has this token.
    Send(Option<u64>),
    /// Receives the changes that follow this order.
    Receive {
        keep: bool,
    },
    /// Returns the changes, followed by a `Pass`.
    Pass {
        live: bool,
    },
    Sync,
    /// Marks the mirror as complete. Both sides get it after the last pass.
    Seal(u64),
    /// Answer: the disk space that the data of the sending side takes, in bytes.
    Size,
    /// Answer: the usable bytes on the disk, and the bytes of the existing mirror, which a transfer reuses or deletes.
    Space,
    /// Like `Receive`, into the mounted replica.
    ReceiveInReplica,
}

/// Only servers run restic.
#[derive(Serialize, Deserialize)]
pub(super) enum ResticCommand {
    /// Opens the repository, which may not exist yet if `first` is set. Returns whether disk space is low.
    Open { first: bool },
    /// Backs up the mirror with this time, and returns the snapshot's ID.
    Backup(UnixMillis),
    /// Forgets the snapshots taken `since` that time, except these. Older snapshots were never recorded.
    Keep {
        snapshots: Vec<String>,
        since: UnixMillis,
        prune: bool,
    },
    /// From then on this stream sends the snapshot, not the volume's directory.
    Restore(String),
    /// Removes the locks that interrupted jobs on these hosts have left. Answer: [`Unlocked`].
    Unlock(BTreeSet<String>),
    /// Like `Backup`. With `full`, all files are read again. Answer: [`Stored`].
    Store { time: UnixMillis, full: bool },
    /// Checks the repository's structure, and reads this slice of its data. Answer: the [`Damage`], if any.
    Check(Option<Slice>),
    /// Removes damaged packs, and rebuilds the index.
    Repair(Damage),
    /// Answer: whether the repository has all data of this snapshot.
    IsComplete(String),
    /// Makes this cluster the owner of a repository outside the cluster, whoever owns it now.
    TakeOver,
    /// Answer: the [`Listing`]. Fails unless the repository contains the backups of one volume.
    List,
    /// Adds this password to the repository's keys.
    AddKey(String),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listing {
    /// Oldest first.
    pub(super) backups: Vec<Backup>,
    /// The size of the newest backup.
    pub(super) bytes: Option<u64>,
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
pub(crate) struct Damage {
    pub(crate) reason: String,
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
