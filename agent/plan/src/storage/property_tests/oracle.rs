//! Compares the world before and after a step, by the five rules. Nothing here uses the planner's code.

use std::collections::{BTreeMap, BTreeSet};

use super::world::{Attachment, Deployed, World, below, image};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Breach {
    /// Rules 1 and 4: a task would not find its service's data.
    DataNotFound,
    SecondWriter,
    FilesDeleted,
    FilesHidden,
    HostDropped,
}

/// Where a service has written last.
#[derive(Clone, Debug)]
struct Memory {
    repository: String,
    mounts: Vec<Attachment>,
    /// The machine of its host directories.
    machine: Option<usize>,
}

/// What a step was meant to do, as far as the rules depend on that.
#[derive(Clone, Debug, Default)]
pub(super) struct Intent {
    /// The services whose containers are replaced.
    pub replaced: BTreeSet<String>,
    pub orphans: BTreeSet<String>,
    pub may_drop_hosts: bool,
    pub is_removal: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Oracle {
    memories: BTreeMap<String, Memory>,
    /// The risks whose acceptance a stack remembers.
    pub waived: BTreeSet<(String, Breach)>,
}

fn stack_of(name: &str) -> &str {
    name.split('_').next().unwrap()
}

fn repository(service: &Deployed) -> String {
    service.image.split(':').next().unwrap().to_owned()
}

fn storage(mounts: &[Attachment]) -> impl Iterator<Item = &Attachment> {
    mounts
        .iter()
        .filter(|mount| mount.is_writable && !mount.directory.is_empty())
}

fn host_name(service: &Deployed) -> Option<&str> {
    service.spec["Labels"]["swarmer.host"].as_str()
}

fn starts_first(service: &Deployed) -> bool {
    service.spec["UpdateConfig"]["Order"] == "start-first"
}

/// The replica count, even while the service is stopped.
fn usual_replicas(service: &Deployed) -> usize {
    let stopped = service.spec["Labels"]["swarmer:stopped"].as_str();
    stopped.map_or(service.replicas, |count| count.parse().unwrap())
}

fn writes(service: &Deployed, directory: &str) -> bool {
    storage(&service.mounts).any(|mount| mount.directory == directory)
}

impl Memory {
    fn is_succeeded_by(&self, service: &Deployed) -> bool {
        let are_nested = |one: &str, other: &str| below(one, other).or(below(other, one)).is_some();
        let mut own = storage(&service.mounts);
        self.repository == repository(service)
            && own.any(|own| storage(&self.mounts).any(|old| are_nested(&own.path, &old.path)))
    }

    /// The machine that has the mount's files.
    fn machine_of(&self, world: &World, mount: &Attachment) -> Option<usize> {
        match mount.directory.strip_prefix("/volumes/") {
            Some(volume) => world.owners.get(volume).copied(),
            None => self.machine,
        }
    }

    /// Whether every task that `service` could get finds all that is in this storage, each file at its old path.
    fn is_found_by(&self, service: &Deployed, world: &World, image_file: Option<&str>) -> bool {
        storage(&self.mounts).all(|mount| {
            let Some(machine) = self.machine_of(world, mount) else {
                return true;
            };
            let files = world.files_below(machine, &mount.directory);
            files
                .filter(|file| Some(&file[1..]) != image_file)
                .all(|file| {
                    let path = format!("{}{file}", mount.path);
                    let mut inner = self
                        .mounts
                        .iter()
                        .filter(|other| other.path.len() > mount.path.len());
                    let is_same_place =
                        service.resolve(&path, 0) == Some(format!("{}{file}", mount.directory));
                    inner.any(|other| below(&path, &other.path).is_some())
                        || is_same_place
                            && machines_for(service, mount, world)
                                .iter()
                                .all(|other| *other == machine)
                })
        })
    }
}

impl Oracle {
    /// Whether a command that copies `name` would find that service's data.
    pub(super) fn is_found_by_run(&self, name: &str, run: &Deployed, world: &World) -> bool {
        let memory = self.memories.get(name);
        memory.is_none_or(|memory| memory.is_found_by(run, world, None))
    }

    /// Judges a step, and then remembers where the services write now.
    pub(super) fn judge(
        &mut self,
        before: &World,
        after: &World,
        intent: &Intent,
    ) -> BTreeSet<(String, Breach)> {
        let mut breaches = self.lost_data(before, after, intent);
        for (name, service) in &after.services {
            let earlier = before.services.get(name);
            let has_writer = storage(&service.mounts)
                .any(|mount| gains_writer(name, mount, before, after, intent));
            breaches.extend(has_writer.then(|| (name.clone(), Breach::SecondWriter)));
            let memory = self.memories.get(name);
            let is_returning = memory
                .is_none_or(|memory| storage(&memory.mounts).all(|mount| mount.path != "/www"));
            if earlier.is_none_or(|earlier| earlier.image != service.image)
                && hides_files(service, after, is_returning)
            {
                breaches.insert((name.clone(), Breach::FilesHidden));
            }
        }
        for (name, service) in &before.services {
            let is_deleted = service.containers.iter().any(|container| {
                let directory = format!("/anonymous/{}", container.id);
                let count = |world: &World| {
                    world
                        .files_below(container.machine, &directory)
                        .filter(|file| file.contains("/file-"))
                        .count()
                };
                count(after) < count(before)
            });
            breaches.extend(is_deleted.then(|| (name.clone(), Breach::FilesDeleted)));
            if let Some(host) = host_name(service).filter(|_| !intent.is_removal)
                && server_of(host, before) == Some(name)
                && !after.services.iter().any(|(other, service)| {
                    stack_of(other) == stack_of(name) && host_name(service) == Some(host)
                })
                && (server_of(host, after).is_some() || !intent.may_drop_hosts)
            {
                breaches.insert((name.clone(), Breach::HostDropped));
            }
        }
        self.remember(after);
        breaches
    }

    fn lost_data(
        &self,
        before: &World,
        after: &World,
        intent: &Intent,
    ) -> BTreeSet<(String, Breach)> {
        let mut losers = BTreeSet::new();
        for (name, memory) in &self.memories {
            let file = before
                .records
                .get(stack_of(name))
                .and_then(|record| record.services.get(name));
            let file = file.and_then(|storage| image(&storage.image).1);
            let is_found = |service: &Deployed| memory.is_found_by(service, after, file);
            match after
                .services
                .get(name)
                .filter(|_| !intent.orphans.contains(name))
            {
                Some(service) => losers.extend((!is_found(service)).then(|| name.clone())),
                None => {
                    let successors: Vec<_> = (after.services.iter())
                        .filter(|(new, service)| {
                            stack_of(new) == stack_of(name)
                                && !before.services.contains_key(*new)
                                && !self.memories.contains_key(*new)
                                && memory.is_succeeded_by(service)
                        })
                        .collect();
                    if !successors.iter().any(|(_, service)| is_found(service)) {
                        losers.extend(successors.first().map(|(new, _)| (*new).clone()));
                    }
                }
            }
        }
        losers
            .into_iter()
            .map(|name| (name, Breach::DataNotFound))
            .collect()
    }

    fn remember(&mut self, world: &World) {
        for (name, service) in &world.services {
            let earlier = self.memories.remove(name);
            if earlier.is_none() {
                self.memories.retain(|old, memory| {
                    stack_of(old) != stack_of(name)
                        || world.services.contains_key(old)
                        || !memory.is_succeeded_by(service)
                });
            }
            let mut mounts = service.mounts.clone();
            for mount in &mut mounts {
                let mut written = earlier.iter().flat_map(|memory| storage(&memory.mounts));
                mount.is_writable |=
                    written.any(|old| old.path == mount.path && old.directory == mount.directory);
            }
            let held = service
                .constraints
                .iter()
                .find_map(|(_, value)| value.strip_prefix("id-")?.parse().ok());
            let running = service
                .containers
                .first()
                .map(|container| container.machine);
            let memory = Memory {
                repository: repository(service),
                machine: running
                    .or(held)
                    .or(earlier.and_then(|memory| memory.machine)),
                mounts,
            };
            if storage(&memory.mounts).next().is_some() {
                self.memories.insert(name.clone(), memory);
            }
        }
    }
}

/// The machines on which the service may get to use the mount. Volumes can follow a host directory to any of them.
fn machines_for(service: &Deployed, mount: &Attachment, world: &World) -> Vec<usize> {
    let mut service = service.clone();
    let is_volume = mount.directory.starts_with("/volumes/");
    service
        .constraints
        .retain(|(key, _)| is_volume || !key.contains("volume."));
    world.eligible(&service)
}

/// The oldest service that asks for a host name gets its visitors.
fn server_of<'w>(host: &str, world: &'w World) -> Option<&'w String> {
    let asking = world
        .services
        .iter()
        .filter(|(_, service)| host_name(service) == Some(host));
    asking
        .min_by_key(|(_, service)| service.created)
        .map(|(name, _)| name)
}

/// Whether a volume that the file does not name has other files in place of the image's. If the service returns
/// to the volume, any other file counts, because nothing records which image has filled it.
fn hides_files(service: &Deployed, world: &World, is_returning: bool) -> bool {
    let (Some(path), Some(file)) = image(&service.image) else {
        return false;
    };
    let directory = service.resolve(path, 0).unwrap();
    let Some(owner) = directory
        .strip_prefix("/volumes/")
        .and_then(|name| world.owners.get(name))
    else {
        return false;
    };
    let files: Vec<&str> = world
        .files_below(*owner, &directory)
        .map(|file| &file[1..])
        .collect();
    directory.ends_with(".www")
        && files.iter().any(|other| *other != file)
        && (is_returning || !files.contains(&file))
}

fn tolerates_writers(mount: &Attachment, has_partner: bool) -> bool {
    let is_uploads = mount.path.ends_with("/uploads");
    let names = [&mount.directory, &mount.path];
    let is_database = !is_uploads && names.iter().any(|text| text.ends_with("data"));
    mount.is_labelled || !is_database && (is_uploads || has_partner)
}

/// Whether the step lets the service's containers write to exclusive storage beside further containers.
fn gains_writer(
    name: &str,
    mount: &Attachment,
    before: &World,
    after: &World,
    intent: &Intent,
) -> bool {
    let service = &after.services[name];
    let directory = &mount.directory;
    let others = || {
        after
            .services
            .iter()
            .filter(|(other, service)| *other != name && writes(service, directory))
    };
    let is_sibling =
        |other: &String| stack_of(other) == stack_of(name) && !intent.orphans.contains(other);
    let is_shared = tolerates_writers(mount, others().any(|(other, _)| is_sibling(other)));
    if service.replicas == 0 || intent.orphans.contains(name) {
        return false;
    }
    let earlier = before
        .services
        .get(name)
        .filter(|earlier| writes(earlier, directory));
    let was_writing = earlier.is_some_and(|earlier| earlier.replicas > 0);
    let has_own = !is_shared
        && earlier.map_or(0, usual_replicas) < 2
        && (service.replicas > 1
            || starts_first(service)
                && earlier.is_some_and(|earlier| {
                    !starts_first(earlier) || was_writing && intent.replaced.contains(name)
                }));
    let machines = |service: &Deployed| machines_for(service, mount, after);
    let has_other = !was_writing
        && after.services.iter().any(|(other_name, other)| {
            let is_contested = storage(&other.mounts).any(|theirs| {
                let has_partner = after.services.iter().any(|(third, service)| {
                    third != other_name
                        && stack_of(third) == stack_of(other_name)
                        && writes(service, &theirs.directory)
                });
                below(directory, &theirs.directory)
                    .or(below(&theirs.directory, directory))
                    .is_some()
                    && (!is_shared
                        || stack_of(other_name) != stack_of(name)
                            && !tolerates_writers(theirs, has_partner))
            });
            let has_claim = earlier.is_none()
                && usual_replicas(other) > 0
                && stack_of(other_name) != stack_of(name);
            let is_near = directory.starts_with("/volumes")
                || machines(service)
                    .iter()
                    .any(|machine| machines(other).contains(machine));
            is_contested && !is_sibling(other_name) && (other.replicas > 0 || has_claim) && is_near
        });
    has_own || has_other
}
