//! Provides the images of services with `build:`.
//!
//! An image's tag is a hash of everything that the build depends on. If the cluster's registry has that tag, nothing is
//! built, whichever machine made the image.

mod archive;
mod builder;
mod context;
mod docker_cli;
mod listings;
mod registry;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use swarmer_api::responses::SiteStatus;
use swarmer_compose::builds::identity::is_remote;
use swarmer_compose::builds::platform;
use swarmer_compose::{Build, Translation};
use swarmer_plan::policy::host_access;
use swarmer_plan::registry::CHANGED_SUFFIX;
use swarmer_plan::spec::Node;
use swarmer_plan::spec::choices::{ImageFacts, MountKind};

use self::builder::Builder;
use self::context::Context;
use self::docker_cli::DockerCli;
use self::listings::Listings;
use self::registry::Registry;
use super::session::Session;
use crate::client::connect::{self, Connect};
use crate::client::engines::{Engine, Engines};
use crate::failure::Failure;
use crate::site_file;
use crate::terminal::{output, progress};

#[derive(Args, Default)]
pub(crate) struct BuildOptions {
    /// Build images even if their contexts have not changed
    #[arg(long)]
    build: bool,
    /// Build with this machine's Docker Engine and upload the images, instead of building on a node. A deployer or maintainer token always does
    #[arg(long)]
    build_local: bool,
    /// Build images without BuildKit's cache
    #[arg(long)]
    no_cache: bool,
    /// Look for newer versions of all images, and build with the newest base images
    #[arg(long)]
    pub(super) pull: bool,
    /// A dry run does not say what it would build.
    #[arg(skip)]
    is_quiet: bool,
}

impl BuildOptions {
    pub(super) fn quiet() -> Self {
        Self {
            is_quiet: true,
            ..Self::default()
        }
    }
}

#[derive(Clone)]
pub(super) struct BuiltImage {
    pub(super) reference: String,
    /// Whether the image was built now. In a dry run it would be, and only its reference is known.
    pub(super) is_new: bool,
    pub(super) facts: ImageFacts,
    /// The placement constraint for the image's architecture, if some nodes have another.
    pub(super) constraint: Option<String>,
}

/// Returns the images in the order of `translation.builds`, and builds those that the registry lacks.
pub(super) async fn images(
    connect: &Connect<'_>,
    translation: &Translation,
    session: &Session,
    options: &BuildOptions,
    dry_run: bool,
) -> Result<Vec<BuiltImage>, Failure> {
    if translation.builds.is_empty() {
        return Ok(Vec::new());
    }
    let engines = match connect.restricted()? {
        Some(_) => None,
        None => Some(Engines::connect(connect).await?),
    };
    let nodes = match &engines {
        Some(engines) => engines.list("/nodes").await,
        None => connect::read(&connect.operator()?, "/v1/swarmer/projects-nodes").await,
    };
    let nodes = match nodes {
        // A dry run needs the nodes only for their architecture.
        Err(failure) if dry_run => {
            output::note(&format!(
                "warning: cannot list the nodes, so the plan assumes the architecture amd64: {failure}"
            ));
            Vec::new()
        }
        nodes => nodes?,
    };
    let builds = Builds {
        registry: Registry::find(connect, dry_run).await?,
        nodes,
        engines,
        data: data_directories(translation, Path::new(&session.project.directory)),
        compose_files: session.project.files.iter().map(PathBuf::from).collect(),
        translation,
        deployed: &session.state.services,
        options,
    };
    // All contexts are read first, so that a mistake in the last one does not wait for the other builds.
    let mut contexts = Vec::new();
    let mut listings = Listings::default();
    for build in &translation.builds {
        let context = builds
            .context(build, &builds.compose_files, &mut listings)
            .await?;
        refuse_built_bases(build, &context, &translation.builds)?;
        contexts.push(context);
    }

    let mut images = Vec::new();
    for (build, context) in translation.builds.iter().zip(&contexts) {
        images.push(builds.image(build, context, &mut listings, dry_run).await?);
    }
    Ok(images)
}

/// Built images have other names in the cluster, so BuildKit would pull an unrelated image from Docker Hub.
fn refuse_built_bases(build: &Build, context: &Context, all: &[Build]) -> Result<(), Failure> {
    for base in context.base_images(build) {
        let mut others = all.iter().filter(|other| other.name != build.name);
        let name = base.trim_end_matches(":latest");
        if let Some(other) = others.find(|other| other.aliases.contains(name)) {
            return Err(Failure::new(
                format!(
                    "cannot build {}: its Dockerfile uses {base}, which is the result of the build {}",
                    build.name, other.name
                ),
                "Use the stages of one Dockerfile with `build.target`, or push the base image and remove its `build`.",
            ));
        }
    }
    Ok(())
}

fn data_directories(translation: &Translation, project: &Path) -> Vec<PathBuf> {
    let volumes = translation.volumes.iter();
    let with_files = volumes.filter_map(|volume| Some(PathBuf::from(&volume.local.as_ref()?.path)));
    let mounts = translation.choices.mounts.iter();
    let chosen = mounts
        .filter(|(key, kind)| **kind == MountKind::Data && translation.mount_keys.contains(*key))
        .map(|(key, _)| project.join(key));
    let mut all: Vec<PathBuf> = with_files.chain(chosen).collect();
    all.sort();
    all.dedup();
    all
}

/// What the builds of one command share.
struct Builds<'o> {
    /// `None` for a deployer, which has no access to the Docker API.
    engines: Option<Engines>,
    registry: Registry,
    /// The Swarm's nodes, as Docker lists them.
    nodes: Vec<Node>,
    data: Vec<PathBuf>,
    compose_files: Vec<PathBuf>,
    translation: &'o Translation,
    /// The image of each service that exists now.
    deployed: &'o BTreeMap<String, String>,
    options: &'o BuildOptions,
}

impl Builds<'_> {
    fn platform(&self, build: &Build) -> String {
        let named = build.platform.clone();
        let all = &self.translation.stack.services;
        let specs = build.services.iter().filter_map(|name| all.get(name));
        named.unwrap_or_else(|| platform::most_common(&self.nodes, &specs.collect::<Vec<_>>()))
    }

    async fn context(
        &self,
        build: &Build,
        compose_files: &[PathBuf],
        listings: &mut Listings,
    ) -> Result<Context, Failure> {
        progress::set(&format!("Reading the build context of {}", build.name));
        let platform = self.platform(build);
        let build = build.clone();
        let data = self.data.clone();
        let mut lent = std::mem::take(listings);
        let compose_files = compose_files.to_vec();
        let read = move || {
            let context = Context::read(&build, &platform, &data, &compose_files, &mut lent)?;
            Ok((context, lent))
        };
        let (context, returned) = blocking(read).await?;
        *listings = returned;
        Ok(context)
    }

    async fn image(
        &self,
        build: &Build,
        context: &Context,
        listings: &mut Listings,
        dry_run: bool,
    ) -> Result<BuiltImage, Failure> {
        let name = &build.name;
        let options = self.options;
        let built = |(reference, facts): (String, ImageFacts), is_new| BuiltImage {
            reference,
            is_new,
            facts,
            constraint: platform::constraint(&self.nodes, &self.platform(build))
                .filter(|_| build.platform.is_none()),
        };
        let deployed = build.services.iter().filter_map(|it| self.deployed.get(it));
        let deployed: Vec<&str> = deployed.map(String::as_str).collect();
        let is_by_policy = !build.services.is_disjoint(&self.translation.pulled);
        let is_forced = options.build || options.no_cache || options.pull || is_by_policy;
        if !is_forced
            && let Some(found) = self
                .earlier_image(build, context, listings, &deployed)
                .await?
            && self.may_reuse(build, &found.0)
        {
            if is_remote(&build.context) {
                output::note(&format!(
                    "{name}: changes in a remote build context are not detected. Add --build to fetch it again."
                ));
            }
            return Ok(built(found, false));
        }
        if !(dry_run && self.options.is_quiet) {
            self.print_notes(build, context);
        }
        if dry_run {
            if !self.options.is_quiet {
                output::note(&format!("Would build {name} for {}", self.platform(build)));
            }
            let reference = self.registry.name(name, &context.tag);
            return Ok(built((reference, ImageFacts::default()), true));
        }
        let tag = self.build(build, context).await?;
        let found = self
            .registry
            .image((name, &tag), &deployed, true)
            .await?
            .ok_or_else(|| {
                Failure::new(
                    format!(
                        "the registry does not have {name}:{tag}, although its upload succeeded"
                    ),
                    "Run `swarmer status` to check the servers, and run the command again.",
                )
            })?;
        Ok(built(found, true))
    }

    /// Versions before 0.9.0 have hashed the Compose files too, and an upgrade must not replace a service.
    async fn earlier_image(
        &self,
        build: &Build,
        context: &Context,
        listings: &mut Listings,
        deployed: &[&str],
    ) -> Result<Option<(String, ImageFacts)>, Failure> {
        let name = build.name.as_str();
        let found = self
            .registry
            .image((name, &context.tag), deployed, false)
            .await?;
        if found.is_some() || deployed.is_empty() {
            return Ok(found);
        }
        let former = self.context(build, &[], listings).await?;
        self.registry
            .image((name, &former.tag), deployed, false)
            .await
    }

    /// A deployer can push any image under the tag of a build. A service with access to its host therefore gets
    /// a new build, unless it runs the image already.
    fn may_reuse(&self, build: &Build, image: &str) -> bool {
        build.services.iter().all(|service| {
            let spec = self.translation.stack.services.get(service);
            spec.and_then(host_access).is_none()
                || self.deployed.get(service).is_some_and(|runs| runs == image)
        })
    }

    fn print_notes(&self, build: &Build, context: &Context) {
        let name = &build.name;
        let platform = self.platform(build);
        for note in &context.notes {
            output::note(&format!("{name}: {note}"));
        }
        let others = platform::other_nodes(&self.nodes, &platform);
        if !others.is_empty() {
            output::note(&format!(
                "{name}: the image is for {platform}, so it cannot run on {}. The service's `platform` chooses another architecture.",
                others.join(", ")
            ));
        }
    }

    /// Builds an image and stores it in the registry. Returns its tag.
    async fn build(&self, build: &Build, context: &Context) -> Result<String, Failure> {
        let platform = self.platform(build);
        let ids = platform::builders(&self.nodes, &platform).into_iter();
        let nodes: Vec<Engine> = ids
            .filter_map(|id| self.engines.as_ref()?.node(id).ok())
            .collect();
        let site = match &self.engines {
            Some(engines) => connect::read(&engines.agent, site_file::ROUTE).await?,
            None => SiteStatus::default(),
        };
        let builder = Builder {
            docker: DockerCli::find(site).await?,
            build,
            context,
            platform,
            no_cache: self.options.no_cache || build.no_cache,
            pull: self.options.pull || build.pull,
        };
        let image = self.registry.name(&build.name, &context.tag);
        // The announcement lasts until the image is pushed.
        let (node, announcement) = match (&self.engines, self.options.build_local) {
            (None, _) => builder
                .build_as_deployer(&image)
                .await
                .map(|()| (None, None))?,
            (Some(_), true) => (Some(builder.build_here(&nodes, &image).await?), None),
            (Some(_), false) => {
                let (node, announcement) = builder.build_on_node(&nodes, &image).await?;
                (Some(node), announcement)
            }
        };
        // The tag must not name an image with other content than was hashed, or a later `up` would reuse that image.
        let current = self
            .context(build, &self.compose_files, &mut Listings::default())
            .await?;
        let tag = if current.tag == context.tag {
            context.tag.clone()
        } else {
            format!("{}{CHANGED_SUFFIX}", context.tag)
        };
        progress::set(&format!("Uploading {}", build.name));
        if let Some(node) = node
            && !self.options.build_local
        {
            let docker = builder.docker.on_node(node);
            let name = self.registry.name(&build.name, &tag);
            if name != image {
                docker.run(&["tag", &image, &name]).await?;
            }
            if let Err(failure) = docker.run(&["push", "--quiet", &name]).await {
                if let Some(failure) = self.registry.proxy_failure(node).await {
                    return Err(failure);
                } else if node.is_server {
                    return Err(failure);
                }
                // A worker may not replace an image that is in use.
                output::note(&format!(
                    "Uploading {} with your rights instead",
                    build.name
                ));
                let saved = docker.save(&name).await?;
                self.upload(saved, Some(node), (&build.name, &tag)).await?;
            }
            if announcement.is_none() {
                builder::remove_earlier_builds(node, &name).await;
            }
        } else {
            let saved = builder.docker.save(&image).await;
            docker_cli::succeeds(&["image", "rm", &image]).await;
            self.upload(saved?, node, (&build.name, &tag)).await?;
        }
        Ok(tag)
    }

    /// Uploads the output of `docker save`, with the operator's certificate from `node`, or else with the token.
    async fn upload(
        &self,
        saved: std::fs::File,
        node: Option<&Engine>,
        name: (&str, &str),
    ) -> Result<(), Failure> {
        let failed = |error| Failure::file("read", "the output of `docker save`", error);
        let blobs = blocking(move || archive::read(saved).map_err(failed)).await?;
        let credentials = node.map(|node| &node.client);
        self.registry.upload(credentials, name, &blobs).await
    }
}

/// Runs slow file access on another thread, so that the progress line keeps moving.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|error| Failure::file("read", "the files of a build", error.into()))?
}
