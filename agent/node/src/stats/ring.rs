//! One file for each [`Range`], with a slot of a fixed size for each frame. A frame's time decides its slot, so the
//! files have no index, and never grow beyond 62 MiB together. Nothing is synced, and a damaged slot counts as empty.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

use parking_lot::Mutex;
use swarmer_plan::stats::{Frame, Range};
use swarmer_runtime::disk;

/// A slot has a checksum, the length of the frame, and the frame. About 400 services with a route each fit.
const SLOT: usize = 64 << 10;
const HEADER: usize = 6;
/// The checksum begins with the format version, so a frame of another version counts as damaged.
const VERSION: u32 = 1;

pub(crate) struct Rings {
    directory: PathBuf,
    /// Held while a slot is read or changed.
    slot: Mutex<()>,
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new_with_initial(VERSION);
    hasher.update(bytes);
    hasher.finalize().to_le_bytes()
}

fn offset(range: Range, start: u64) -> u64 {
    start / range.step() % range.frames() * SLOT as u64
}

fn read_slot(file: &File, range: Range, start: u64) -> Option<Frame> {
    let mut header = [0; HEADER];
    let offset = offset(range, start);
    file.read_exact_at(&mut header, offset).ok()?;
    let [sum @ .., low, high] = header;
    let mut bytes = vec![0; u16::from_le_bytes([low, high]).into()];
    file.read_exact_at(&mut bytes, offset + HEADER as u64)
        .ok()?;
    let frame = (checksum(&bytes) == sum).then(|| postcard::from_bytes::<Frame>(&bytes))?;
    frame.ok().filter(|frame| frame.start == start)
}

fn write_slot(file: &File, range: Range, mut frame: Frame) -> io::Result<()> {
    loop {
        let bytes = postcard::to_vec(&frame).map_err(io::Error::other)?;
        match u16::try_from(bytes.len()) {
            Ok(length) if HEADER + bytes.len() <= SLOT => {
                let slot = [&checksum(&bytes)[..], &length.to_le_bytes(), &bytes].concat();
                return file.write_all_at(&slot, offset(range, frame.start));
            }
            _ => frame.shrink(),
        }
    }
}

impl Rings {
    /// Creates the files. If that fails, storing the first sample reports it.
    pub(crate) fn new(directory: PathBuf) -> Self {
        let this = Self {
            directory,
            slot: Mutex::default(),
        };
        let _ = Range::ALL.map(|range| this.open(range));
        this
    }

    /// The files are opened for each sample, so an operator can delete them.
    fn open(&self, range: Range) -> io::Result<File> {
        disk::create_private_directory(&self.directory)?;
        let mut options = File::options();
        options.read(true).write(true).create(true).mode(0o600);
        options.open(self.directory.join(range.name()))
    }

    /// Adds a measurement to the frames that contain its `start`.
    pub(super) fn add(&self, measured: &Frame) -> io::Result<()> {
        for range in Range::ALL {
            let file = self.open(range)?;
            let start = range.floor(measured.start);
            let _slot = self.slot.lock();
            let mut frame = read_slot(&file, range, start).unwrap_or(Frame {
                start,
                ..Frame::default()
            });
            frame.add(measured);
            write_slot(&file, range, frame)?;
        }
        Ok(())
    }

    /// The frames from `from` until `now`, oldest first. Each is read when the iterator reaches it.
    pub(super) fn read(&self, range: Range, from: u64, now: u64) -> impl Iterator<Item = Frame> {
        let file = File::open(self.directory.join(range.name())).ok();
        let first = range.start(now).max(range.floor(from));
        (first / range.step()..=now / range.step()).filter_map(move |number| {
            let _slot = self.slot.lock();
            read_slot(file.as_ref()?, range, number * range.step())
        })
    }
}

#[cfg(test)]
mod tests {
    use swarmer_plan::stats::Usage;

    use super::*;

    const NOW: u64 = 1_800_000_000;

    fn sample(start: u64, services: std::ops::Range<u64>) -> Frame {
        let service = |cpu| (format!("{cpu:063}"), Usage { cpu, memory: None });
        Frame {
            start,
            samples: 1,
            services: services.map(service).collect(),
            ..Frame::default()
        }
    }

    #[test]
    fn samples_survive_a_restart_and_damage_costs_only_its_frame() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Rings::new(directory.path().join("stats"));
        let starts = |range, now| {
            Vec::from_iter(
                open()
                    .read(range, 0, now)
                    .map(|frame| (frame.start - NOW, frame.samples)),
            )
        };
        assert_eq!(starts(Range::Hour, NOW), []);
        for later in [0, 10, 20] {
            open().add(&sample(NOW + later, 0..3)).unwrap();
        }
        assert_eq!(starts(Range::Week, NOW + 30), [(0, 3)]);
        let hour = File::options()
            .write(true)
            .open(directory.path().join("stats/hour"))
            .unwrap();
        hour.write_all_at(b"damage", offset(Range::Hour, NOW + 10) + 40)
            .unwrap();
        assert_eq!(starts(Range::Hour, NOW + 30), [(0, 1), (20, 1)]);
        // The slots still have the last hour's frames, which are not those of this hour.
        assert_eq!(starts(Range::Hour, NOW + 3630), []);
        hour.set_len(3).unwrap();
        open().add(&sample(NOW + 3600, 0..3)).unwrap();
        assert_eq!(starts(Range::Hour, NOW + 3600), [(3600, 1)]);
    }

    #[test]
    fn ever_new_services_push_out_the_idle_ones_and_the_files_stay_under_100_mb() {
        let directory = tempfile::tempdir().unwrap();
        let rings = Rings::new(directory.path().to_owned());
        for round in 0..5 {
            rings
                .add(&sample(NOW + 10 * round, round * 500..round * 500 + 500))
                .unwrap();
        }
        let frame = rings.read(Range::Week, NOW, NOW).next().unwrap();
        assert!((700..1000).contains(&frame.services.len()));
        assert!(frame.services.values().all(|usage| usage.cpu >= 1500));
        let end = |range: Range| {
            (0..30 * 8640)
                .map(|step| offset(range, NOW + step * 10) + SLOT as u64)
                .max()
                .unwrap()
        };
        assert!(Range::ALL.map(end).iter().sum::<u64>() < 100_000_000);
    }
}
