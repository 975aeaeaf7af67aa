//! Lists what each service mounts: its `volumes`, its image's `VOLUME`s, and what it inherits by `volumes_from`.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmer_core::config::field::Field;
use swarmer_plan::spec::choices::Choices;
use swarmer_plan::spec::json::items;
use swarmer_plan::spec::labels::CACHE_LABEL;

use super::super::Dialect;
use super::super::keys::Keys;
use super::super::mounts::{self, Mount};
use super::context::{Context, Service, texts_at};
use super::names::{self, mount_key, normalized};

/// One mount of one service.
#[derive(Clone)]
pub(super) struct ServiceMount<'t> {
    pub(super) service: &'t str,
    /// The service that declares the mount. It differs from `service` with `volumes_from`.
    pub(super) owner: &'t str,
    pub(super) field: Field<'t>,
    pub(super) mount: Mount,
    /// For a bind mount: the name under which the stack remembers it.
    pub(super) key: Option<String>,
    /// The mount stands for a `VOLUME` of the image.
    pub(super) is_from_image: bool,
    /// The service's label says that the content need not be kept.
    pub(super) is_cache: bool,
    /// The context from which the service's image is built.
    pub(super) build_context: Option<String>,
}

impl ServiceMount<'_> {
    pub(super) fn is_anonymous(&self) -> bool {
        self.mount.kind == "volume" && self.mount.source.is_empty()
    }
}

/// Records the images' `VOLUME`s in `choices`.
pub(super) fn read<'t>(
    context: &Context<'_>,
    services: &mut [Service<'t>],
    choices: &mut Choices,
) -> Vec<ServiceMount<'t>> {
    let mut all = Vec::new();
    // A service is read after those from which it inherits.
    let mut pending: Vec<&Service<'t>> = services.iter().collect();
    while !pending.is_empty() {
        let is_ready = |service: &&Service<'t>| {
            let mut sources = texts_at(&service.field, "volumes_from").into_iter();
            sources.all(|(text, _)| {
                pending
                    .iter()
                    .all(|other| text.split(':').next() != Some(other.name))
            })
        };
        let service = pending.remove(pending.iter().position(is_ready).unwrap_or(0));
        all.extend(declared(context, service));
        inherit(context, service, services, &mut all);
        add_image_volumes(context, service, choices, &mut all);
    }
    for service in services.iter_mut() {
        mark_caches(context, service, &mut all);
    }
    all
}

fn of_service<'t>(service: &Service<'t>, field: Field<'t>, mount: Mount) -> ServiceMount<'t> {
    ServiceMount {
        service: service.name,
        owner: service.name,
        field,
        mount,
        key: None,
        is_from_image: false,
        is_cache: false,
        build_context: service.build_context.clone(),
    }
}

fn declared<'t>(context: &Context<'_>, service: &Service<'t>) -> Vec<ServiceMount<'t>> {
    let mut keys = Keys::only(&service.field, &["volumes"], context.errors);
    let mut all = Vec::new();
    for field in keys.items("volumes") {
        let mount = mounts::long(Keys::new(field.clone(), context.errors), Dialect::Compose);
        let Some(mut mount) = mount else {
            keys.wrong(&field, "a mount with a `target`");
            continue;
        };
        mount.target = normalized(&mount.target);
        let key = (mount.kind == "bind").then(|| key_of(context, &field, &mount.source));
        all.push(ServiceMount {
            key,
            ..of_service(service, field, mount)
        });
    }
    all
}

/// The loader has made the source absolute, and has marked how the file wrote it.
fn key_of(context: &Context<'_>, field: &Field<'_>, source: &str) -> String {
    let home = (context.inputs.variable)("HOME");
    let source = normalized(source);
    let in_home = home.as_ref().and_then(|home| names::below(&source, home));
    match in_home {
        Some(rest) if field.get("x-home").is_some() => names::join("~", rest),
        _ if field.get("x-relative").is_some() => names::relative(&source, context.directory),
        _ => mount_key(&source, context.directory, home.as_deref()),
    }
}

fn is_mounted(all: &[ServiceMount<'_>], service: &str, target: &str) -> bool {
    let mut all = all.iter();
    all.any(|mount| mount.service == service && mount.mount.target == target)
}

fn add_image_volumes<'t>(
    context: &Context<'_>,
    service: &Service<'t>,
    choices: &mut Choices,
    all: &mut Vec<ServiceMount<'t>>,
) {
    if let Some(image) = context.inputs.images.get(&service.full_name()) {
        let paths: BTreeSet<String> = image.volumes.iter().map(|path| normalized(path)).collect();
        choices.image_volumes.remove(service.name);
        let entry = (!paths.is_empty()).then(|| (service.name.to_owned(), paths));
        choices.image_volumes.extend(entry);
    }
    let in_memory = &service.spec["TaskTemplate"]["ContainerSpec"]["Mounts"];
    for target in choices
        .image_volumes
        .get(service.name)
        .into_iter()
        .flatten()
    {
        let is_in_memory = items(in_memory).any(|mount| mount["Target"] == *target);
        // A bind mount at this path may still be left out.
        let is_volume = |mount: &ServiceMount<'_>| {
            mount.service == service.name && mount.mount.target == *target && mount.key.is_none()
        };
        if !is_in_memory && !all.iter().any(is_volume) {
            let mount = Mount {
                kind: "volume".to_owned(),
                target: target.clone(),
                ..Mount::default()
            };
            all.push(ServiceMount {
                is_from_image: true,
                ..of_service(service, service.field.clone(), mount)
            });
        }
    }
}

/// Gives the service the mounts of the services in its `volumes_from`, except at paths where it has its own.
fn inherit<'t>(
    context: &Context<'_>,
    service: &Service<'t>,
    services: &[Service<'t>],
    all: &mut Vec<ServiceMount<'t>>,
) {
    for (text, field) in texts_at(&service.field, "volumes_from") {
        let (name, access) = text.split_once(':').unwrap_or((&text, "rw"));
        if services.iter().all(|other| other.name != name) {
            let instead = "name a service of this project, or mount the same named volume in both";
            context.not_in_a_swarm(&field, instead);
        }
        let inherited = all.iter().filter(|mount| {
            mount.service == name
                && mount.mount.kind != "tmpfs"
                && !is_mounted(all, service.name, &mount.mount.target)
        });
        let inherited: Vec<_> = inherited.cloned().collect();
        for mut one in inherited {
            one.service = service.name;
            one.mount.read_only |= access == "ro";
            one.build_context.clone_from(&service.build_context);
            all.push(one);
        }
        let text = format!("volumes_from becomes the same mounts as {name} has");
        context.notes.add(service.name, text);
    }
}

/// Removes the cache label from the service, and applies it. Its value is `true`, or paths in the container.
fn mark_caches(context: &Context<'_>, service: &mut Service<'_>, all: &mut [ServiceMount<'_>]) {
    for labels in ["/Labels", "/TaskTemplate/ContainerSpec/Labels"] {
        let labels = service
            .spec
            .pointer_mut(labels)
            .and_then(Value::as_object_mut);
        let value = labels.and_then(|labels| labels.remove(CACHE_LABEL));
        let text = value.as_ref().and_then(Value::as_str).unwrap_or_default();
        for word in text
            .split([' ', ','])
            .filter(|word| !["", "false"].contains(word))
        {
            let mut is_used = false;
            for one in all.iter_mut().filter(|mount| mount.service == service.name) {
                if word == "true" || one.mount.target == normalized(word) {
                    one.is_cache = true;
                    is_used = true;
                }
            }
            if !is_used {
                let text = format!(
                    "the label {CACHE_LABEL}: {word} matches no volume: write true, or the path of a volume in the container"
                );
                context.notes.warn(service.name, text);
            }
        }
    }
}
