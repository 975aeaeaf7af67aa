//! Decides whether a replica's file system sends flushes to DRBD (safety.md, F9).
//!
//! DRBD never completes a flush that is in flight when the device freezes. A file system without barriers sends none.
//! That is safe only while the disk image has the flag for synchronous writes, which makes each write durable.

/// The magic numbers of ext4 and XFS. Others, such as Btrfs and ZFS, do not keep space reserved for a file.
pub const FILE_SYSTEMS: [u64; 2] = [0xEF53, 0x5846_5342];
/// The loop devices of older kernels may ignore the flag.
const FIRST_KERNEL: (u32, u32) = (6, 1);

/// What lies below a replica's device.
#[derive(Clone, Copy, Debug)]
pub struct Backing<'a> {
    /// As `uname -r` prints it.
    pub kernel: &'a str,
    pub has_drbd_9: bool,
    /// The magic number of the file system that has the disk image.
    pub file_system: u64,
    /// Whether the device writes to the file at the disk image's path, with direct I/O.
    pub is_attached: bool,
}

impl Backing<'_> {
    /// Why the flag would not prove that writes are synchronous, and the remedy.
    pub fn obstacle(&self) -> Option<String> {
        let mut numbers = self.kernel.split(['.', '-', '+']).map(str::parse::<u32>);
        let version = match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => (major, minor),
            _ => (0, 0),
        };
        let why = if version < FIRST_KERNEL {
            let (major, minor) = FIRST_KERNEL;
            &format!(
                "the kernel is {}: boot Linux {major}.{minor} or later",
                self.kernel
            )
        } else if self.has_drbd_9 {
            "the kernel has DRBD 9: boot a kernel with DRBD 8.4"
        } else if !FILE_SYSTEMS.contains(&self.file_system) {
            "the replica is neither on ext4 nor on XFS: move the volume to another node"
        } else if !self.is_attached {
            "the replica's file was replaced, or its loop device was changed: move the volume to another node"
        } else {
            return None;
        };
        Some(why.to_owned())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BarrierStep {
    SetFlag,
    ClearFlag,
    TurnOff,
    TurnOn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BarrierState {
    pub is_primary: bool,
    /// The [`Backing`] has no obstacle, and no step has failed lately.
    pub is_supported: bool,
    pub has_flag: bool,
    /// `None`: the file system is not mounted.
    pub has_barriers: Option<bool>,
}

impl BarrierState {
    /// Only a secondary loses the flag, because a container may still use a file system that the host has unmounted.
    /// DRBD flushes a secondary's disk by itself, so the flag would only slow down the commits there.
    pub fn next_step(self) -> Option<BarrierStep> {
        match self.has_barriers {
            _ if !self.is_primary => self.has_flag.then_some(BarrierStep::ClearFlag),
            Some(false) if !self.is_supported => Some(BarrierStep::TurnOn),
            _ if !self.is_supported => None,
            _ if !self.has_flag => Some(BarrierStep::SetFlag),
            Some(true) => Some(BarrierStep::TurnOff),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use BarrierStep::{ClearFlag, SetFlag, TurnOff, TurnOn};

    use super::*;

    #[test]
    fn f9_only_known_kernels_and_file_systems_prove_synchronous_writes() {
        const BTRFS: u64 = 0x9123_683E;
        let [ext4, xfs] = FILE_SYSTEMS;
        for (kernel, has_drbd_9, file_system, is_attached, cause) in [
            ("6.1.0-37-amd64", false, ext4, true, None),
            ("6.12.48+deb13-cloud-amd64", false, xfs, true, None),
            ("7.0-rc1", false, ext4, true, None),
            ("6.0.19", false, ext4, true, Some("kernel is 6.0.19")),
            ("5.15.0-91-generic", false, ext4, true, Some("Linux 6.1")),
            ("", false, ext4, true, Some("Linux 6.1")),
            ("7.4.0", true, ext4, true, Some("DRBD 9")),
            ("6.1.0", false, BTRFS, true, Some("neither")),
            ("6.1.0", false, ext4, false, Some("replaced")),
        ] {
            let backing = Backing {
                kernel,
                has_drbd_9,
                file_system,
                is_attached,
            };
            match (backing.obstacle(), cause) {
                (Some(found), Some(cause)) => assert!(found.contains(cause), "{found}"),
                (found, _) => assert_eq!(found.as_deref(), cause, "{backing:?}"),
            }
        }
    }

    #[test]
    fn f9_barriers_are_off_only_with_the_flag() {
        for (is_primary, is_supported, has_flag, has_barriers, step) in [
            // An older version has mounted the volume.
            (true, true, false, Some(true), Some(SetFlag)),
            (true, true, true, Some(true), Some(TurnOff)),
            (true, true, true, Some(false), None),
            // Somebody has cleared the flag, and it can or cannot be set again.
            (true, true, false, Some(false), Some(SetFlag)),
            (true, false, false, Some(false), Some(TurnOn)),
            (true, false, true, Some(false), Some(TurnOn)),
            (true, false, true, Some(true), None),
            // The owner has unmounted the volume, and then becomes the standby.
            (true, true, true, None, None),
            (true, false, true, None, None),
            (false, true, true, None, Some(ClearFlag)),
            (false, true, false, None, None),
        ] {
            let state = BarrierState {
                is_primary,
                is_supported,
                has_flag,
                has_barriers,
            };
            assert_eq!(state.next_step(), step, "{state:?}");
        }
    }
}
