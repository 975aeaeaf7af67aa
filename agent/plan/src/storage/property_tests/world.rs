//! Three machines with files, and a Swarm that runs services on them. Nothing here uses the planner's code.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmer_core::model::NodeId;

use crate::spec::storage::Source;
use crate::spec::{Node, Service, Spec, Task};
use crate::stacks::observation::Observation;
use crate::storage::{Answer, Content, Question, StackStorage, StorageFacts};
use crate::volumes::{Owner, Volume};

/// Each image with the path of its `VOLUME`, and the file that it has there.
pub(super) const IMAGES: [(&str, Option<&str>, Option<&str>); 6] = [
    ("app:1", None, None),
    ("app:2", None, None),
    ("search:1", None, None),
    ("pg:1", Some("/var/lib/pg"), None),
    ("php:1", Some("/www"), Some("release-1")),
    ("php:2", Some("/www"), Some("release-2")),
];

pub(super) fn image(name: &str) -> (Option<&'static str>, Option<&'static str>) {
    let found = IMAGES.iter().find(|image| image.0 == name).unwrap();
    (found.1, found.2)
}

/// The part of `path` below `directory`, with its leading slash.
pub(super) fn below<'p>(path: &'p str, directory: &str) -> Option<&'p str> {
    let rest = path.strip_prefix(directory)?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    pub host: String,
    pub labels: BTreeMap<String, String>,
    pub is_drained: bool,
    pub is_dead: bool,
    /// Absolute paths. The volume `x` is the directory `/volumes/x`.
    pub files: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attachment {
    pub path: String,
    /// The directory on a machine. It is empty for an anonymous volume.
    pub directory: String,
    pub is_writable: bool,
    pub is_labelled: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Container {
    pub id: usize,
    pub machine: usize,
}

/// A Swarm service, with the parts of its specification that Docker acts on.
#[derive(Clone, Debug)]
pub(super) struct Deployed {
    pub spec: Spec,
    pub created: usize,
    pub image: String,
    pub mounts: Vec<Attachment>,
    pub constraints: Vec<(String, String)>,
    pub replicas: usize,
    pub containers: Vec<Container>,
}

impl Deployed {
    pub(super) fn new(spec: Spec, created: usize) -> Self {
        let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        let mut mounts: Vec<Attachment> = (list(&container["Mounts"]).iter())
            .map(|mount| Attachment {
                path: text(&mount["Target"]),
                directory: match text(&mount["Source"]) {
                    name if mount["Type"] == "volume" && !name.is_empty() => {
                        format!("/volumes/{name}")
                    }
                    path => path,
                },
                is_writable: mount["ReadOnly"] != true,
                is_labelled: mount["VolumeOptions"]["Labels"]["swarmer.shared"] == "true",
            })
            .collect();
        let name = text(&container["Image"]);
        let declared = image(&name)
            .0
            .filter(|path| mounts.iter().all(|mount| mount.path != *path));
        mounts.extend(declared.map(|path| Attachment {
            path: path.to_owned(),
            directory: String::new(),
            is_writable: true,
            is_labelled: false,
        }));
        let constraints = list(&spec["TaskTemplate"]["Placement"]["Constraints"]);
        let constraints = constraints.iter().map(|constraint| {
            let (key, value) = constraint.as_str().unwrap().split_once(" == ").unwrap();
            (key.to_owned(), value.to_owned())
        });
        Self {
            image: name,
            mounts,
            constraints: constraints.collect(),
            replicas: spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap() as usize,
            containers: Vec::new(),
            created,
            spec,
        }
    }

    /// The file on a machine that the container with this ID finds at `path`.
    pub(super) fn resolve(&self, path: &str, container: usize) -> Option<String> {
        let containing = self
            .mounts
            .iter()
            .filter(|mount| below(path, &mount.path).is_some());
        let mount = containing.max_by_key(|mount| mount.path.len())?;
        Some(match mount.directory.as_str() {
            "" => format!("/anonymous/{container}{path}"),
            directory => format!("{directory}{}", below(path, &mount.path)?),
        })
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = &str> {
        let keys = self.constraints.iter().map(|(key, _)| key);
        keys.filter_map(|key| key.strip_prefix("node.labels.volume."))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct World {
    /// A dead machine keeps its index, and its replacement gets a new one.
    pub machines: Vec<Machine>,
    pub services: BTreeMap<String, Deployed>,
    /// The machine of each pinned volume.
    pub owners: BTreeMap<String, usize>,
    pub records: BTreeMap<String, StackStorage>,
    pub accepted_risks: BTreeSet<u64>,
    /// Gives everything new a number.
    pub clock: usize,
    /// Is added to the clock for Swarm's arbitrary choices.
    pub chance: usize,
    /// The number of writes so far, which names the files.
    pub writes: usize,
}

impl World {
    pub(super) fn new() -> Self {
        let machine = |host: &str| Machine {
            host: host.to_owned(),
            ..Machine::default()
        };
        Self {
            machines: ["n0", "n1", "n2"].map(machine).into(),
            ..Self::default()
        }
    }

    pub(super) fn tick(&mut self) -> usize {
        self.clock += 1;
        self.clock
    }

    pub(super) fn living(&self) -> impl Iterator<Item = usize> {
        (0..self.machines.len()).filter(|index| !self.machines[*index].is_dead)
    }

    fn meets(&self, machine: usize, (key, value): &(String, String)) -> bool {
        match key.strip_prefix("node.labels.") {
            None => self.machines[machine].host == *value,
            Some(label) => match label.strip_prefix("volume.") {
                Some(volume) => self.owners.get(volume) == Some(&machine),
                None => self.machines[machine].labels.get(label) == Some(value),
            },
        }
    }

    /// The machines on which Swarm may start the service, now or after a drain has ended.
    pub(super) fn eligible(&self, service: &Deployed) -> Vec<usize> {
        let fits = |machine: &usize| {
            service
                .constraints
                .iter()
                .all(|constraint| self.meets(*machine, constraint))
        };
        self.living().filter(fits).collect()
    }

    pub(super) fn files_below(
        &self,
        machine: usize,
        directory: &str,
    ) -> impl Iterator<Item = &str> {
        let files = self.machines[machine].files.iter();
        files.filter_map(move |file| below(file, directory))
    }

    /// Ends the service's containers, except those that it `keeps`. Docker deletes their anonymous volumes.
    pub(super) fn stop(&mut self, name: &str, keeps: impl Fn(usize, &Container) -> bool) {
        let service = self.services.get_mut(name).unwrap();
        for (index, container) in std::mem::take(&mut service.containers)
            .into_iter()
            .enumerate()
        {
            if keeps(index, &container) {
                service.containers.push(container);
            } else {
                let directory = format!("/anonymous/{}", container.id);
                let files = &mut self.machines[container.machine].files;
                files.retain(|file| below(file, &directory).is_none());
            }
        }
    }

    /// What the agents do: a new volume gets an owner, and a volume leaves a drained machine if its services can.
    fn place_volumes(&mut self) {
        let names: BTreeSet<String> = self
            .services
            .values()
            .flat_map(Deployed::pins)
            .map(str::to_owned)
            .collect();
        for name in names {
            let users = || {
                self.services
                    .values()
                    .filter(|service| service.pins().any(|pin| pin == name))
            };
            let fits = |machine: usize| {
                users()
                    .flat_map(|service| &service.constraints)
                    .all(|constraint| {
                        let volume = constraint.0.strip_prefix("node.labels.volume.");
                        volume.is_some_and(|volume| {
                            volume == name || !self.owners.contains_key(volume)
                        }) || self.meets(machine, constraint)
                    })
            };
            let best = self.living().max_by_key(|machine| {
                (
                    fits(*machine),
                    !self.machines[*machine].is_drained,
                    (machine + self.clock + self.chance) % 3,
                )
            });
            let best = best.unwrap();
            match self.owners.get(&name).copied() {
                None => drop(self.owners.insert(name, best)),
                Some(owner)
                    if self.machines[owner].is_drained
                        && !self.machines[owner].is_dead
                        && fits(best) =>
                {
                    let directory = format!("/volumes/{name}");
                    let files = &mut self.machines[owner].files;
                    let moved: Vec<String> = files
                        .extract_if(.., |file| below(file, &directory).is_some())
                        .collect();
                    self.machines[best].files.extend(moved);
                    self.owners.insert(name, best);
                }
                Some(_) => {}
            }
        }
    }

    /// Stops and starts containers until the Swarm is at rest.
    pub(super) fn settle(&mut self) {
        self.place_volumes();
        for name in Vec::from_iter(self.services.keys().cloned()) {
            let mut machines = self.eligible(&self.services[&name]);
            machines.retain(|machine| !self.machines[*machine].is_drained);
            let replicas = self.services[&name].replicas;
            self.stop(&name, |index, container| {
                index < replicas && machines.contains(&container.machine)
            });
            while self.services[&name].containers.len() < replicas && !machines.is_empty() {
                let id = self.tick();
                let machine = machines[(id + self.chance) % machines.len()];
                let service = &self.services[&name];
                // Docker fills an empty volume with the image's files.
                if let (Some(path), Some(file)) = image(&service.image) {
                    let directory = service.resolve(path, id).unwrap();
                    if !directory.starts_with("/srv")
                        && self.files_below(machine, &directory).next().is_none()
                    {
                        self.machines[machine]
                            .files
                            .insert(format!("{directory}/{file}"));
                    }
                }
                self.services
                    .get_mut(&name)
                    .unwrap()
                    .containers
                    .push(Container { id, machine });
            }
        }
    }

    /// Each container of the service saves a new file in each of its writable mounts, or in a directory there.
    /// Returns the files' paths in the containers.
    pub(super) fn write(&mut self, name: &str) -> Vec<String> {
        self.writes += 1;
        let number = self.writes;
        let mut paths = Vec::new();
        let service = &self.services[name];
        for mount in service.mounts.iter().filter(|mount| mount.is_writable) {
            let path = format!("{}{}/file-{number}", mount.path, ["", "/v2"][number % 2]);
            let inner = service
                .mounts
                .iter()
                .filter(|mount| below(&path, &mount.path).is_some());
            if inner.max_by_key(|mount| mount.path.len()) == Some(mount) {
                for container in &service.containers {
                    let file = service.resolve(&path, container.id).unwrap();
                    self.machines[container.machine].files.insert(file);
                }
                paths.push(path);
            }
        }
        paths
    }

    /// What a server would observe.
    pub(super) fn facts(&self) -> StorageFacts {
        let mut facts = StorageFacts {
            records: self.records.clone(),
            accepted_risks: self.accepted_risks.clone(),
            ..StorageFacts::default()
        };
        let Observation {
            services,
            tasks,
            nodes,
            ..
        } = &mut facts.swarm;
        for index in self.living() {
            let machine = &self.machines[index];
            let availability = if machine.is_drained {
                "drain"
            } else {
                "active"
            };
            nodes.push(Node(json!({
                "ID": index.to_string(),
                "Spec": { "Availability": availability, "Labels": machine.labels },
                "Description": { "Hostname": machine.host },
            })));
            facts.members.insert(member(index), index.to_string());
        }
        for (name, service) in &self.services {
            let created = jiff::Timestamp::from_second(service.created as i64)
                .unwrap()
                .to_string();
            let mut listed = Service(json!({ "ID": name, "CreatedAt": created }));
            listed["Spec"] = service.spec.0.clone();
            services.push(listed);
            tasks.extend(service.containers.iter().map(|container| {
                Task(json!({
                    "ServiceID": name,
                    "NodeID": container.machine.to_string(),
                    "DesiredState": "running",
                    "Status": { "State": "running", "ContainerStatus": { "ContainerID": "c" } },
                }))
            }));
        }
        for (name, machine) in &self.owners {
            let owner = Owner {
                node: member(*machine),
                name: self.machines[*machine].host.clone(),
                mark: 1,
            };
            let volume = Volume {
                owner: Some(owner),

                ..Volume::default()
            };
            facts.volumes.volumes.insert(name.clone(), volume);
        }
        for (name, path, _) in IMAGES {
            facts.images.insert(
                name.to_owned(),
                path.into_iter().map(str::to_owned).collect(),
            );
        }
        facts
    }

    /// What the agent on a machine would answer.
    pub(super) fn answer(&self, machine: usize, question: &Question) -> Answer {
        match question {
            Question::HasImage(_) => Answer::HasImage(true),
            Question::Machine => Answer::Machine(format!("id-{machine}")),
            Question::ImageFiles { image: name, path } => {
                let (declared, file) = image(name);
                let file = file.filter(|_| declared == Some(path));
                Answer::ImageFiles(file.map(|file| file.bytes().map(u64::from).sum()))
            }
            Question::AnonymousData(name) => {
                let service = &self.services[name];
                let mounts = service.mounts.iter().filter(|mount| {
                    service.containers.iter().any(|container| {
                        let directory = format!("/anonymous/{}{}", container.id, mount.path);
                        self.files_below(machine, &directory)
                            .any(|file| file.contains("/file-"))
                    })
                });
                Answer::Paths(mounts.map(|mount| mount.path.clone()).collect())
            }
            Question::Content(lookup) => {
                let directory = match &lookup.source {
                    Source::Volume(name) => format!("/volumes/{name}/{}", lookup.below.display()),
                    other => other.to_string(),
                };
                let original = lookup.origin.as_ref().and_then(|(name, _)| image(name).1);
                let has_data = self
                    .files_below(machine, directory.trim_end_matches('/'))
                    .any(|file| {
                        let path = std::path::Path::new(&file[1..]);
                        Some(&file[1..]) != original
                            && !lookup
                                .mount_points
                                .iter()
                                .any(|point| path.starts_with(point))
                    });
                Answer::Content(if has_data {
                    Content::Data
                } else {
                    Content::Empty
                })
            }
        }
    }
}

fn member(machine: usize) -> NodeId {
    NodeId::from_u128(machine as u128 + 1)
}
