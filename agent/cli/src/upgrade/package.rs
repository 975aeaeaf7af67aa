//! `--deb`: the package goes to the cluster's registry once. Each host gets it from there, and installs it itself.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use swarmer_api::digest::digest_of;
use swarmer_api::responses::PackageStatus;
use swarmer_core::model::{ClusterStatus, MemberSummary};
use swarmer_plan::registry::{Algorithm, Digest};
use swarmer_plan::upgrade::rolling::UpgradeStep;
use swarmer_runtime::http_client::{AgentClient, Request, escape};

use super::node_actions::client_of;
use super::rolling::Led;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::progress;

const REPOSITORY: &str = "/v2/swarmer/package";
const PACKAGE: &str = "/v1/swarmer/upgrade/package";
/// How each Debian package begins.
const MAGIC: &[u8] = b"!<arch>\ndebian-binary";
const MEDIA_TYPE: &str = "application/vnd.debian.binary-package";
const EMPTY_TYPE: &str = "application/vnd.oci.empty.v1+json";
const EMPTY: &[u8] = b"{}";
/// For apt to install a package, and the one before again.
const APT_WITHIN: Duration = Duration::from_mins(10);
/// For an upload over a slow line.
const UPLOADED_WITHIN: Duration = Duration::from_mins(15);

/// Of the package in this file.
pub(super) fn digest(file: &Path) -> Result<Digest, Failure> {
    Ok(digest_of(&read(file)?, Algorithm::Sha256))
}

fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let package = std::fs::read(file);
    let package = package.map_err(|error| Failure::file("read", file.display(), error))?;
    if !package.starts_with(MAGIC) {
        return Err(Failure::usage(
            format!("{} is not a Debian package", file.display()),
            "download Swarmer's .deb file from a release, or build it with `make deb`",
        ));
    }
    Ok(package)
}

/// Stores the package in the registry, under its file's name.
pub(super) async fn push(
    connect: &Connect<'_>,
    status: &ClusterStatus,
    file: &Path,
) -> Result<Digest, Failure> {
    let package = Bytes::from(read(file)?);
    let mut failed = Failure::not(
        "cannot upload the package: no server with a registry is reachable",
        "",
    );
    for server in super::servers(status) {
        let Some(address) = server.address_of(|ports| ports.registry) else {
            continue;
        };
        let registry = connect.client_at(address)?.with_timeout(UPLOADED_WITHIN);
        let registry = progress::transfer("Uploading the package", Some(package.len()), registry);
        match store(&registry, &tag(file), package.clone()).await {
            Ok(digest) => return Ok(digest),
            Err(failure) => failed = failure,
        }
    }
    Err(failed)
}

async fn store(registry: &AgentClient, tag: &str, package: Bytes) -> Result<Digest, Failure> {
    let empty = digest_of(EMPTY, Algorithm::Sha256);
    let (digest, size) = (digest_of(&package, Algorithm::Sha256), package.len());
    for (digest, content) in [(&digest, package), (&empty, Bytes::from_static(EMPTY))] {
        let there = format!("{REPOSITORY}/blobs/{digest}");
        if registry
            .send(Request::new("HEAD", &there, Bytes::new()))
            .await?
            .is_success()
        {
            continue;
        }
        let path = format!(
            "{REPOSITORY}/blobs/uploads/?digest={}",
            escape(digest.as_str())
        );
        connect::ask(registry, Request::new("POST", &path, content)).await?;
    }
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "artifactType": MEDIA_TYPE,
        "config": { "mediaType": EMPTY_TYPE, "digest": empty, "size": EMPTY.len() },
        "layers": [{ "mediaType": MEDIA_TYPE, "digest": digest, "size": size }],
    });
    let path = format!("{REPOSITORY}/manifests/{tag}");
    connect::ask(registry, Request::json("PUT", &path, &manifest)).await?;
    Ok(digest)
}

/// `swarmer_0.2.0_amd64`, in the letters that a tag may have.
fn tag(file: &Path) -> String {
    let name = file.file_stem().unwrap_or_default().to_string_lossy();
    let allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let name = name.trim_start_matches(|letter: char| !letter.is_ascii_alphanumeric());
    let letters = name.chars().map(|one| if allowed(one) { one } else { '-' });
    let tag: String = letters.take(128).collect();
    if tag.is_empty() {
        "package".to_owned()
    } else {
        tag
    }
}

/// A host that is to have the package.
pub(super) struct Host<'h> {
    node: AgentClient,
    member: &'h MemberSummary,
    package: &'h Digest,
}

impl<'h> Host<'h> {
    pub(super) fn new(
        connect: &Connect<'_>,
        member: &'h MemberSummary,
        package: &'h Digest,
    ) -> Result<Self, Failure> {
        Ok(Self {
            node: client_of(connect, member)?,
            member,
            package,
        })
    }

    /// It gets the package, and has that or the one before in the end. `within`: until its agent is to be whole.
    pub(super) async fn step(&self, step: &UpgradeStep, took: Duration, within: Duration) -> Led {
        let installs = *step == UpgradeStep::Installs;
        let led = match installs {
            false => self.give(within).await,
            true => self.look().await,
        };
        let late = took >= within * 2 + APT_WITHIN;
        // While its agent restarts, nobody answers.
        match led {
            Ok(Led::Waits(why)) if late && installs => Led::Stops(why),
            Ok(led) => led,
            Err(Failure::Refused {
                status: 400, text, ..
            }) => Led::Stops(text),
            Err(failure) if late => Led::Stops(failure.to_string()),
            Err(failure) => Led::Waits(failure.to_string()),
        }
    }

    async fn give(&self, within: Duration) -> Result<Led, Failure> {
        let (digest, seconds) = (escape(self.package.as_str()), within.as_secs());
        let path = format!("{PACKAGE}?digest={digest}&seconds={seconds}");
        match connect::ask(&self.node, Request::put(&path, "")).await {
            Ok(_) => Ok(Led::To(UpgradeStep::Installs)),
            Err(Failure::Refused { status: 404, .. }) => Ok(Led::Waits(format!(
                "this node runs Swarmer {}, which does not support --deb; install the package on it with apt",
                self.member.version
            ))),
            Err(failure) => Err(failure),
        }
    }

    async fn look(&self) -> Result<Led, Failure> {
        let answer: PackageStatus = connect::read(&self.node, PACKAGE).await?;
        let last = answer.last;
        let last = last.filter(|last| last.digest == self.package.as_str());
        Ok(match last {
            None => Led::Stops(
                "a different package was installed on this node during the upgrade".to_owned(),
            ),
            Some(last) if !last.is_over => Led::Waits("installing the package".to_owned()),
            Some(last) if !last.why.is_empty() => Led::Stops(format!(
                "the node kept or rolled back to its previous package: {}",
                last.why
            )),
            Some(_) if answer.problem.is_empty() => Led::To(UpgradeStep::IsWatched),
            Some(_) => Led::Waits(answer.problem),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_has_a_tag() {
        for (file, expected) in [
            ("a/swarmer_0.2.0_amd64.deb", "swarmer_0.2.0_amd64"),
            ("swarmer 0.2.0~rc1+ü.deb", "swarmer-0.2.0-rc1--"),
            (".deb", "deb"),
            ("é", "package"),
        ] {
            assert_eq!(tag(Path::new(file)), expected, "{file}");
        }
    }
}
