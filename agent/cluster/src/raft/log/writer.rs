//! The writer thread. It combines the queued operations into one frame, one write and one fsync, and then notifies all
//! waiters.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::storage::IOFlushed;
use swarmer_runtime::task::clock;
use tokio::sync::oneshot;

use super::error::LogError;
use super::error::die;
use super::frame;
use super::record::{Checkpoint, Record};
use super::recover::{Kept, Recovered};
use super::segment::{self, Place, Segment, Synced};
use super::shared::Shared;
use crate::raft::types::{Entry, LogId, TypeConfig, Vote};

/// A new segment begins after this size. Purged entries are deleted a segment at a time.
const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;
/// Writes are gathered up to this size; a larger append gets its own frame.
const FRAME_BYTES: usize = 2 * 1024 * 1024;
/// What the buffer keeps allocated for the next frame.
const BUFFER_BYTES: usize = 256 * 1024;

pub(super) enum Op {
    Append {
        entries: Vec<(Arc<Entry>, Vec<u8>)>,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        done: oneshot::Sender<()>,
    },
    /// Removes the entries after this one. `None` means all entries.
    Truncate(Option<LogId>),
    Purge(LogId),
}

impl Op {
    /// About how many bytes this operation adds to a frame.
    fn bytes(&self) -> usize {
        match self {
            Self::Append { entries, .. } => entries.iter().map(|(_, body)| body.len() + 8).sum(),
            _ => 128,
        }
    }
}

/// Who is to be notified once a frame is on disk.
#[derive(Default)]
struct Waiting {
    places: Vec<(Arc<Entry>, Place)>,
    appends: Vec<IOFlushed<TypeConfig>>,
    votes: Vec<oneshot::Sender<()>>,
    purged: bool,
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    dir: PathBuf,
    segments: VecDeque<Kept>,
    end: u64,
    next_frame: u64,
    facts: Checkpoint,
    buffer: Vec<u8>,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, dir: PathBuf, found: Recovered) -> Self {
        Self {
            shared,
            dir,
            segments: found.segments,
            end: found.end,
            next_frame: found.next_frame,
            facts: found.facts,
            buffer: Vec::new(),
        }
    }

    /// Writes until the log is closed. Any failure ends the process.
    pub(super) fn run(mut self) {
        self.delete_purged();
        while let Some((mut ops, committed)) = self.shared.queue.take() {
            loop {
                let group = cut_group(&mut ops);
                // The commit mark goes last, so that it never covers an entry that is not written
                // yet.
                let mark = committed.filter(|_| ops.is_empty());
                self.write(group, mark);
                if ops.is_empty() {
                    break;
                }
            }
        }
    }

    /// Writes and syncs one frame. On failure, `die` is called while the waiters are still held: a dropped waiter would
    /// report that the log is closed, and Raft would keep running for a moment.
    fn write(&mut self, group: Vec<Op>, committed: Option<LogId>) {
        let segment = self.segment().unwrap_or_else(|error| die(&error));
        frame::begin(&mut self.buffer);
        let mut waiting = Waiting::default();
        for op in group {
            self.add(&segment, op, &mut waiting);
        }
        if let Some(id) = committed {
            self.facts.committed = Some(id);
            self.add_record(&segment, &Record::Committed(Some(id)));
        }
        frame::seal(&mut self.buffer, segment.salt, self.next_frame);
        self.shared.sync_times.lock().begin(clock::now());
        let synced = self.store(&segment).unwrap_or_else(|error| die(&error));
        self.shared.sync_times.lock().end(clock::now());
        self.notify(waiting, &synced);
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES);
    }

    fn store(&mut self, segment: &Segment) -> Result<Synced, LogError> {
        segment
            .write(&self.buffer, self.end)
            .map_err(LogError::io("write", &segment.path))?;
        let synced = segment
            .sync()
            .map_err(LogError::io("sync", &segment.path))?;
        self.next_frame += 1;
        self.end += self.buffer.len() as u64;
        Ok(synced)
    }

    fn add(&mut self, segment: &Segment, op: Op, waiting: &mut Waiting) {
        match op {
            Op::Append { entries, done } => {
                for (entry, body) in entries {
                    let place = self.add_body(segment, &body);
                    if let Some(kept) = self.segments.back_mut() {
                        kept.newest = kept.newest.max(Some(entry.log_id.index));
                    }
                    waiting.places.push((entry, place));
                }
                waiting.appends.push(done);
            }
            Op::Vote { vote, done } => {
                self.facts.vote = Some(vote);
                self.add_record(segment, &Record::Vote(vote));
                waiting.votes.push(done);
            }
            Op::Truncate(id) => self.add_record(segment, &Record::Truncate(id)),
            Op::Purge(id) => {
                self.facts.purged = self.facts.purged.max(Some(id));
                self.add_record(segment, &Record::Purge(id));
                waiting.purged = true;
            }
        }
    }

    fn add_record(&mut self, segment: &Segment, record: &Record) {
        // Encoding ids, votes and marks cannot fail.
        if let Ok(body) = record.encode() {
            self.add_body(segment, &body);
        }
    }

    fn add_body(&mut self, segment: &Segment, body: &[u8]) -> Place {
        let at = frame::push(&mut self.buffer, segment.salt, body);
        Place::new(
            segment.number,
            self.end + at as u64,
            body.len() + frame::RECORD_HEADER,
        )
    }

    /// The segment for the next frame: the newest, or a new one when that is full.
    fn segment(&mut self) -> Result<Arc<Segment>, LogError> {
        if let Some(kept) = self.segments.back()
            && self.end < SEGMENT_BYTES
        {
            return Ok(Arc::clone(&kept.segment));
        }
        let number = self.segments.back().map_or(0, |kept| kept.segment.number) + 1;
        let (segment, end) = Segment::create(&self.dir, number, self.next_frame, &self.facts)?;
        self.shared.count(end, 0);
        self.shared.add_segment(&segment);
        self.segments.push_back(Kept {
            segment: Arc::clone(&segment),
            newest: None,
        });
        self.end = end;
        self.next_frame += 1;
        Ok(segment)
    }

    fn notify(&mut self, waiting: Waiting, _proof: &Synced) {
        self.shared
            .count(self.buffer.len() as u64, waiting.places.len() as u64);
        self.shared.settle(&waiting.places);
        for done in waiting.appends {
            done.io_completed(Ok(()));
        }
        for done in waiting.votes {
            // The caller may have given up; the vote is on disk anyway.
            let _ = done.send(());
        }
        if waiting.purged {
            self.delete_purged();
        }
    }

    /// Deletes the oldest segments all of whose entries are purged; never the newest.
    fn delete_purged(&mut self) {
        let Some(purged) = self.facts.purged.map(|id| id.index) else {
            return;
        };
        let mut deleted = false;
        while self.segments.len() > 1
            && let Some(oldest) = self.segments.front()
            && oldest.newest <= Some(purged)
        {
            if let Err(error) = oldest.segment.delete() {
                // Costs only disk space; the next purge and the next start try again.
                tracing::warn!("cannot delete {}: {error}", oldest.segment.path.display());
                return;
            }
            self.shared.remove_segment(oldest.segment.number);
            self.segments.pop_front();
            deleted = true;
        }
        if deleted && let Err(error) = segment::sync_dir(&self.dir) {
            tracing::warn!("{error}");
        }
    }
}

/// Takes as many operations as one frame should hold, at least one if there is one.
fn cut_group(ops: &mut VecDeque<Op>) -> Vec<Op> {
    let mut group = Vec::new();
    let mut bytes = 0;
    while let Some(op) = ops.front() {
        bytes += op.bytes();
        if !group.is_empty() && bytes > FRAME_BYTES {
            break;
        }
        group.extend(ops.pop_front());
    }
    group
}
