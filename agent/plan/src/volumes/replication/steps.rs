//! Decides what a node does next with its replica.

use super::device::{Connection, Device, Disk};
use super::messages::{Assignment, PairRequest};
use super::pair::PairState;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReplicaStep {
    Wait,
    /// Sets the device up, after taking down one whose disk has failed.
    Attach,
    /// Declares two blank replicas equal, and creates the file system.
    Format,
    /// Kills all users of the device, and only then thaws it and makes it a secondary (F5).
    Demote,
    /// Drops the connection without the peer's consent, which freezes a connected owner (F4).
    Disconnect,
    /// Disconnects if the owner may write alone. The standby becomes outdated, and the owner does not freeze (F10).
    Release,
    /// Connects if the request is granted.
    Connect(PairRequest),
    /// Promotes, thaws and mounts the device if the owner may write alone.
    Serve,
    Ask(PairRequest),
}

impl ReplicaStep {
    /// What the cluster must grant before the step is taken.
    pub fn request(self) -> Option<PairRequest> {
        match self {
            Self::Connect(request) | Self::Ask(request) => Some(request),
            Self::Serve | Self::Release => Some(PairRequest::WriteAlone),
            _ => None,
        }
    }
}

/// The device must have been observed after the assignment was read (F2).
pub fn next_step(assignment: &Assignment, device: &Device) -> ReplicaStep {
    match (assignment.is_owner, device.is_primary) {
        (true, true) => of_primary(assignment, device),
        (true, false) => of_starting_owner(assignment, device),
        (false, true) => ReplicaStep::Demote,
        (false, false) => of_standby(assignment, device),
    }
}

fn resign(assignment: &Assignment) -> ReplicaStep {
    if assignment.can_fail_over && assignment.is_peer_alive && !assignment.is_handed_over {
        ReplicaStep::Ask(PairRequest::Resign)
    } else {
        ReplicaStep::Wait
    }
}

fn of_primary(assignment: &Assignment, device: &Device) -> ReplicaStep {
    let pair = &assignment.pair;
    let is_recorded = pair.state == PairState::InSync;
    if device.disk == Disk::Missing {
        return match (device.has_current_peer(), is_recorded) {
            (false, _) => ReplicaStep::Attach,
            (true, true) => resign(assignment),
            (true, false) => ReplicaStep::Ask(PairRequest::InSync),
        };
    }
    if device.is_frozen || !device.is_mounted {
        return ReplicaStep::Serve;
    }
    // The kernel does not freeze the device when the standby's disk fails, or when the standby shuts down.
    if is_recorded && !device.has_current_peer() {
        return ReplicaStep::Ask(PairRequest::WriteAlone);
    }
    let is_alone = pair.state == PairState::Alone;
    let gives_up = pair.replacement.is_some() || !assignment.is_peer_alive && !device.has_peer();
    match device.connection {
        Connection::Off if gives_up && is_alone && pair.replacement.is_none() => ReplicaStep::Wait,
        Connection::Off if gives_up => ReplicaStep::Ask(PairRequest::StayAlone),
        Connection::Off if pair.attachment != 0 => ReplicaStep::Connect(PairRequest::Link),
        Connection::Off => ReplicaStep::Wait,
        _ if gives_up || is_alone => ReplicaStep::Release,
        _ if device.has_current_peer() && !is_recorded => ReplicaStep::Ask(PairRequest::InSync),
        _ => ReplicaStep::Wait,
    }
}

/// The owner's disk may have failed unnoticed, after which only the standby got the writes. So the owner starts only
/// if it was alone, or after DRBD has compared the replicas (F6).
fn of_starting_owner(assignment: &Assignment, device: &Device) -> ReplicaStep {
    let pair = &assignment.pair;
    if assignment.can_fail_over && !device.has_peer() {
        return match resign(assignment) {
            ReplicaStep::Wait if device.disk == Disk::Missing => ReplicaStep::Attach,
            step => step,
        };
    }
    let is_compared =
        device.has_peer() && !matches!(device.peer_disk, Disk::Missing | Disk::Unknown);
    match (pair.state, device.connection, device.disk) {
        (.., Disk::Missing) => ReplicaStep::Attach,
        (PairState::Alone, Connection::Off, disk) if disk.is_consistent() => ReplicaStep::Serve,
        (PairState::Alone, Connection::Off, _) => ReplicaStep::Wait,
        (PairState::Alone, ..) => ReplicaStep::Disconnect,
        (_, Connection::Off, _) if pair.attachment != 0 => ReplicaStep::Connect(PairRequest::Link),
        (.., Disk::UpToDate) if is_compared => ReplicaStep::Serve,
        (_, Connection::Connected, Disk::Inconsistent)
            if !pair.is_active && device.peer_disk == Disk::Inconsistent =>
        {
            ReplicaStep::Format
        }
        _ => ReplicaStep::Wait,
    }
}

fn of_standby(assignment: &Assignment, device: &Device) -> ReplicaStep {
    let is_known = assignment.pair.attachment == device.attachment;
    let has_all_data = assignment.can_fail_over && is_known && device.disk == Disk::UpToDate;
    // An owner whose agent is only restarting stays connected.
    let is_needed = assignment.is_handed_over || !assignment.is_peer_alive && !device.has_peer();
    let join = PairRequest::Join(device.attachment);
    match device.connection {
        _ if device.disk == Disk::Missing => ReplicaStep::Attach,
        Connection::Off if has_all_data && is_needed => ReplicaStep::Ask(PairRequest::TakeOver),
        _ if has_all_data && is_needed => ReplicaStep::Disconnect,
        Connection::Off => ReplicaStep::Connect(join),
        _ if !is_known => ReplicaStep::Ask(join),
        _ => ReplicaStep::Wait,
    }
}
