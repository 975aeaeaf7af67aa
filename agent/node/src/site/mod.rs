//! This node's site settings. The agent reports and tests them, but its sandbox cannot change the host. It leaves new
//! settings in a file, for which `swarmer-site-change.path` waits.

mod probes;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

pub use probes::problems;
use serde_json::json;
use swarmer_api::digest::digest_of;
use swarmer_core::config::Site;
use swarmer_plan::registry::Algorithm;
use swarmer_plan::site::{ENVIRONMENT_FILE, SiteReport, parse_environment};
use swarmer_runtime::disk::{self, DiskError};
use swarmer_runtime::site::{certificates, of_this_host};

/// The settings that the host is changing to. The change deletes the file when it ends.
pub const WANTED: &str = "/var/lib/swarmer/site-wanted.yaml";
/// Why the last change has failed. The file is missing after a successful one.
pub const FAILURE: &str = "/var/lib/swarmer/site-failure";
const LOCAL_CERTIFICATES: &str = "/usr/local/share/ca-certificates";

/// Asks the host to change its settings.
pub(crate) fn request_change(site: &Site) -> Result<(), DiskError> {
    disk::remove(Path::new(FAILURE))?;
    disk::replace(Path::new(WANTED), site.to_yaml().as_bytes(), 0o600)
}

/// The proxy's variables from the site settings, for programs that systemd has not started with them.
pub(crate) fn saved_environment() -> BTreeMap<String, String> {
    let text = fs::read_to_string(ENVIRONMENT_FILE).unwrap_or_default();
    let variables = parse_environment(&text);
    variables
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

pub(crate) fn report() -> SiteReport {
    let site = match of_this_host() {
        Ok(site) => site,
        Err(errors) => {
            return SiteReport {
                error: errors.to_string().replace('\n', "; "),
                ..SiteReport::default()
            };
        }
    };
    let mut settings = site.to_json();
    let variable = std::env::var("https_proxy").or_else(|_| std::env::var("HTTPS_PROXY"));
    if let Some(url) = variable.ok().filter(|url| !url.is_empty()) {
        let url = url.trim_start_matches("http://").trim_end_matches('/');
        let (credentials, address) = url.rsplit_once('@').unwrap_or(("", url));
        let except = site.proxy.map(|proxy| proxy.except).unwrap_or_default();
        // Everybody can read the report. One byte reveals most changes of the password, and too little to guess it.
        settings["proxy"] = json!([address, except, checksum(credentials, 2)]);
    } else {
        settings["proxy"] = json!(null);
    }
    let mut trusted = local_certificates(Path::new(LOCAL_CERTIFICATES));
    trusted.sort();
    trusted.dedup();
    settings["ca_certificates"] = json!((!trusted.is_empty()).then_some(trusted));
    let settings = settings.as_object().into_iter().flatten();
    let checksums = settings
        .filter(|(_, value)| !value.is_null())
        .map(|(key, value)| (key.clone(), checksum(&value.to_string(), 8)));
    SiteReport {
        checksums: checksums.collect(),
        error: String::new(),
    }
}

fn checksum(text: &str, digits: usize) -> String {
    let digest = digest_of(text.as_bytes(), Algorithm::Sha256);
    digest.as_str().chars().rev().take(digits).collect()
}

/// The certificates that `update-ca-certificates` adds to those of the distribution.
fn local_certificates(directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.extend(local_certificates(&path));
        } else if path.extension().is_some_and(|extension| extension == "crt") {
            found.extend(certificates(&path, &path.to_string_lossy()).unwrap_or_default());
        }
    }
    found
}
