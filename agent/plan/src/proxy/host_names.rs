//! Reads the host names out of services' labels.

use std::collections::BTreeSet;

use swarmer_core::proxy::site::Site;

use super::sites::sites;
use super::traefik::of_traefik;
use crate::spec::Spec;
use crate::spec::json::labels;
use crate::spec::swarm::SwarmService;

/// The host names, with their paths, that a service's labels route or redirect.
pub fn claimed_places(spec: &Spec) -> BTreeSet<String> {
    let labels = labels(spec).map(|(key, value)| (key.to_owned(), value.to_owned()));
    let service = [SwarmService {
        labels: labels.collect(),
        ..SwarmService::default()
    }];
    let mut all = sites(&service, None).sites;
    all.extend(of_traefik(&service, None));
    all.iter().flat_map(places).collect()
}

fn places(site: &Site) -> impl Iterator<Item = String> {
    let routed = site.places.iter().map(ToString::to_string);
    routed.chain(site.redirects.iter().cloned())
}
