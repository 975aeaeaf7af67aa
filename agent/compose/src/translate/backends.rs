//! Finds the services to which the project's own web server, such as nginx, passes requests.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmer_core::config::diagnostics::Diagnostics;
use swarmer_plan::spec::json::items;
use swarmer_plan::spec::stack::Stack;

use super::context::{Context, Service, texts_at};
use super::names::file_name;
use super::ports;

/// The directives with which nginx, Caddy, Apache and HAProxy pass a request on.
const PASS: &[&str] = &[
    "proxy_pass",
    "fastcgi_pass",
    "uwsgi_pass",
    "scgi_pass",
    "grpc_pass",
    "reverse_proxy",
    "php_fastcgi",
    "ProxyPass",
    "ProxyPassMatch",
    "default_backend",
    "use_backend",
];
/// The directives that hold an address for one of [`PASS`].
const ADDRESS: &[&str] = &["server", "set", "to"];
const WEB_SERVERS: &[&str] = &["nginx", "openresty", "caddy", "haproxy"];

/// Services have the names that the file gives them.
#[derive(Default)]
pub(super) struct Backends {
    /// The ports at which each backend receives requests.
    pub(super) ports: BTreeMap<String, BTreeSet<u16>>,
    pub(super) web_servers: BTreeSet<String>,
}

impl Backends {
    /// `shipped` has the configs that replace bind mounts.
    pub(super) fn find(context: &Context<'_>, services: &[Service<'_>], shipped: &Stack) -> Self {
        let declared = context.sections.stack(BTreeMap::new()).configs;
        let mut backends = Self::default();
        for server in services.iter().filter(|service| !service.is_job()) {
            let configs = server.spec.container().configs();
            let names = configs.map(|config| config.name());
            let files = names.filter_map(|name| shipped.configs.get(name).or(declared.get(name)));
            let texts = files.filter_map(|file| str::from_utf8(&file.content).ok());
            let statements: Vec<Vec<&str>> = texts.flat_map(statements).collect();
            let others = services.iter();
            let others = others.filter(|other| other.name != server.name && !other.is_job());
            let others: Vec<&Service<'_>> = others.collect();
            let mut found = configured(&statements, &others);
            if found.is_empty() && is_web_server(server) {
                found = dependencies_with_ports(context, server, &others);
            }
            for (name, ports) in found {
                backends.web_servers.insert(server.name.to_owned());
                backends.ports.entry(name).or_default().extend(ports);
            }
        }
        backends
    }
}

/// Splits a configuration file into the words of each statement.
fn statements(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = text.lines().filter_map(|line| line.split('#').next());
    let statements = lines.flat_map(|line| line.split([';', '{', '}']));
    let words = statements.map(|statement| statement.split_whitespace().collect::<Vec<_>>());
    words.filter(|words| {
        let first = words.first().copied().unwrap_or_default();
        PASS.contains(&first) || ADDRESS.contains(&first) || first == "upstream"
    })
}

/// The services whose addresses a web server's configuration has.
fn configured(statements: &[Vec<&str>], services: &[&Service<'_>]) -> Vec<(String, BTreeSet<u16>)> {
    let arguments = |directives: &[&str]| -> Vec<&str> {
        let split = statements.iter().filter_map(|words| words.split_first());
        let matching = split.filter(|(first, _)| directives.contains(first));
        matching.flat_map(|(_, rest)| rest).copied().collect()
    };
    let passed = arguments(PASS);
    if passed.is_empty() {
        return Vec::new();
    }
    let upstreams = arguments(&["upstream"]);
    let words = passed.into_iter().chain(arguments(ADDRESS));
    let addresses: Vec<_> = words.filter_map(|word| address(word, &upstreams)).collect();
    let found = services.iter().map(|service| {
        let networks = items(&service.spec["TaskTemplate"]["Networks"]);
        let aliases = networks.flat_map(|network| items(&network["Aliases"]));
        let aliases: Vec<&str> = aliases.filter_map(Value::as_str).collect();
        let own = addresses.iter().filter(|(host, _)| aliases.contains(host));
        let ports: BTreeSet<u16> = own.map(|(_, port)| *port).collect();
        (service.name.to_owned(), ports)
    });
    found.filter(|(_, ports)| !ports.is_empty()).collect()
}

/// Reads `HOST:PORT` or a URL. In nginx, a URL without a port can name one of `upstreams` instead of a host.
fn address<'w>(word: &'w str, upstreams: &[&str]) -> Option<(&'w str, u16)> {
    let word = word.trim_matches(['"', '\'']);
    let (scheme, rest) = word.split_once("://").unwrap_or(("", word));
    let authority = rest.split(['/', '$']).next()?;
    match (authority.split_once(':'), scheme) {
        (Some((host, port)), _) => Some((host, port.parse().ok()?)),
        (None, _) if upstreams.contains(&authority) => None,
        (None, "http") => Some((authority, 80)),
        (None, "https") => Some((authority, 443)),
        (None, _) => None,
    }
}

fn is_web_server(service: &Service<'_>) -> bool {
    let image = service.field.get("image").and_then(|field| field.scalar());
    // A tag such as `wordpress:nginx` names an application that includes a web server.
    let image = image.as_deref().map(file_name);
    let image = image.and_then(|name| name.split(':').next());
    let names = [
        Some(service.name),
        image,
        service.build_context.as_deref().map(file_name),
    ];
    let mut names = names.into_iter().flatten();
    names.any(|name| WEB_SERVERS.iter().any(|known| name.contains(known)))
}

/// For a web server whose configuration is in its image or has variables. A worker often inherits the ports of the
/// application through a YAML anchor or the image, so ports that several dependencies have prove nothing.
fn dependencies_with_ports(
    context: &Context<'_>,
    server: &Service<'_>,
    services: &[&Service<'_>],
) -> Vec<(String, BTreeSet<u16>)> {
    let list = server.field.get("depends_on");
    // The reader of `depends_on` reports the errors.
    let entries = list.map(|list| list.entries(None, &mut Diagnostics::default()));
    let entries = entries.unwrap_or_default();
    let is_dependency =
        |service: &&&Service<'_>| entries.iter().any(|(name, _)| *name == service.name);
    let dependencies: Vec<_> = services.iter().filter(is_dependency).collect();
    let ports_of = |service: &Service<'_>| {
        let exposed = texts_at(&service.field, "expose").into_iter();
        let exposed = exposed.filter_map(|(text, _)| text.trim_end_matches("/tcp").parse().ok());
        let mut ports: BTreeSet<u16> = exposed.collect();
        ports.extend(ports::tcp_targets(&service.field));
        if ports.is_empty() && dependencies.len() == 1 {
            let image = context.inputs.images.get(&service.full_name());
            ports.extend(image.iter().flat_map(|image| &image.exposed_ports));
        }
        (service.name.to_owned(), ports)
    };
    let all: Vec<_> = dependencies
        .iter()
        .map(|dependency| ports_of(dependency))
        .collect();
    let is_unique =
        |ports: &BTreeSet<u16>| all.iter().filter(|other| other.1 == *ports).count() == 1;
    let found = all.iter();
    let found = found.filter(|(_, ports)| !ports.is_empty() && is_unique(ports));
    found.cloned().collect()
}
