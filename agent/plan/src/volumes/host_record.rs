//! Remembers which node has a service's host directories, also after the service was removed (safety.md, V10).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarmer_core::state::Record;

use super::host_holds::host_of;
use crate::spec::host_data::HostData;
use crate::spec::one_off::is_run;
use crate::stacks::observation::Observation;

pub const HOST_DIRECTORIES: Record<HostDirectories> = Record::new("volumes/host-directories");

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostDirectories {
    /// `swarmer down --volumes` forgets a stack.
    pub by_stack: BTreeMap<String, Vec<HostData>>,
}

impl HostDirectories {
    /// Records where the stack's services are. A service that has gone stays until another one takes its paths over.
    pub fn update(&mut self, stack: &str, present: &Observation) {
        let mut all = self.by_stack.remove(stack).unwrap_or_default();
        for service in &present.services {
            let name = service.name();
            let paths: Vec<String> = service
                .spec()
                .host_directories()
                .into_iter()
                .map(str::to_owned)
                .collect();
            let host = host_of(present, service).filter(|_| !paths.is_empty() && !is_run(name));
            all.retain(|known| {
                let is_taken_over = host.is_some()
                    && present.service(&known.service).is_none()
                    && known.paths.iter().all(|path| paths.contains(path));
                known.service != name && !is_taken_over
                    || known.service == name && host.is_none() && known.paths == paths
            });
            all.extend(host.map(|host| HostData {
                service: name.to_owned(),
                paths,
                host: Some(host.to_owned()),
                may_move: false,
            }));
        }
        all.sort_by(|one, other| one.service.cmp(&other.service));
        if !all.is_empty() {
            self.by_stack.insert(stack.to_owned(), all);
        }
    }

    /// Adds the directories of the services that are not among the `present` ones.
    pub fn with(self, present: &[HostData]) -> Vec<HostData> {
        let known = self.by_stack.into_values().flatten();
        let gone = known.filter(|known| present.iter().all(|data| data.service != known.service));
        present.iter().cloned().chain(gone).collect()
    }
}
