//! A model of DRBD on two nodes, reduced to the behaviour that the integration tests show.

use super::super::{Connection, Device, Disk};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Replica {
    pub(super) device: Device,
    /// The replica has every acknowledged write.
    pub(super) is_complete: bool,
    /// DRBD's metadata says that the replica has writes that the other one lacks.
    pub(super) is_ahead: bool,
    /// The metadata says that a resync into the replica has not ended.
    pub(super) is_torn: bool,
    /// The node lost its power as a primary, so a resync follows.
    pub(super) has_crashed: bool,
    pub(super) discards: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Kernel(pub(super) [Replica; 2]);

impl Kernel {
    /// The first node serves the volume, and the second is in sync.
    pub(super) fn in_sync(attachment: u64) -> Self {
        Self([true, false].map(|is_owner| Replica {
            device: Device {
                is_primary: is_owner,
                is_mounted: is_owner,
                connection: Connection::Connected,
                disk: Disk::UpToDate,
                peer_disk: Disk::UpToDate,
                attachment,
                ..Device::default()
            },
            is_complete: true,
            is_ahead: false,
            is_torn: false,
            has_crashed: false,
            discards: false,
        }))
    }

    fn both(&mut self, node: usize) -> (&mut Replica, &mut Replica) {
        let [first, second] = &mut self.0;
        if node == 0 {
            (first, second)
        } else {
            (second, first)
        }
    }

    pub(super) fn is_connected(&self) -> bool {
        self.0[0].device.has_peer()
    }

    /// A primary freezes unless it knows that its peer is inconsistent.
    pub(super) fn cut(&mut self) {
        for Replica { device, .. } in self
            .0
            .iter_mut()
            .filter(|replica| replica.device.has_peer())
        {
            device.is_frozen = device.is_primary
                && device.disk != Disk::Missing
                && device.peer_disk != Disk::Inconsistent;
            device.connection = Connection::Waiting;
            device.peer_disk = Disk::Unknown;
        }
    }

    pub(super) fn disconnect(&mut self, node: usize) {
        self.cut();
        self.0[node].device.connection = Connection::Off;
    }

    /// A primary does not freeze if its peer has agreed to be outdated.
    pub(super) fn release(&mut self, node: usize) {
        let is_agreed = |replica: &Replica| {
            replica.device.connection == Connection::Connected
                && replica.device.disk == Disk::UpToDate
        };
        let primary = self.0.iter().position(|replica| replica.device.is_primary);
        let primary = primary.filter(|_| self.0.iter().all(is_agreed));
        self.disconnect(node);
        if let Some(primary) = primary {
            let (own, other) = self.both(primary);
            own.device.is_frozen = false;
            other.device.disk = Disk::Outdated;
        }
    }

    /// Flushes do not wait for the peer, so a secondary loses writes that the primary will send again.
    pub(super) fn reboot(&mut self, node: usize) {
        let was_connected = self.is_connected();
        self.cut();
        let (own, other) = self.both(node);
        if was_connected
            && other.device.is_mounted
            && other.device.disk == Disk::UpToDate
            && !own.is_ahead
        {
            own.is_complete = false;
            other.is_ahead = true;
        }
        own.has_crashed |= own.device.is_primary && own.device.disk != Disk::Missing;
        own.device = Device {
            attachment: own.device.attachment,
            ..Device::default()
        };
    }

    /// This freezes nothing.
    pub(super) fn fail_disk(&mut self, node: usize) {
        let is_connected = self.is_connected();
        let (own, other) = self.both(node);
        own.device.disk = Disk::Missing;
        if is_connected {
            other.is_ahead |= other.device.disk == Disk::UpToDate
                && (own.device.is_primary || other.device.is_primary);
            other.device.peer_disk = Disk::Missing;
            other.device.connection = Connection::Connected;
            own.device.connection = Connection::Connected;
        }
    }

    pub(super) fn attach(&mut self, node: usize) {
        self.demote(node);
        self.disconnect(node);
        let own = &mut self.0[node];
        own.device.disk = if own.is_torn {
            Disk::Inconsistent
        } else {
            Disk::Consistent
        };
    }

    pub(super) fn demote(&mut self, node: usize) {
        if self.0[node].device.is_frozen {
            self.disconnect(node);
            self.0[node].is_ahead = true;
        }
        let device = &mut self.0[node].device;
        device.is_primary = false;
        device.is_mounted = false;
        device.is_frozen = false;
    }

    pub(super) fn serve(&mut self, node: usize) {
        let is_connected = self.is_connected();
        let (own, other) = self.both(node);
        if !own.device.disk.is_consistent() || is_connected && other.device.is_primary {
            return;
        }
        own.is_ahead |= !is_connected || other.device.disk == Disk::Missing;
        let device = &mut own.device;
        device.is_primary = true;
        device.is_mounted = true;
        device.is_frozen = false;
        device.disk = Disk::UpToDate;
    }

    /// Acknowledges a write on this node, if it can. Returns false if the node serves data that lacks an earlier write.
    pub(super) fn write(&mut self, node: usize) -> bool {
        let is_connected = self.is_connected();
        let (own, other) = self.both(node);
        let is_local = own.device.disk == Disk::UpToDate;
        let is_remote = is_connected && other.device.disk == Disk::UpToDate;
        if !own.device.is_mounted || own.device.is_frozen || !(is_local || is_remote) {
            return true;
        }
        let is_current = if is_local {
            own.is_complete
        } else {
            other.is_complete
        };
        own.is_ahead |= !is_remote;
        own.is_complete &= is_local;
        other.is_complete &= is_remote;
        is_current
    }

    /// Connects two waiting devices. Returns the node into which a resync begins.
    pub(super) fn handshake(&mut self) -> Option<usize> {
        let is_ready = |replica: &Replica| {
            replica.device.connection == Connection::Waiting && replica.device.disk != Disk::Missing
        };
        if !self.0.iter().all(is_ready) {
            return None;
        }
        let rank = |replica: &Replica| (!replica.is_torn, replica.is_ahead, replica.has_crashed);
        let [first, second] = &self.0;
        let is_split = first.is_ahead && second.is_ahead;
        let target = if is_split {
            (first.discards != second.discards).then_some(usize::from(second.discards))
        } else if rank(first) == rank(second) {
            None
        } else {
            Some(usize::from(rank(first) > rank(second)))
        };
        let is_refused = match target {
            _ if first.device.is_primary && second.device.is_primary => true,
            Some(target) => self.0[target].device.is_primary,
            None => is_split,
        };
        for one in &mut self.0 {
            one.device.connection = if is_refused {
                Connection::Off
            } else {
                Connection::Connected
            };
            if !is_refused {
                one.device.disk = Disk::UpToDate;
                one.device.peer_disk = Disk::UpToDate;
                one.device.is_frozen = false;
                one.discards = false;
                one.has_crashed = false;
            }
        }
        if is_refused {
            return None;
        }
        let target = target?;
        let (own, source) = self.both(target);
        own.is_torn = true;
        own.is_complete = false;
        own.is_ahead = false;
        source.is_ahead = true;
        own.device.disk = Disk::Inconsistent;
        source.device.peer_disk = Disk::Inconsistent;
        own.device.connection = Connection::Resyncing;
        source.device.connection = Connection::Resyncing;
        Some(target)
    }

    /// The target of a resync learns of its end before the source does.
    pub(super) fn continue_resync(&mut self, node: usize) {
        let (own, other) = self.both(node);
        if own.device.connection != Connection::Resyncing || other.device.disk != Disk::UpToDate {
            return;
        }
        if own.is_torn {
            own.is_torn = false;
            own.is_complete = other.is_complete;
            own.device.disk = Disk::UpToDate;
            other.is_ahead = false;
        } else {
            own.device.peer_disk = Disk::UpToDate;
        }
        own.device.connection = Connection::Connected;
    }
}
