//! Finds out whether a service's image declares a `VOLUME`. The Swarm's managers cannot tell, so each node
//! reports it for its containers. The Swarm leader's agent records the answers, because a node's report is lost
//! when that node also led the cluster.

use std::collections::BTreeMap;

use super::FailoverView;
use crate::spec::image::ImageRef;

/// This much of a digest tells the images of one service apart.
const DIGEST_LENGTH: usize = "sha256:".len() + 12;

/// Builds the fact `TASK_VOLUMES` from each container's service id, its image, and whether it has a volume.
pub fn task_volumes_fact<'a>(
    containers: impl Iterator<Item = (&'a str, &'a str, bool)>,
) -> BTreeMap<String, bool> {
    let mut volumes: BTreeMap<String, bool> = BTreeMap::new();
    for (service, image, has_volume) in containers {
        *volumes.entry(image_key(service, image)).or_default() |= has_volume;
    }
    volumes
}

/// The key is the same for the image name in a specification and the normalized name in its containers.
pub(super) fn image_key(service: &str, image: &str) -> String {
    let image = match ImageRef(image).digest() {
        Some(digest) => digest.get(..DIGEST_LENGTH).unwrap_or(digest),
        None => {
            let name = image.trim_prefix("docker.io/");
            let name = name.trim_prefix("library/");
            name.trim_suffix(":latest")
        }
    };
    format!("{service} {image}")
}

/// The answers for the present image of each service. Reports replace recorded answers, and one container with
/// a volume outweighs all others.
pub(super) fn learn(
    recorded: &BTreeMap<String, bool>,
    seen: &FailoverView,
) -> BTreeMap<String, bool> {
    let reports = &seen.volume_reports;
    let services = seen
        .services
        .iter()
        .filter(|service| service.obstacle.is_none());
    let answers = services.filter_map(|service| {
        let key = &service.image_key;
        let reported = reports.iter().filter_map(|report| report.get(key)).max();
        Some((key.clone(), *reported.or(recorded.get(key))?))
    });
    answers.collect()
}
