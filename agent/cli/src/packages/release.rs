//! Gets a package from the directory or the URL of a release, and checks its digest.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmer_api::digest::digest_of;
use swarmer_core::config::decode;
use swarmer_core::model::url::SecretUrl;
use swarmer_plan::registry::Algorithm;
use swarmer_runtime::disk::bounded;
use swarmer_runtime::http_client::{HttpClient, Proxies};
use swarmer_runtime::task::Chain;

use super::{Package, VERSION};
use crate::failure::Failure;
use crate::terminal::output;

const SUMS: &str = "SHA256SUMS";
pub(super) const MAX_BYTES: usize = 512 << 20;
const CONNECTS_WITHIN: Duration = Duration::from_secs(15);
const DOWNLOADS_WITHIN: Duration = Duration::from_mins(15);

pub(super) async fn package(release: &str, architecture: &str) -> Result<Package, Failure> {
    let name = format!("swarmer_{VERSION}_{architecture}.deb");
    let shown = SecretUrl::new(release);
    let sums = decode(&file(release, SUMS).await?).unwrap_or_default();
    let listed = sums.lines().filter_map(|line| {
        let (digest, file) = line.trim().split_once(' ')?;
        Some((
            file.trim_start_matches([' ', '*']).trim_start_matches("./"),
            digest,
        ))
    });
    let packages: Vec<(&str, &str)> = listed.filter(|(file, _)| file.ends_with(".deb")).collect();
    let Some((_, digest)) = packages.iter().find(|(file, _)| *file == name) else {
        let others: Vec<&str> = packages.iter().map(|(file, _)| *file).collect();
        let others = if others.is_empty() {
            "no package".to_owned()
        } else {
            others.join(", ")
        };
        return Err(Failure::new(
            format!("the release at {shown} has no {name}; its {SUMS} lists {others}"),
            format!(
                "Name the release {VERSION} with --release, or use the program of that release."
            ),
        ));
    };
    let bytes = file(release, &name).await?;
    let wanted = format!("sha256:{}", digest.to_ascii_lowercase());
    if digest_of(&bytes, Algorithm::Sha256).as_str() != wanted {
        return Err(Failure::new(
            format!("{name} at {shown} does not have the digest that {SUMS} lists"),
            "The file is damaged or was replaced. Download the release again.",
        ));
    }
    Package::new(&name, bytes)
}

async fn file(release: &str, name: &str) -> Result<Bytes, Failure> {
    if !release.starts_with("https://") && !release.starts_with("http://") {
        let path = Path::new(release).join(name);
        let bytes = bounded::read(&path, MAX_BYTES as u64)
            .map_err(|error| Failure::file("read", path.display(), error));
        return Ok(bytes?.into());
    }
    let url = SecretUrl::new(format!("{}/{name}", release.trim_end_matches('/')));
    output::note(&format!("Downloading {url}"));
    let failed = |cause: String| {
        Failure::new(
            format!("cannot download {url}: {cause}"),
            "Check the URL, or download the release and name its directory with --release.",
        )
    };
    let client = HttpClient::new()
        .with_proxies(Arc::new(Proxies::from_environment()))
        .with_timeouts(CONNECTS_WITHIN, DOWNLOADS_WITHIN)
        .with_max_redirects(5)
        .with_max_answer(MAX_BYTES);
    let request = hyper::Request::get(url.expose()).body(Bytes::new());
    let request = request.map_err(|error| failed(error.to_string()))?;
    match client.send(request).await {
        Ok(response) if response.status().is_success() => Ok(response.into_body()),
        Ok(response) => Err(failed(response.status().to_string())),
        Err(error) => Err(failed(Chain(&error).to_string())),
    }
}
