//! The label `swarmer.site-ca`, which makes a container trust the site's certificate authorities.

use serde_json::json;

use super::json::{items, string};
use super::labels::SITE_CA_LABEL;
use crate::spec::Spec;

/// The agent fills this directory on every node.
pub const HOST_DIRECTORY: &str = "/etc/docker/swarmer-ca";
/// A directory with one file for each of the site's certificates, and OpenSSL's hash links to them.
pub const HASHED: &str = "certs";
/// A file with the site's certificates.
pub const SITE_BUNDLE: &str = "site.crt";
/// A file with the site's certificates and the public roots of the node.
pub const FULL_BUNDLE: &str = "bundle.crt";
const TARGET: &str = "/run/swarmer-ca";

impl Spec {
    /// Adds the mount and the variables if the service has the label, and returns whether it has. A variable that the
    /// service sets itself stays.
    pub fn add_site_ca(&mut self) -> Result<bool, String> {
        match self
            .find_label(SITE_CA_LABEL)
            .map(str::to_ascii_lowercase)
            .as_deref()
        {
            Some("true") => {}
            None | Some("false") => return Ok(false),
            Some(other) => {
                return Err(format!(
                    "{SITE_CA_LABEL}: expected true or false, found {other:?}"
                ));
            }
        }
        let has_mount = self.mounts().any(|mount| mount.target() == TARGET);
        let container = &mut self["TaskTemplate"]["ContainerSpec"];
        if !has_mount {
            let mount = json!({ "Type": "bind", "Source": HOST_DIRECTORY, "Target": TARGET, "ReadOnly": true });
            container["Mounts"] = items(&container["Mounts"])
                .cloned()
                .chain([mount])
                .collect();
        }
        let mut variables: Vec<&str> = items(&container["Env"]).map(string).collect();
        // The directories keep the image's own roots for OpenSSL and Go, and Node keeps its own anyway. Other programs
        // read only one file, or take the list of directories for one path.
        let added = [
            format!("CURL_CA_BUNDLE={TARGET}/{FULL_BUNDLE}"),
            format!("GIT_SSL_CAINFO={TARGET}/{FULL_BUNDLE}"),
            format!("NODE_EXTRA_CA_CERTS={TARGET}/{SITE_BUNDLE}"),
            format!("REQUESTS_CA_BUNDLE={TARGET}/{FULL_BUNDLE}"),
            format!("SSL_CERT_DIR={TARGET}/{HASHED}:/etc/ssl/certs"),
            format!("SSL_CERT_FILE={TARGET}/{FULL_BUNDLE}"),
        ];
        for variable in &added {
            let name = variable.split('=').next();
            if !variables.iter().any(|own| own.split('=').next() == name) {
                variables.push(variable);
            }
        }
        container["Env"] = json!(variables);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_label_adds_one_mount_and_keeps_the_services_own_variables() {
        let labelled = |value: &str| {
            Spec(json!({
                "Labels": { SITE_CA_LABEL: value },
                "TaskTemplate": { "ContainerSpec": { "Env": ["SSL_CERT_DIR=/own"] } },
            }))
        };
        let mut spec = labelled("true");
        assert_eq!(spec.add_site_ca(), Ok(true));
        assert_eq!(spec.add_site_ca(), Ok(true));
        assert_eq!(spec.mounts().count(), 1);
        assert_eq!(
            spec["TaskTemplate"]["ContainerSpec"]["Env"],
            json!([
                "SSL_CERT_DIR=/own",
                "CURL_CA_BUNDLE=/run/swarmer-ca/bundle.crt",
                "GIT_SSL_CAINFO=/run/swarmer-ca/bundle.crt",
                "NODE_EXTRA_CA_CERTS=/run/swarmer-ca/site.crt",
                "REQUESTS_CA_BUNDLE=/run/swarmer-ca/bundle.crt",
                "SSL_CERT_FILE=/run/swarmer-ca/bundle.crt"
            ])
        );
        assert_eq!(labelled("false").add_site_ca(), Ok(false));
        assert!(labelled("sure").add_site_ca().is_err());
    }
}
