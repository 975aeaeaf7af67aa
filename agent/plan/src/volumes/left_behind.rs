//! Finds the data that services leave on a node when their pinned volumes move away from it.

use std::fmt;

use super::holdings::ImmovableMount;
use super::view::Node;
use crate::spec::pins::ServiceVolumes;

#[derive(Debug, PartialEq, Eq)]
pub enum LeftBehind<'a> {
    /// A named volume that is not pinned.
    Unpinned {
        service: &'a str,
        volume: &'a str,
    },
    Immovable(&'a ImmovableMount),
}

impl fmt::Display for LeftBehind<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unpinned { service, volume } => {
                write!(
                    f,
                    "{service} has data in {volume}, a volume that is not pinned"
                )
            }
            Self::Immovable(mount) => mount.fmt(f),
        }
    }
}

/// The data of `services` that stays on `node` when the volumes for which `moves` is true leave it.
pub fn left_behind<'a>(
    services: impl Iterator<Item = &'a ServiceVolumes>,
    moves: impl Fn(&str) -> bool,
    node: &'a Node,
) -> Vec<LeftBehind<'a>> {
    let mut found = Vec::new();
    for service in services {
        let mounts = service.mounts.difference(&service.caches);
        let staying = mounts.filter(|volume| !moves(volume) && node.holding(volume).has_data);
        found.extend(staying.map(|volume| LeftBehind::Unpinned {
            service: &service.name,
            volume,
        }));
        let immovable = node.holdings.iter().flat_map(|all| &all.immovable);
        let own = immovable.filter(|mount| mount.service == service.name);
        found.extend(own.map(LeftBehind::Immovable));
    }
    found
}
