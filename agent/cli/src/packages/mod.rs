//! Chooses the Debian package for each host: a file from `--deb`, one from a release, or the running program.

mod deb;
mod own;
mod release;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use swarmer_runtime::disk::bounded;
use swarmer_runtime::machine::own_architecture;

use self::deb::Identity;
use crate::failure::Failure;

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Where the files of this release are. Only the release workflow sets it.
const OWN_RELEASE: Option<&str> = option_env!("SWARMER_RELEASE_URL");
pub(crate) const NAME_ONE: &str = "Name a release's directory or URL with --release, or the package with --deb FILE. `make dist` builds a release.";

#[derive(Clone)]
pub(crate) struct Package {
    /// The name of its file.
    pub name: String,
    pub bytes: Bytes,
    /// If it is unknown, only the host can tell whether the package fits.
    pub identity: Option<Identity>,
}

impl Package {
    fn read(path: &Path) -> Result<Self, Failure> {
        let bytes = bounded::read(path, release::MAX_BYTES as u64)
            .map_err(|error| Failure::file("read", path.display(), error))?;
        Self::new(
            &path.file_name().unwrap_or_default().to_string_lossy(),
            bytes.into(),
        )
    }

    fn new(name: &str, bytes: Bytes) -> Result<Self, Failure> {
        let refused = |why: &str| {
            let next = "Download Swarmer's .deb file from a release, or build it with `make deb`.";
            Failure::usage(format!("{name} {why}"), next)
        };
        let identity = deb::identity(name, &bytes).map_err(refused)?;
        if let Some(other) = identity.as_ref().filter(|found| found.name != "swarmer") {
            return Err(refused(&format!(
                "contains the package {}, not swarmer",
                other.name
            )));
        }
        Ok(Self {
            name: name.to_owned(),
            bytes,
            identity,
        })
    }

    fn architecture(&self) -> Option<&str> {
        Some(&self.identity.as_ref()?.architecture)
    }

    pub(crate) fn version(&self) -> Option<&str> {
        Some(&self.identity.as_ref()?.version)
    }
}

pub(crate) struct Source {
    given: Vec<Package>,
    release: Option<String>,
    /// The packages that were downloaded or built, by their architecture.
    found: BTreeMap<String, Package>,
}

impl Source {
    /// Takes the values of `--deb` and `--release`.
    pub(crate) fn new(files: &[PathBuf], release: Option<&str>) -> Result<Self, Failure> {
        let mut given: Vec<Package> = Vec::new();
        for file in files {
            let package = Package::read(file)?;
            let conflict =
                given
                    .iter()
                    .find_map(|other| match (other.version(), package.version()) {
                        (Some(one), Some(another)) if one != another => {
                            Some((other, "have different versions"))
                        }
                        _ => (other.architecture() == package.architecture())
                            .then_some((other, "are for the same architecture")),
                    });
            if let Some((other, why)) = conflict {
                return Err(Failure::usage(
                    format!("{} and {} {why}", other.name, package.name),
                    "Name one package of the same version for each architecture.",
                ));
            }
            given.push(package);
        }
        Ok(Self {
            given,
            release: release.map(str::to_owned),
            found: BTreeMap::new(),
        })
    }

    /// The architecture to assume for a host that does not tell its own.
    pub(crate) fn likely_architecture(&self) -> &str {
        let given = self.given.first().and_then(Package::architecture);
        given.unwrap_or(own_architecture())
    }

    /// `architecture` is as Debian names it. The error continues the name of the host.
    pub(crate) async fn package(&mut self, architecture: &str) -> Result<Package, Failure> {
        let given = |wanted| {
            self.given
                .iter()
                .find(|package| package.architecture() == wanted)
        };
        let known = given(Some(architecture)).or_else(|| given(None));
        if let Some(package) = known.or(self.found.get(architecture)) {
            return Ok(package.clone());
        }
        let missing = |why: String| {
            Failure::new(
                format!("the host's architecture is {architecture}, but {why}"),
                NAME_ONE,
            )
        };
        let own = own_architecture();
        let package = match (
            self.release.as_deref(),
            OWN_RELEASE.filter(|url| !url.is_empty()),
        ) {
            (Some(release), _) => release::package(release, architecture).await?,
            _ if !self.given.is_empty() => {
                let others: Vec<&str> = self
                    .given
                    .iter()
                    .filter_map(Package::architecture)
                    .collect();
                return Err(missing(format!(
                    "--deb names only packages for {}",
                    others.join(" and ")
                )));
            }
            _ if cfg!(target_os = "linux") && architecture == own => own::build().await?,
            (_, Some(release)) => release::package(release, architecture).await?,
            _ => {
                let system = std::env::consts::OS;
                return Err(missing(format!(
                    "this program was built for {system} on {own}"
                )));
            }
        };
        match &package.identity {
            Some(found) if (&*found.version, &*found.architecture) != (VERSION, architecture) => {
                Err(Failure::new(
                    format!(
                        "{} contains version {} for {}",
                        package.name, found.version, found.architecture
                    ),
                    NAME_ONE,
                ))
            }
            _ => Ok(self
                .found
                .entry(architecture.to_owned())
                .or_insert(package)
                .clone()),
        }
    }
}
