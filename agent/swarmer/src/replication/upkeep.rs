//! Looks after a replica between the changes of its role: its connection, its size and its file system.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use swarmer_node::volumes::replica_paths::ReplicaPaths;
use swarmer_plan::volumes::replication::{Assignment, Connection, Device, Disk, PairState};
use swarmer_runtime::task::clock;

use super::barriers::Barriers;
use super::drbd::{self, Drbd};
use super::host::{self, tunnel_address};
use super::image::Image;
use super::program::Result;
use super::replica::unless_held;
use super::{growth, mount};

/// A restart of the host's network may have removed the route to a peer that is not connected.
const ROUTE_AGAIN: Duration = Duration::from_secs(10);
/// A resync that makes no progress for this long starts again with a new connection.
const STALLED_AFTER: Duration = Duration::from_mins(5);

#[derive(Default)]
pub(super) struct Upkeep {
    /// The key and the address to which the tunnel was last led, and when.
    route: Option<((String, IpAddr), Instant)>,
    /// The least that the running resync had left to copy, and since when.
    resync: Option<(u64, Instant)>,
    /// The file system needs a repair before it is mounted again.
    is_damaged: bool,
    /// The device's size when the files and the file system were last adjusted to it.
    pub(super) filled: u64,
}

impl Upkeep {
    /// Leads the tunnel to the other node, and returns the arguments of the connection.
    async fn route(&mut self, assignment: &Assignment) -> Result<String> {
        let (own, other) = assignment.replicas();
        let address = assignment
            .peer_address
            .ok_or_else(|| format!("{} has left the cluster", other.name))?;
        let peer = (other.report.key.clone(), address);
        if self
            .route
            .as_ref()
            .is_none_or(|(known, then)| *known != peer || then.elapsed() > ROUTE_AGAIN)
        {
            host::add_peer(&peer.0, address).await?;
            self.route = Some((peer, clock::now()));
        }
        Ok(drbd::connection(
            assignment,
            tunnel_address(&own.report.key),
            tunnel_address(&other.report.key),
        ))
    }

    pub(super) async fn connect(
        &mut self,
        drbd: Drbd,
        paths: &ReplicaPaths,
        assignment: &Assignment,
    ) -> Result {
        let arguments = self.route(assignment).await?;
        // The owner refuses a peer that is smaller than its device.
        if !Image(paths).is_deleted() && Image(paths).size() < assignment.pair.owner.report.size {
            Image(paths).grow(assignment.pair.owner.report.size).await?;
        }
        drbd.connect(&arguments).await
    }

    pub(super) async fn mount(&mut self, drbd: Drbd, paths: &ReplicaPaths) -> Result {
        if self.is_damaged {
            mount::repair(drbd).await?;
        }
        self.is_damaged = false;
        self.filled = 0;
        let has_barriers = Barriers::are_needed(drbd, paths).await;
        let mounted = mount::mount(drbd, paths, has_barriers).await;
        self.is_damaged = mounted.is_err();
        mounted
    }

    fn has_stalled(&mut self, drbd: Drbd, device: &Device) -> bool {
        let left = Device::counter(&drbd::status(), drbd.0, "oos")
            .filter(|_| device.connection == Connection::Resyncing);
        self.resync = left.map(|left| {
            self.resync
                .filter(|(least, _)| *least <= left)
                .unwrap_or((left, clock::now()))
        });
        self.resync
            .is_some_and(|(_, since)| since.elapsed() > STALLED_AFTER)
    }

    pub(super) async fn maintain(
        &mut self,
        drbd: Drbd,
        paths: &ReplicaPaths,
        assignment: &Assignment,
        device: &Device,
    ) -> Result {
        if device.disk == Disk::Missing {
            return Ok(());
        }
        if device.is_mounted && mount::has_errors(drbd) {
            tracing::warn!(
                volume = paths.volume,
                "the file system has errors, so its containers are killed for a repair"
            );
            self.is_damaged = true;
            return mount::evict(drbd, paths).await;
        }
        let is_outdated = device.connection == Connection::Waiting
            && self.route(assignment).await? != drbd.connected_with();
        if is_outdated || self.has_stalled(drbd, device) {
            self.resync = None;
            return drbd.disconnect().await;
        }
        unless_held(drbd, self.grow(drbd, Image(paths), assignment, device)).await
    }

    /// A disk without room for the wanted size does not keep the volume from using what both nodes have.
    async fn grow(
        &mut self,
        drbd: Drbd,
        image: Image<'_>,
        assignment: &Assignment,
        device: &Device,
    ) -> Result {
        let pair = &assignment.pair;
        let allocated = if image.size() < pair.size {
            image.grow(pair.size).await
        } else {
            Ok(())
        };
        let resize = match device.connection {
            // Both new parts are zeros, so they need no resync.
            Connection::Connected
                if image.size().min(pair.standby.report.allocated) > drbd.size() =>
            {
                Some("--assume-clean")
            }
            Connection::Off | Connection::Waiting
                if pair.state != PairState::InSync && image.size() > drbd.size() =>
            {
                Some("--assume-peer-has-space")
            }
            _ => None,
        };
        if let Some(option) = resize
            && device.is_mounted
            && !device.is_verifying
        {
            drbd.set("resize", option).await?;
        }
        let size = drbd.size();
        if self.filled != size {
            if device.is_mounted {
                growth::grow(&image.0.mount_point()).await?;
            }
            // This also completes a growth during which the service was killed.
            image.grow(0).await?;
            self.filled = size;
        }
        allocated
    }
}
