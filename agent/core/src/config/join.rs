//! Entries of `join`: where a node looks for its peers.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use super::error::Problem;
use super::field::Field;
use super::key::{Key, text};

/// The RPC port of a peer whose entry has no port.
pub const DEFAULT_RPC_PORT: u16 = 8300;

const FORMS: &str = "an address with or without a port, \"dns:NAME\", or \"provider=KIND …\"";

/// A cloud that `provider=` can name. `required` and `optional` are space-separated lists of its arguments, named as in
/// go-discover. Every provider also accepts `port`.
struct Provider {
    kind: &'static str,
    required: &'static str,
    optional: &'static str,
}

const PROVIDERS: [Provider; 4] = [
    Provider {
        kind: "aws",
        required: "tag_key tag_value",
        optional: "region addr_type service access_key_id secret_access_key session_token endpoint",
    },
    Provider {
        kind: "vsphere",
        required: "category_name tag_name host",
        optional: "user password folder ca_file thumbprint timeout",
    },
    Provider {
        kind: "gce",
        required: "",
        optional: "tag_value label_key label_value project_name zone_pattern credentials_file",
    },
    Provider {
        kind: "azure",
        required: "subscription_id",
        optional: "tag_name tag_value resource_group vm_scale_set tenant_id client_id \
                   secret_access_key environment",
    },
];

impl Provider {
    fn keys(&self) -> impl Iterator<Item = &'static str> {
        let words = [self.required, self.optional].map(str::split_ascii_whitespace);
        words.into_iter().flatten()
    }
}

#[derive(Clone, PartialEq, Eq)]
pub enum JoinSource {
    /// A peer's RPC address.
    Address(SocketAddr),
    /// `dns:host[:port]`: all addresses of a name.
    Dns { host: String, port: u16 },
    /// `provider=kind key=value …`: machines that a cloud's API finds.
    Provider {
        kind: &'static str,
        /// May contain secrets.
        args: BTreeMap<String, String>,
        port: u16,
    },
}

impl JoinSource {
    /// Reads an entry as it is written in the file. The error says what is expected, and quotes no
    /// argument's value: it may be a secret.
    pub fn parse(text: &str) -> Result<Self, String> {
        if let Some(name) = text.strip_prefix("dns:") {
            return read_dns(name).ok_or_else(|| {
                "\"dns:NAME\" or \"dns:NAME:PORT\" with a fully qualified host name".to_owned()
            });
        }
        if text.starts_with("provider=") {
            return read_provider(text);
        }
        if let Some(address) = read_address(text, DEFAULT_RPC_PORT) {
            return Ok(Self::Address(address));
        }
        let name = text.rsplit_once(':').map_or(text, |(name, _)| name);
        Err(if is_host_name(name) {
            "the prefix \"dns:\" before a host name".to_owned()
        } else {
            FORMS.to_owned()
        })
    }
}

/// One entry of a list of peers.
pub(super) fn peer() -> Key<JoinSource> {
    let forms = "ADDRESS[:PORT], dns:NAME[:PORT], or provider=KIND KEY=VALUE …";
    let placeholder = JoinSource::Address(SocketAddr::from(([0, 0, 0, 0], 0)));
    let key = Key::new(FORMS, text().schema, placeholder, |_| None).note(forms);
    key.reporting(|field, errors| match JoinSource::parse(field.text()?) {
        Ok(source) => Some(source),
        Err(expected) => {
            let problem = Problem::wrong(without_arguments(field), expected);
            errors.add(field.place(), &field.path, problem);
            None
        }
    })
}

/// Formats an entry for an error message, without a provider's arguments, which may contain secrets.
fn without_arguments(item: &Field<'_>) -> String {
    let Some(rest) = item.text().and_then(|text| text.strip_prefix("provider=")) else {
        return item.found();
    };
    let kind = rest.split(' ').next().unwrap_or_default();
    let is_word = (1..=16).contains(&kind.len()) && kind.bytes().all(|b| b.is_ascii_lowercase());
    format!("provider={}", if is_word { kind } else { "…" })
}

/// Parses `address`, `address:port`, `[address]:port` or `[address]`. Only unicast addresses are accepted.
pub(super) fn read_address(text: &str, port: u16) -> Option<SocketAddr> {
    let bare = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(text);
    let address = match bare.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, port),
        Err(_) => text.parse::<SocketAddr>().ok()?,
    };
    let is_valid =
        !address.ip().is_unspecified() && !address.ip().is_multicast() && address.port() != 0;
    is_valid.then_some(address)
}

fn read_dns(text: &str) -> Option<JoinSource> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (text, DEFAULT_RPC_PORT),
    };
    let host_is_valid = port != 0 && is_host_name(host);
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host_is_valid.then_some(JoinSource::Dns { host, port })
}

fn read_provider(text: &str) -> Result<JoinSource, String> {
    let Some(mut args) = read_pairs(text) else {
        let form = "\"provider=KIND\" followed by space-separated KEY=VALUE pairs; use each key once, and put values that contain spaces in double quotes";
        return Err(form.to_owned());
    };
    let kind = args.remove("provider").unwrap_or_default();
    let Some(provider) = PROVIDERS.iter().find(|provider| provider.kind == kind) else {
        let kinds = PROVIDERS.map(|provider| provider.kind).join("|");
        return Err(format!(
            "addresses, \"dns:NAME\", or one of provider={kinds}"
        ));
    };
    let kind = provider.kind;
    let port = match args.remove("port").map(|port| port.parse()) {
        None => DEFAULT_RPC_PORT,
        Some(Ok(port)) if port != 0 => port,
        Some(_) => {
            return Err(
                "port=PORT, where PORT is the other nodes' RPC port (1 to 65535)".to_owned(),
            );
        }
    };
    if let Some(key) = args
        .keys()
        .find(|key| !provider.keys().any(|known| known == *key))
    {
        let known = provider.keys().collect::<Vec<_>>().join(", ");
        let key = quotable(key);
        return Err(format!(
            "keys that provider={kind} supports ({known}, port), not {key}"
        ));
    }
    let mut required = provider.required.split_ascii_whitespace();
    if let Some(key) = required.find(|key| !args.contains_key(*key)) {
        return Err(format!("provider={kind} with {key}=… among its arguments"));
    }
    Ok(JoinSource::Provider { kind, args, port })
}

/// Parses `KEY=VALUE KEY="A \"VALUE\""` as go-discover does. An unquoted value may also contain `=`, because secrets
/// often do.
fn read_pairs(text: &str) -> Option<BTreeMap<String, String>> {
    let mut pairs = BTreeMap::new();
    let mut rest = text.trim_ascii();
    while !rest.is_empty() {
        let (key, value) = read_word(rest, true)?;
        let (value, after) = read_word(value.strip_prefix('=')?, false)?;
        let is_new = pairs.insert(key, value).is_none();
        if !is_new || !(after.is_empty() || after.starts_with(|c: char| c.is_ascii_whitespace())) {
            return None;
        }
        rest = after.trim_ascii_start();
    }
    Some(pairs)
}

/// Splits `text` into its first word and the rest. An unquoted key ends at `=`. Returns `None` if the word is empty,
/// has an invalid escape, or lacks its closing quote.
fn read_word(text: &str, is_key: bool) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let ends = |c: char| c.is_ascii_whitespace() || (is_key && c == '=');
        let (word, rest) = text.split_at(text.find(ends).unwrap_or(text.len()));
        return (!word.is_empty()).then(|| (word.to_owned(), rest));
    };
    let mut word = String::new();
    let mut letters = quoted.chars();
    loop {
        match letters.next()? {
            '"' => return (!word.is_empty()).then_some((word, letters.as_str())),
            '\\' => word.push(letters.next().filter(|c| matches!(c, '"' | '\\'))?),
            letter => word.push(letter),
        }
    }
}

/// Returns `key` for an error message if it looks like a word. Any other key may be part of a secret, and is hidden.
fn quotable(key: &str) -> &str {
    let is_word = key.len() <= 32 && key.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
    if is_word { key } else { "another" }
}

/// Checks a host name (RFC 1123 section 2.1). The last label must contain a letter, so that a mistyped IP address is
/// not accepted as a name.
fn is_host_name(text: &str) -> bool {
    let name = text.trim_suffix('.');
    let label_is_fine = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
    };
    let last = name.rsplit('.').next().unwrap_or_default();
    name.len() <= 253
        && name.split('.').all(label_is_fine)
        && last.bytes().any(|b| b.is_ascii_alphabetic())
}

impl fmt::Display for JoinSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Dns { host, port } => write!(f, "dns:{host}:{port}"),
            Self::Provider { kind, .. } => write!(f, "provider={kind}"),
        }
    }
}

impl fmt::Debug for JoinSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_read() {
        let cases = [
            ("192.168.101.101", "192.168.101.101:8300"),
            ("192.168.101.101:18300", "192.168.101.101:18300"),
            ("fd00::1", "[fd00::1]:8300"),
            ("[fd00::1]", "[fd00::1]:8300"),
            ("[fd00::1]:1", "[fd00::1]:1"),
            ("dns:Servers.Example.com.", "dns:servers.example.com:8300"),
            ("dns:servers:83", "dns:servers:83"),
            (
                "provider=aws tag_key=swarmer tag_value=vagrant-dev",
                "provider=aws",
            ),
        ];
        for (text, read) in cases {
            assert_eq!(JoinSource::parse(text).unwrap().to_string(), read);
        }
    }

    #[test]
    fn values_are_quoted_as_in_go_discover() {
        for (written, read) in [
            ("shop-prod", "shop-prod"),
            ("\"shop-prod\"", "shop-prod"),
            ("\"shop prod\"", "shop prod"),
            (r#""a \"b\" \\ c""#, r#"a "b" \ c"#),
            ("\"a=b\"", "a=b"),
            ("a=b==", "a=b=="),
            (r"a\b", r"a\b"),
            ("a\"b", "a\"b"),
            ("\"größe\"", "größe"),
        ] {
            let text = format!(" provider=aws  \"tag_key\"=\"role\" tag_value={written}\tport=1 ");
            let read_as = read_provider(&text);
            let Ok(JoinSource::Provider { args, port: 1, .. }) = read_as else {
                panic!("{text}: {read_as:?}");
            };
            assert_eq!(
                (args["tag_key"].as_str(), args["tag_value"].as_str()),
                ("role", read)
            );
        }
    }

    #[test]
    fn an_error_says_what_is_expected() {
        let cases = [
            ("", FORMS),
            ("10.0.0.1:0", FORMS),
            ("10.0.0.1:99999", FORMS),
            ("0.0.0.0", FORMS),
            ("300.0.0.1", FORMS),
            ("a b", FORMS),
            ("servers.example.com", "\"dns:\" before a host name"),
            ("servers:8300", "\"dns:\" before a host name"),
            ("dns:", "\"dns:NAME:PORT\""),
            ("dns:10.0.0.1", "\"dns:NAME:PORT\""),
            ("dns:a..b", "\"dns:NAME:PORT\""),
            ("dns:a:0", "\"dns:NAME:PORT\""),
            ("dns:a:x", "\"dns:NAME:PORT\""),
            ("provider=", "KEY=VALUE pairs; use each key once"),
            ("provider=aws tag", "KEY=VALUE pairs; use each key once"),
            ("provider=aws a=1 a=2", "KEY=VALUE pairs; use each key once"),
            ("provider=aws a=\"1", "spaces in double quotes"),
            ("provider=aws a=\"1\"b=2", "spaces in double quotes"),
            ("provider=aws a=\"1\\n\"", "spaces in double quotes"),
            ("provider=aws a=\"\"", "spaces in double quotes"),
            ("provider=aws a=b c d=e", "spaces in double quotes"),
            (
                "provider=cloudy tag_key=a",
                "provider=aws|vsphere|gce|azure",
            ),
            ("provider=aws tag_key=a", "tag_value=…"),
            ("provider=aws tag_key=a tag_value=b port=0", "port=PORT"),
            ("provider=aws tag_key=a tag_value=b regoin=x", "not regoin"),
            ("provider=aws tag_key=a tag_value=b S3CRET=x", "not another"),
        ];
        for (text, expected) in cases {
            let error = JoinSource::parse(text).unwrap_err();
            assert!(error.contains(expected), "{text:?}: {error}");
        }
    }
}
