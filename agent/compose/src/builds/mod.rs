//! Decisions about the images that `swarmer up` builds: which files belong to a build context, which images a
//! Dockerfile starts from, the platform, and the name under which services use the result.

pub mod dockerfile;
pub mod dockerignore;
pub mod identity;
pub mod platform;
