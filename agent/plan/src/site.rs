//! Decides which files give a host's programs the site's settings.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarmer_core::config::{AdminNetwork, Config, HttpProxy, SiteSettings};
use swarmer_core::model::{Fact, PRIVATE_NETWORKS};

use crate::spec::views::InfoView;

/// The proxy's variables, for Docker, the agent and restic.
pub const ENVIRONMENT_FILE: &str = "/etc/swarmer/proxy.env";
pub const CERTIFICATES: &str = "/usr/local/share/ca-certificates/swarmer-site";
pub const CHRONY_SOURCES: &str = "/etc/chrony/sources.d";
/// With the NTS sources that Ubuntu has, chrony would otherwise not synchronize without one of them.
const CHRONY_SELECTION: &str = "/etc/chrony/conf.d/swarmer-site.conf";
const DROP_INS: [&str; 2] = [
    "/etc/systemd/system/docker.service.d/swarmer-site.conf",
    "/etc/systemd/system/swarmer.service.d/swarmer-site.conf",
];
/// apt reads this file first, so a proxy in the administrator's files wins.
const APT: &str = "/etc/apt/apt.conf.d/00swarmer-site";
const TIMESYNCD: &str = "/etc/systemd/timesyncd.conf.d/swarmer-site.conf";
const HEADING: &str = "# Swarmer generates this file from /etc/swarmer/site.yaml.\n";
const LOOPBACK: [&str; 4] = ["localhost", "127.0.0.1", "::1", "127.0.0.0/8"];

/// What must happen after a file has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reload {
    Nothing,
    Certificates,
    /// systemd reloads its units. Docker and the agent get their environment at their next start.
    Units,
    Clock,
}

/// It has no `Debug`, because its text can contain the proxy's password.
#[derive(Clone, PartialEq, Eq)]
pub struct SiteFile {
    /// `None` means that the file must not exist.
    pub text: Option<String>,
    pub is_private: bool,
    pub reload: Reload,
}

/// What the files depend on, besides the settings.
#[derive(Default)]
pub struct SiteHost<'h> {
    /// It is missing until a restore has read the cluster's name.
    pub config: Option<&'h Config>,
    /// The text of all of apt's source lists.
    pub apt_sources: String,
    pub has_chrony: bool,
    /// The paths of the present files in [`CERTIFICATES`].
    pub certificate_files: Vec<String>,
}

/// Every file that Swarmer owns for the site settings, by its path.
pub fn files(site: &SiteSettings, host: &SiteHost<'_>) -> BTreeMap<String, SiteFile> {
    let mut files = BTreeMap::new();
    let mut add = |path: &str, text: Option<String>, is_private, reload| {
        let file = SiteFile {
            text,
            is_private,
            reload,
        };
        files.insert(path.to_owned(), file);
    };
    let proxy = site.proxy.as_ref();
    let variables = proxy.map(|proxy| {
        let variables = environment(proxy, host.config).into_iter();
        generated(variables.map(|(name, value)| format!("{name}={value}")))
    });
    add(ENVIRONMENT_FILE, variables, true, Reload::Units);
    let drop_in = format!("{HEADING}[Service]\nEnvironmentFile=-{ENVIRONMENT_FILE}\n");
    for path in DROP_INS {
        add(path, proxy.map(|_| drop_in.clone()), false, Reload::Units);
    }
    let apt = proxy.map(|proxy| apt_configuration(proxy, host));
    let has_credentials = proxy.is_some_and(|proxy| proxy.user.is_some());
    add(APT, apt, has_credentials, Reload::Nothing);

    for path in &host.certificate_files {
        add(path, None, false, Reload::Certificates);
    }
    // OpenSSL finds only the first certificate of a file.
    for (index, pem) in site.ca_certificates.iter().enumerate() {
        let path = format!("{CERTIFICATES}/swarmer-site-{index}.crt");
        add(&path, Some(pem.clone()), false, Reload::Certificates);
    }

    let servers = &site.time_servers;
    let timesyncd = (!servers.is_empty() && !host.has_chrony)
        .then(|| format!("{HEADING}[Time]\nNTP={}\n", servers.join(" ")));
    add(TIMESYNCD, timesyncd, false, Reload::Clock);
    let chrony = (!servers.is_empty() && host.has_chrony)
        .then(|| generated(servers.iter().map(|name| format!("server {name} iburst"))));
    let path = format!("{CHRONY_SOURCES}/swarmer-site.sources");
    let selection = chrony
        .as_ref()
        .map(|_| format!("{HEADING}authselectmode ignore\n"));
    add(&path, chrony, false, Reload::Clock);
    add(CHRONY_SELECTION, selection, false, Reload::Clock);
    files
}

fn generated(lines: impl Iterator<Item = String>) -> String {
    lines.fold(HEADING.to_owned(), |text, line| text + &line + "\n")
}

/// The proxy's variables. Programs differ in whether they read the upper-case or the lower-case names.
pub fn environment(proxy: &HttpProxy, config: Option<&Config>) -> BTreeMap<String, String> {
    let url = proxy.url_with_credentials().expose().to_owned();
    let direct = exceptions(proxy, config).join(",");
    let mut variables = BTreeMap::new();
    for (name, value) in [
        ("HTTP_PROXY", &url),
        ("HTTPS_PROXY", &url),
        ("NO_PROXY", &direct),
    ] {
        variables.insert(name.to_owned(), value.clone());
        variables.insert(name.to_lowercase(), value.clone());
    }
    variables
}

/// Reads the variables back from the text of [`ENVIRONMENT_FILE`].
pub fn parse_environment(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines().filter_map(|line| line.split_once('='))
}

/// The cluster name alone is no exception, because it may be a real top-level domain such as `shop`.
fn exceptions(proxy: &HttpProxy, config: Option<&Config>) -> Vec<String> {
    // No proxy outside the site could reach these, and a metadata service must see the machine itself.
    let always = LOOPBACK.into_iter().chain(PRIVATE_NETWORKS);
    let mut all: Vec<String> = always.map(str::to_owned).collect();
    if let Some(Config {
        stack,
        dc,
        admin_network,
        ..
    }) = config
    {
        all.push(format!(".{dc}.{stack}"));
        for zone in [stack, dc] {
            all.extend([format!(".service.{zone}"), format!(".node.{zone}")]);
        }
        match admin_network {
            AdminNetwork::Cidr(network) => all.push(network.to_string()),
            AdminNetwork::Address(address) => all.push(address.to_string()),
            AdminNetwork::Interface(_) => {}
        }
    }
    all.extend(proxy.except.iter().cloned());
    all
}

/// apt knows exceptions only for single hosts, so each host of its sources is compared with the exceptions.
fn apt_configuration(proxy: &HttpProxy, host: &SiteHost<'_>) -> String {
    let exceptions = exceptions(proxy, host.config);
    let is_direct = |name: &&str| exceptions.iter().any(|entry| covers(entry, name));
    let sources = host.apt_sources.to_lowercase();
    let mut direct: Vec<&str> = sources.split("://").skip(1).map(url_host).collect();
    direct.retain(is_direct);
    direct.sort_unstable();
    direct.dedup();
    let url = proxy.url_with_credentials();
    generated(["http", "https"].into_iter().flat_map(|scheme| {
        let all = format!("Acquire::{scheme}::Proxy \"{}\";", url.expose());
        let one = move |name: &&str| format!("Acquire::{scheme}::Proxy::{name} \"DIRECT\";");
        std::iter::once(all).chain(direct.iter().map(one))
    }))
}

/// The host in the text that follows a URL's `://`.
fn url_host(rest: &str) -> &str {
    let authority = rest.split(['/', ' ', '\t', '\r', '\n']).next();
    let address = authority.and_then(|authority| authority.rsplit('@').next());
    let is_end = |letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter);
    let host = address.and_then(|address| address.split(is_end).next());
    host.unwrap_or_default()
}

fn covers(exception: &str, host: &str) -> bool {
    if let (Ok(network), Ok(address)) = (exception.parse::<IpNet>(), host.parse::<IpAddr>()) {
        return network.contains(&address);
    }
    let rest = host.strip_suffix(exception.trim_start_matches('.'));
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Whether Docker must restart to change from one site to the other. It reads these settings only at its start.
pub fn restarts_docker(before: &SiteSettings, after: &SiteSettings) -> bool {
    before.proxy != after.proxy
        || before.ca_certificates != after.ca_certificates
        || before.registry_mirrors != after.registry_mirrors
}

/// The keys of the settings that a running engine does not have. `info` is Docker's `/info`.
pub fn missing_in_engine(site: &SiteSettings, info: &Value) -> Vec<String> {
    let lacks_proxy = site
        .proxy
        .iter()
        .any(|proxy| proxy.address() != engine_proxy(info));
    let mirrors = InfoView(info).mirrors();
    let known = || mirrors.clone().map(|url| url.trim_end_matches('/'));
    let lacks_mirror = site
        .registry_mirrors
        .iter()
        .any(|url| known().all(|known| known != url));
    let keys = [
        lacks_proxy.then_some("proxy"),
        lacks_mirror.then_some("registry_mirrors"),
    ];
    keys.into_iter().flatten().map(str::to_owned).collect()
}

/// The `HOST:PORT` of the engine's proxy, or an empty string.
pub fn engine_proxy(info: &Value) -> &str {
    let url = InfoView(info).https_proxy().trim_end_matches('/');
    url.rsplit(['@', '/']).next().unwrap_or_default()
}

/// The node's site settings.
pub const SITE_REPORT: Fact<SiteReport> = Fact::sorted_json("site");

/// What a node reports about its settings, including a proxy and certificates that an administrator has set up by hand.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteReport {
    /// A short checksum of each setting that the node has, by its key in `site.yaml`.
    pub checksums: BTreeMap<String, String>,
    /// A checksum of the proxy that Docker uses, which is empty without one. `None` until Docker has answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine_proxy: Option<String>,
    /// See [`missing_in_engine`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_in_engine: Vec<String>,
    /// Why `site.yaml` cannot be used.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

#[cfg(test)]
mod tests;
