use bollard::models;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::spec::{Node, Service, Spec, Task};

/// Bollard's models are generated from Docker's API definition, and ignore unknown keys. No key accepts a fraction, so
/// a model knows a key if it refuses a fraction there, and accepts one under another key of the same object.
fn is_known<Model: DeserializeOwned>(path: &[&str]) -> bool {
    let (key, parents) = path.split_last().unwrap();
    let accepts = |key: &str| {
        let nest = |inner: Value, parent: &&str| json!({ *parent: inner });
        let object = parents.iter().rev().fold(json!({ key: 0.5 }), nest);
        // The first error of a model with required keys names a missing one.
        serde_json::from_value::<Model>(object)
            .err()
            .is_none_or(|error| error.to_string().starts_with("missing field"))
    };
    !accepts(key) && accepts("Unknown")
}

fn unknown<Model: DeserializeOwned>(keys: &[&[&str]]) -> Vec<String> {
    let unknown = keys.iter().filter(|path| !is_known::<Model>(path));
    unknown.map(|path| path.join(".")).collect()
}

#[test]
fn every_key_of_a_view_is_in_dockers_api_definition() {
    let found = [
        unknown::<models::Service>(Service::KEYS),
        unknown::<models::ServiceSpec>(Spec::KEYS),
        unknown::<models::TaskSpec>(TemplateView::KEYS),
        unknown::<models::ResourceObject>(ResourcesView::KEYS),
        unknown::<models::TaskSpecContainerSpec>(ContainerSpecView::KEYS),
        unknown::<models::TaskSpecContainerSpecConfigs>(ConfigReferenceView::KEYS),
        unknown::<models::Mount>(MountView::KEYS),
        unknown::<models::EndpointPortConfig>(PortView::KEYS),
        unknown::<models::NetworkAttachmentConfig>(AttachmentView::KEYS),
        unknown::<models::Task>(Task::KEYS),
        unknown::<models::Node>(Node::KEYS),
        unknown::<models::NodeSpec>(NodeSpecView::KEYS),
        unknown::<models::Swarm>(ClusterView::KEYS),
        unknown::<models::NetworkInspect>(NetworkView::KEYS),
        unknown::<models::Config>(FileView::KEYS),
        unknown::<models::SystemInfo>(InfoView::KEYS),
        unknown::<models::ContainerSummary>(ListedContainerView::KEYS),
        unknown::<models::ContainerInspectResponse>(ContainerView::KEYS),
        unknown::<models::MountPoint>(MountPointView::KEYS),
        unknown::<models::Volume>(VolumeView::KEYS),
    ];
    // Engines send this key, but the definition lacks it.
    assert_eq!(found.concat(), ["PreviousSpec"]);

    let typos: &[&[&str]] = &[&["Id"], &["Spec", "Lables"], &["Spec", "Name", "First"]];
    assert_eq!(unknown::<models::Service>(typos).len(), typos.len());
}

#[test]
fn a_missing_or_mistyped_value_reads_as_empty() {
    let spec = Spec(json!({ "Name": 7, "Labels": [], "TaskTemplate": { "Networks": "front" } }));
    assert_eq!(spec.name(), "");
    assert_eq!(spec.find_label("a"), None);
    assert_eq!(spec.networks().count(), 0);
    assert_eq!(spec.replicas_or_one(), None);
}

#[test]
fn an_edit_keeps_the_keys_that_no_view_knows() {
    let mut spec = Spec(json!({ "TaskTemplate": { "ContainerSpec": { "Future": 1 } } }));
    spec.set_image("web:2");
    spec.set_label("a", "b");
    let container = json!({ "Future": 1, "Image": "web:2" });
    let expected =
        json!({ "Labels": { "a": "b" }, "TaskTemplate": { "ContainerSpec": container } });
    assert_eq!(spec.0, expected);
}
