//! The labels that several features read.

/// The label by which Docker finds a stack's services, networks, configs and secrets.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Swarm sets these three on the container of each task.
pub const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";
pub const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";
pub const TASK_ID_LABEL: &str = "com.docker.swarm.task.id";

/// The image as the file names it; the service's own has a digest.
pub const IMAGE_LABEL: &str = "com.docker.stack.image";

/// Marks a volume whose content need not be kept, so that it is neither pinned nor backed up.
pub const CACHE_LABEL: &str = "swarmer.cache";

/// The paths of the host directories that `swarmer up` has found marked as caches. Deployed services have
/// this label, so it keeps its name without the prefix `swarmer.`.
pub const CACHE_PATHS_LABEL: &str = "swarmer-cache-paths";

/// Marks a volume to which the project gives several writers on purpose, or a host path that is the same on all nodes.
pub const SHARED_LABEL: &str = "swarmer.shared";

/// The label of a container that a deployer has started. It lists the names and IDs that its specification gives
/// it, separated by commas. Any others come from the image, and are ignored.
pub const ALLOWED_NAMES: &str = "swarmer:service-names";

/// The label of a container that a deployer has started. It is a JSON list of the catalog tags with which the
/// container may route requests in Traefik or Fabio. Any others come from the image, and are ignored.
pub const ALLOWED_ROUTES: &str = "swarmer:route-tags";

/// What a service's containers may do with the plain HTTP API, instead of the node's `http.containers`.
pub const API_LABEL: &str = "swarmer.api";

/// Gives a service's containers the CA certificates of the site settings.
pub const SITE_CA_LABEL: &str = "swarmer.site-ca";

/// Marks a one-off command or a job that has run, and that Swarm must not repeat.
pub const FINISHED_LABEL: &str = "swarmer:finished";
/// Marks a service that has finished if it exits by itself: see `deploys::finished`.
pub const MAY_FINISH: &str = "swarmer:may-finish";

/// Marks a volume that is to be replicated.
pub const REPLICATE_LABEL: &str = "swarmer.replicate";
