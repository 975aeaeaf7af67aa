//! The routes for pinned volumes and the off-site backup.

use swarmer_core::model::grant::RestrictedRole::{Maintainer, Viewer};
use swarmer_http::endpoint::{Endpoint, STALE, operator};

use super::applications::ACCEPT;
use crate::http::swarmer::volumes::{self, backups, pins, replication, restores, several};
use crate::http::swarmer::{losses, offsite};

#[rustfmt::skip]
pub(super) fn pinned_volumes() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/volumes/{name}")
            .on("GET", volumes::show).roles(&[Viewer, Maintainer]).description("Returns a pinned volume and its backups").query(STALE)
            .on("DELETE", volumes::forget).description("Removes an unused or lost volume from the cluster's records, and deletes its backups that are stored in the cluster")
            .lists("Lists the pinned volumes"),
        operator("/v1/swarmer/volumes-pin/{name}")
            .on("GET", pins::show).needs_docker().description("Returns whether a volume is pinned, or is being pinned or unpinned")
            .on("PUT", pins::pin).needs_docker().description("Starts pinning a volume to the node that has its data").query(&[
                ("if_in_use", "Do nothing unless a task uses the volume and it is not pinned yet"),
            ])
            .on("DELETE", pins::unpin).needs_docker().description("Starts unpinning a volume, which keeps its data and its backups"),
        operator("/v1/swarmer/volumes-move/{name}")
            .on("PUT", volumes::move_to).description("Starts moving a volume to another node").query(&[
                ("to", "Destination node (default: any other node)"),
                ("prefer", "Comma-separated IDs of preferred destination nodes"),
                ("check", "Refuse if a service would leave data behind that cannot move (the default with `to`)"),
                ("force", "Move even if a service leaves such data behind"),
            ]),
        operator("/v1/swarmer/volumes-copy/{name}")
            .on("PUT", backups::back_up).roles(&[Maintainer]).description("Starts a backup of a volume, and updates its backup schedule and destination")
            .body(r#"{"every": 900000, "before": "", "to": "cluster", "env": {}}"#),
        operator("/v1/swarmer/volumes-restore/{name}")
            .on("GET", restores::effects).description("Returns sentences about the volumes and services that a restore would affect").query(&[
                ("time", "Time of the backup, in Unix milliseconds (default: the newest complete backup)"),
            ])
            .on("PUT", restores::in_place).description("Starts restoring a volume from a backup, which replaces its current data").query(&[
                ("to", "Node to restore to (default: the volume's node, or any node if that one is unavailable)"),
                ("time", "Time of the backup to restore, in Unix milliseconds (default: the newest complete backup)"),
                ACCEPT,
            ]),
        operator("/v1/swarmer/volumes-restore-as/{name}")
            .on("GET", restores::show_separate).description("Returns the progress of a restore into a separate volume").query(&[
                ("as", "Name of the new volume"),
            ])
            .on("PUT", restores::separate).description("Starts restoring a backup into a separate Docker volume, without changing the pinned volume").query(&[
                ("as", "Name of the new volume"),
                ("to", "Node of the new volume (default: the pinned volume's node, or a server if that one is unavailable)"),
                ("time", "Time of the backup to restore, in Unix milliseconds (default: the newest complete backup)"),
            ]),
        operator("/v1/swarmer/volumes-undo/{name}")
            .on("GET", restores::show_undo).description("Returns the restore of a volume that can be undone")
            .on("PUT", restores::undo).description("Starts undoing the latest restore of a volume, and sets its current data aside").query(&[
                ("time", "Refuse unless the latest restore was made at this time, in Unix milliseconds"),
            ]),
        operator("/v1/swarmer/volumes-release/{name}")
            .on("PUT", backups::release).description("Lets a volume's held backups expire, and deletes its incomplete backups"),
        operator("/v1/swarmer/volumes-adopt/{name}")
            .on("PUT", backups::adopt).description("Takes over the restic repository that a volume had in another cluster, and lists its snapshots as the volume's backups")
            .body(r#"{"to": "s3:HOST/BUCKET/NAME", "env": {}, "key": "the repository's password"}"#),
        operator("/v1/swarmer/volumes-key/{name}")
            .on("GET", volumes::key).description("Returns the password that encrypts a volume's backups").query(STALE),
        operator("/v1/swarmer/recovery/losses")
            .on("GET", losses::list).description("Lists the volumes whose node is gone, and the images and deploys that no server has"),
    ]
}

#[rustfmt::skip]
pub(super) fn replicated_volumes() -> Vec<Endpoint> {
    const STACK: (&str, &str) = ("stack", "The name is that of a stack");
    vec![
        operator("/v1/swarmer/volumes-replicate/{name}")
            .on("PUT", replication::enable).needs_docker().description("Starts replicating a volume and those that share its services, and returns their names").query(&[
                STACK,
                ("to", "The standby's node (default: the present one, or any)"),
                ("size", "Grows the named volume's replicas to at least this many bytes"),
            ])
            .on("DELETE", replication::disable).description("Starts turning replicated volumes back into directories, and returns their names").query(&[STACK]),
        operator("/v1/swarmer/volumes-promote/{name}")
            .on("PUT", replication::promote).description("Starts an unavailable volume from a replica that may be outdated, and sets the other replica aside").query(&[
                ("to", "The node whose replica is used"),
            ]),
        operator("/v1/swarmer/replication")
            .on("PUT", replication::relay).description("Reports a replica on this node, and asks for permission to use it; called by the replication service through the Unix socket"),
    ]
}

#[rustfmt::skip]
pub(super) fn several_volumes() -> Vec<Endpoint> {
    const TO: (&str, &str) = ("to", "Node to restore to (default: each volume's node, or any node if that one is unavailable)");
    const TIMES: &str = r#"{"shop_db": 1798285745974}"#;
    vec![
        operator("/v1/swarmer/volumes-copy-stack/{name}")
            .on("PUT", backups::back_up_stack).roles(&[Maintainer]).description("Starts a backup of a stack's volumes at one moment, updates their interval, and returns their names")
            .body(r#"{"every": 900000}"#),
        operator("/v1/swarmer/volumes-move-stack/{name}")
            .on("PUT", several::move_stack).description("Starts moving a stack's volumes to one node, and returns the names of those that move").query(&[
                ("to", "Destination node (default: any other node)"),
                ("check", "Refuse if a service would leave data behind that cannot move (the default with `to`)"),
                ("force", "Move even if a service leaves data behind"),
            ]),
        operator("/v1/swarmer/volumes-restore-stack/{name}")
            .on("GET", several::choose_for_stack).description("Returns the backups that a restore of a stack would use").query(&[
                ("backup", "ID of a backup of one of the volumes (default: the newest moment at which all were backed up)"),
            ])
            .on("PUT", several::restore_stack).description("Starts restoring a stack's volumes from the backups of these times, which replaces their current data").query(&[
                TO,
                ("backup", "The ID with which the times were chosen. A named backup is no risk"),
                ACCEPT,
            ])
            .body(TIMES),
        operator("/v1/swarmer/volumes-restore-node/{name}")
            .on("GET", several::choose_for_node).description("Returns the backups that a restore of a lost node's volumes would use")
            .on("PUT", several::restore_node).description("Starts restoring a lost node's volumes on other nodes, from the backups of these times").query(&[TO, ACCEPT])
            .body(TIMES),
        operator("/v1/swarmer/volumes-undo-stack/{name}")
            .on("GET", several::show_undo).description("Returns, for each volume of a stack, its part of the latest restore")
            .on("PUT", several::undo).description("Starts undoing the restores of these times, and sets the volumes' current data aside")
            .body(TIMES),
    ]
}

#[rustfmt::skip]
pub(super) fn offsite_backup() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/backup")
            .on("GET", offsite::show).description("Returns the off-site backups, their problems, and the answers to recent requests")
            .on("PUT", offsite::configure).description("Requests a new setting for the off-site backup, which is stored if the cluster can write to the repository")
            .body(r#"{"to": "s3:HOST/BUCKET/prod", "every": 3600000, "env": {}}"#)
            .on("DELETE", offsite::turn_off).description("Turns the off-site backup off, and keeps its repository and its key"),
        operator("/v1/swarmer/backup-now")
            .on("PUT", offsite::back_up).description("Requests backups of the pinned volumes, followed by an off-site backup"),
        operator("/v1/swarmer/backup-verify")
            .on("PUT", offsite::verify).description("Requests a verification of all data in the off-site repository"),
        operator("/v1/swarmer/backup-retention")
            .on("GET", offsite::retention).description("Returns how many backups of each volume, and how many off-site backups, are kept")
            .on("PUT", offsite::set_retention).description("Sets the retention of `volumes`, `offsite` or both").body(r#"{"volumes": {"hourly": 24, "daily": 7, "weekly": 4, "monthly": 6}}"#),
        operator("/v1/swarmer/backup-key")
            .on("GET", offsite::key).description("Returns the recovery key, which encrypts the off-site backup"),
    ]
}
