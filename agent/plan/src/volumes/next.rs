//! Decides the next job for a group of volumes that share an owner, while no job works on them.

use std::collections::BTreeSet;

use swarmer_core::model::{NodeId, list};

use super::awaited;
use super::backup_schedule::is_backup_due;
use super::left_behind::{LeftBehind, left_behind};
use super::pin_records::NOT_PINNABLE;
use super::records::{Kind, Volume, VolumeRequest};
use super::restores::undone_by;
use super::view::{Node, VolumesInput};
use crate::spec::one_off::is_run;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// This node becomes the volume's owner, with the directory that it has or with a new one.
    Adopt(String, NodeId),
    /// Gives the owners their labels.
    Label,
    Move {
        to: NodeId,
        /// The move goes ahead however long it stops the services.
        urgent: bool,
    },
    Backup {
        keeper: NodeId,
    },
    Restore {
        keeper: NodeId,
        to: NodeId,
        time: u64,
        lost: bool,
    },
    /// Undoes the restore that was made at this time.
    Undo(u64),
    /// Sets aside the volume's outdated directory on this node.
    SetAside(String, NodeId),
}

impl Job {
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Adopt(..) | Self::Label => Kind::Pin,
            Self::Move { .. } => Kind::Move,
            Self::Backup { .. } => Kind::Backup,
            Self::Restore { .. } | Self::Undo(_) => Kind::Restore,
            Self::SetAside(..) => Kind::Cleanup,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    Nothing,
    Start(Job),
    /// The job that was requested or is due cannot be done, for this reason.
    Refuse(Kind, String),
    /// The services cannot run until an operator acts, for this reason.
    Blocked(String),
}

struct Group<'a> {
    view: &'a VolumesInput<'a>,
    names: &'a BTreeSet<String>,
    volumes: Vec<(&'a str, &'a Volume)>,
}

#[must_use]
pub fn next(view: &VolumesInput<'_>, names: &BTreeSet<String>) -> Next {
    let recorded = |name| view.volumes.volumes.get_key_value::<String>(name);
    let volumes = names.iter().filter_map(recorded);
    let volumes = volumes.map(|(name, one)| (name.as_str(), one)).collect();
    let group = Group {
        view,
        names,
        volumes,
    };
    group.next()
}

/// The ID of the backup job that has all volumes of the group, if their services only wait for the owner's label.
#[must_use]
pub fn backup_that_delays_start(view: &VolumesInput<'_>, names: &BTreeSet<String>) -> Option<u64> {
    let volumes = || {
        names
            .iter()
            .filter_map(|name| view.volumes.volumes.get(name))
    };
    let job @ (kind, id) = volumes().next()?.job?;
    let is_backup =
        kind == Kind::Backup && volumes().all(|one| one.job == Some(job) && !one.stopped);
    (is_backup && next(view, names) == Next::Start(Job::Label)).then_some(id)
}

fn start(kind: Kind, job: Result<Job, String>) -> Next {
    job.map_or_else(|why| Next::Refuse(kind, why), Next::Start)
}

impl Group<'_> {
    fn next(&self) -> Next {
        let mut all = self.volumes.iter();
        let wish = all.find_map(|(_, volume)| volume.wish.as_ref());
        if let Some(&VolumeRequest::Restore { time, to, lost }) = wish {
            return start(Kind::Restore, self.restore(time, to, lost));
        }
        if let (None, Some(next)) = (wish, awaited::next(self.view, self.names)) {
            return next;
        }
        let mut homes = Vec::new();
        for (name, volume) in &self.volumes {
            match (self.home(name, volume, wish), wish) {
                (Ok(node), _) if volume.is_on(node.id) && node.has(name, volume) => {
                    homes.push(node)
                }
                (Ok(node), _) => return self.pin(Job::Adopt((*name).to_owned(), node.id), wish),
                (Err(why), Some(wish)) => return Next::Refuse(wish.kind(), why),
                (Err(why), None) => return Next::Blocked(why),
            }
        }
        let (Some(home), Some((name, volume))) = (homes.first(), self.volumes.first()) else {
            return Next::Nothing;
        };
        // Labels come before requests, so that the services run while most of their data is copied.
        let mut all = self.volumes.iter().zip(&homes);
        if all.any(|((name, volume), home)| {
            volume.stopped || self.is_used(name, volume) && !home.has_label(name)
        }) {
            return self.pin(Job::Label, wish);
        }
        let copy = || {
            let keeper = self.view.keeper(name, volume);
            start(Kind::Backup, keeper.map(|keeper| Job::Backup { keeper }))
        };
        let away = |preferred: &[NodeId]| {
            let is_preferred = |node: &Node| match preferred {
                [] => node.holding(name).mirror,
                some => some.contains(&node.id),
            };
            let to = self.view.best_home(self.names, Some(home.id), is_preferred);
            self.move_to(home, to, true)
        };
        let is_drained = home.swarm["Spec"]["Availability"] == "drain";
        match wish {
            Some(VolumeRequest::Move(to)) => {
                self.move_to(home, self.view.checked(self.names, *to), false)
            }
            Some(VolumeRequest::Evacuate(preferred)) => away(preferred),
            Some(_) => copy(),
            None if homes.iter().any(|other| other.id != home.id) => Next::Blocked(format!(
                "a service needs this volume together with volumes that are on other nodes: move them to one node with `swarmer volume move {name} NODE`"
            )),
            None if is_drained && self.may_try(Kind::Move) => away(&[]),
            None => match self.outdated() {
                Some(job) if self.may_try(Kind::Cleanup) => Next::Start(job),
                _ if self.is_backup_due() && self.may_try(Kind::Backup) => copy(),
                _ => Next::Nothing,
            },
        }
    }

    /// Whether a service needs the volume's label. One that would start on another volume does not get it.
    fn is_used(&self, name: &str, volume: &Volume) -> bool {
        let state = self.view.pins.state(name, volume);
        self.view.active_users(name).any(|service| {
            self.view.mistaken_pin(service, name).is_none()
                || state.is_some_and(|state| state.tolerated.contains(&service.name))
        })
    }

    /// Returns the node that has the volume's data, or that is to become its first owner.
    fn home(
        &self,
        name: &str,
        volume: &Volume,
        wish: Option<&VolumeRequest>,
    ) -> Result<&Node, String> {
        let Some(home) = &volume.home else {
            let id = self.first_home(name, wish)?;
            let node = self.view.node(id).filter(|node| node.holdings.is_some());
            return node.ok_or_else(|| {
                "the node that runs the volume's service is unreachable".to_owned()
            });
        };
        match self.view.node(home.node) {
            Some(node) if node.has(name, volume) => Ok(node),
            Some(node) if node.holdings.is_some() => match wish {
                Some(VolumeRequest::Move(to)) if *to == node.id => Ok(node),
                _ if volume.stopped => Err(format!(
                    "the volume's directory on {0} is missing or was replaced, and a move or restore has not finished: after a restore, run `swarmer volume restore {name} --undo` to bring back the previous data. To use what is there now, which may be the backup's data or empty, run `swarmer volume move {name} {0}`",
                    home.name
                )),
                _ => Err(format!(
                    "the volume's directory on {0} is missing or was replaced: run `swarmer volume move {name} {0}` to use what is there now, even if it is empty",
                    home.name
                )),
            },
            // A machine that was removed joins as a new node, and still has its disk.
            _ => (self.view.nodes.iter().find(|node| node.has(name, volume)))
                .ok_or_else(|| format!("the volume's node {} is unreachable", home.name)),
        }
    }

    /// Chooses the node that has the data. A new directory is created only if no node can have any (V1).
    fn first_home(&self, name: &str, wish: Option<&VolumeRequest>) -> Result<NodeId, String> {
        let nodes = |test: &dyn Fn(&Node) -> bool| -> Vec<&Node> {
            self.view.nodes.iter().filter(|node| test(node)).collect()
        };
        let has_options = |node: &Node| {
            node.holdings
                .as_ref()
                .is_some_and(|all| all.with_options.contains(name))
        };
        if let Some(node) = nodes(&has_options).first() {
            return Err(format!("the volume on {} {NOT_PINNABLE}", node.name));
        }
        // A running service that is about to get the constraint must keep the directory that it writes to.
        let writers = || {
            let all = self.view.services.iter();
            all.filter(|one| one.writes.contains(name) && !one.pins.contains(name))
        };
        let written = nodes(&|node| writers().any(|one| one.tasks.nodes.contains(node.swarm_id())));
        // If a service has the constraint already, its data may be on another node than that of these writers.
        let is_constrained = self
            .view
            .services
            .iter()
            .any(|one| one.pins.contains(name) && one.mounts.contains(name));
        if let ([only], None, false) = (&written[..], wish, is_constrained)
            && (only.holding(name).in_use || only.holdings.is_none())
        {
            return Ok(only.id);
        }
        let with_data = nodes(&|node| node.holding(name).has_data);
        let silent = nodes(&|node| node.holdings.is_none());
        let ask = |what: &str, nodes: &[&Node]| {
            let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            let names = list(&names);
            Err(format!(
                "{what} {names}: choose the node whose data to use with `swarmer volume move {name} NODE`"
            ))
        };
        match (&with_data[..], wish) {
            ([], Some(VolumeRequest::Move(to))) => self.view.checked(self.names, *to),
            (some, Some(VolumeRequest::Move(to))) if some.iter().any(|node| node.id == *to) => {
                Ok(*to)
            }
            ([only], _) if silent.is_empty() || only.holding(name).in_use => Ok(only.id),
            ([_, _, ..], _) => ask("the volume has data on", &with_data),
            _ if !silent.is_empty() => {
                ask("the volume may have data on the unreachable nodes", &silent)
            }
            _ => match self.volumes.iter().find_map(|(_, one)| one.home.as_ref()) {
                Some(beside) => Ok(beside.node),
                None => self.view.best_home(self.names, None, |node| {
                    let mut users = self.view.services.iter().filter(|one| one.uses(name));
                    node.holding(name).in_use
                        || node.has_label(name)
                        || users.any(|one| one.tasks.nodes.contains(node.swarm_id()))
                }),
            },
        }
    }

    fn move_to(&self, home: &Node, to: Result<NodeId, String>, urgent: bool) -> Next {
        let to = self.data_loss(home).map_or(to, Err);
        start(Kind::Move, to.map(|to| Job::Move { to, urgent }))
    }

    /// Why a move would leave data behind or interrupt a `swarmer run`. This never stops the evacuation of a drained or leaving node.
    fn data_loss(&self, home: &Node) -> Option<String> {
        let is_requested = |moves: &BTreeSet<String>| {
            let mut all = self.volumes.iter();
            all.any(|(name, volume)| volume.wish.is_some() && moves.contains(*name))
        };
        let is_evacuated = !home.stays() || home.swarm["Spec"]["Availability"] == "drain";
        if is_evacuated || is_requested(&self.view.pins.forced_moves) {
            return None;
        }
        let mut services = self.view.services_of(self.names);
        if let Some(run) = services.find(|one| is_run(&one.name) && !one.tasks.nodes.is_empty()) {
            return Some(format!(
                "a scheduled job or `swarmer run` is using the volume, as the service {}: wait until its command has ended, or add --force to stop that command",
                run.name
            ));
        }
        let services = self.view.services_of(self.names);
        let found = left_behind(services, |volume| self.names.contains(volume), home);
        found.iter().find_map(|data| match data {
            LeftBehind::Unpinned { service, volume } => Some(format!(
                "{service} would start without its volume {volume}: run `swarmer volume pin {volume}` first, or add --force to move the service without that data"
            )),
            LeftBehind::Immovable(mount) => is_requested(&self.view.pins.checked_moves)
                .then(|| format!("{mount}: add --force to move the service without that data")),
        })
    }

    fn restore(&self, time: u64, to: Option<NodeId>, lost: bool) -> Result<Job, String> {
        if let Some(restore) = undone_by(time) {
            return Ok(Job::Undo(restore));
        }
        let has_backup = |volume: &Volume| volume.copies.iter().any(|copy| copy.time == time);
        let all = || self.volumes.iter();
        let (name, volume) = all()
            .find(|(_, one)| has_backup(one))
            .ok_or("the requested backup no longer exists")?;
        let is_home = |node: &Node| all().any(|(_, one)| one.is_on(node.id));
        let to = match to {
            Some(to) => self.view.checked(self.names, to)?,
            None => self.view.best_home(self.names, None, is_home)?,
        };
        Ok(Job::Restore {
            keeper: self.view.keeper(name, volume)?,
            to,
            time,
            lost,
        })
    }

    /// The directory of a former owner, or one that a stray task has written to.
    fn outdated(&self) -> Option<Job> {
        self.volumes.iter().find_map(|(name, volume)| {
            let mut others = self.view.nodes.iter().filter(|node| !volume.is_on(node.id));
            let state = self.view.pins.state(name, volume);
            let node = others.find(|node| {
                let holding = node.holding(name);
                let is_stray = state.is_some_and(|one| one.strays.contains_key(node.swarm_id()));
                let is_left = holding.quarantine.is_some() || is_stray && holding.has_data;
                holding.mark.is_some() || is_left && !holding.in_use
            })?;
            Some(Job::SetAside((*name).to_owned(), node.id))
        })
    }

    fn is_backup_due(&self) -> bool {
        let mut all = self.volumes.iter();
        all.any(|(_, volume)| is_backup_due(volume, self.view.now))
    }

    /// Starts a job that pins or labels. While such a job keeps failing, requests are refused instead of waiting.
    fn pin(&self, job: Job, wish: Option<&VolumeRequest>) -> Next {
        let mut all = self.volumes.iter();
        match wish.zip(all.find_map(|(_, one)| one.failures.get(&Kind::Pin))) {
            _ if self.may_try(Kind::Pin) => Next::Start(job),
            Some((wish, failure)) => Next::Refuse(wish.kind(), failure.why.clone()),
            None => Next::Nothing,
        }
    }

    /// Whether enough time has passed since the last failure of this kind of job.
    fn may_try(&self, kind: Kind) -> bool {
        self.volumes.iter().all(|(_, volume)| {
            let pause = match kind {
                Kind::Pin => 2_000,
                // Each attempt may pause the containers.
                Kind::Backup => (volume.schedule.every / 3).clamp(10_000, 300_000),
                _ => 10_000,
            };
            let failure = volume.failures.get(&kind);
            failure.is_none_or(|failure| self.view.now.abs_diff(failure.time) >= pause)
        })
    }
}
