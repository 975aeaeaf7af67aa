//! Parses the URL of an alert target. A URL is a secret, so no error repeats any part of it.

use hyper::Uri;
use lettre::Address;
use swarmer_core::model::url::{ParseError, Position, Url};
use swarmer_plan::alerts::targets::Format;
use swarmer_runtime::http_client::{host_and_port, unescape};

const MAX_LENGTH: usize = 2048;
const MAX_RECIPIENTS: usize = 20;
const IMPLICIT_TLS_PORT: u16 = 465;
const STARTTLS_PORT: u16 = 587;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid URL: {0}")]
pub(crate) struct UrlError(pub(super) &'static str);

const SCHEME: UrlError = UrlError(
    "it must start with https:// (a JSON webhook), slack+https://, ntfy+https://, smtp:// or smtps://",
);
const ENCODING: UrlError = UrlError(
    "check its host and port, and percent-encode special characters in the password, such as %2F for /, %3F for ?, %23 for #, %25 for % and %20 for a space",
);

pub(crate) struct TargetUrl {
    /// `HOST:PORT`.
    pub(super) host: String,
    pub(super) protocol: Protocol,
    /// The parts of the URL that must be removed from a receiver's error message.
    pub(super) secrets: Vec<String>,
}

pub(super) enum Protocol {
    Webhook(Uri),
    Slack(Uri),
    Ntfy { root: Uri, topic: String },
    Mail(MailSettings),
}

pub(super) struct MailSettings {
    pub(super) server: String,
    pub(super) port: u16,
    /// Whether the connection starts with TLS. Otherwise STARTTLS is required.
    pub(super) implicit_tls: bool,
    /// The user name and the password.
    pub(super) login: Option<(String, String)>,
    pub(super) from: Address,
    pub(super) to: Vec<Address>,
    /// The name that is sent with EHLO.
    pub(super) helo: String,
}

impl TargetUrl {
    pub(crate) fn parse(url: &str) -> Result<Self, UrlError> {
        if url.len() > MAX_LENGTH {
            return Err(UrlError("it is longer than 2048 characters"));
        }
        if url.contains(|character: char| !character.is_ascii_graphic() || character == '#') {
            return Err(ENCODING);
        }
        let url = Url::parse(url).map_err(|error| match error {
            ParseError::RelativeUrlWithoutBase => SCHEME,
            _ => ENCODING,
        })?;
        match url.scheme() {
            "smtp" => mail(&url, false),
            "smtps" => mail(&url, true),
            _ => http(&url),
        }
    }

    pub(crate) fn format(&self) -> Format {
        match self.protocol {
            Protocol::Webhook(_) => Format::Webhook,
            Protocol::Slack(_) => Format::Slack,
            Protocol::Ntfy { .. } => Format::Ntfy,
            Protocol::Mail(_) => Format::Mail,
        }
    }
}

fn decode(text: &str) -> Result<String, UrlError> {
    String::from_utf8(unescape(text).ok_or(ENCODING)?).map_err(|_| ENCODING)
}

/// The URL's `HOST:PORT`.
fn address(url: &Url, default_port: u16) -> Result<String, UrlError> {
    let host = &url[Position::BeforeHost..Position::AfterPort];
    host_and_port(host, default_port).map_err(|_| ENCODING)
}

fn http(url: &Url) -> Result<TargetUrl, UrlError> {
    let (prefix, scheme) = url.scheme().split_once('+').unwrap_or(("", url.scheme()));
    let port = match scheme {
        "http" => 80,
        "https" => 443,
        _ => return Err(SCHEME),
    };
    let address = address(url, port)?;
    // The user and the password, followed by `@`, if there are any.
    let login = &url[Position::BeforeUsername..Position::BeforeHost];
    let host = &url[Position::BeforeHost..Position::AfterPort];
    let path = url.path();
    let query = &url[Position::AfterPath..];
    let uri = |login: &str, path: &str| {
        let path = if path.is_empty() { "/" } else { path };
        let text = format!("{scheme}://{login}{host}{path}{query}");
        text.parse::<Uri>().map_err(|_| ENCODING)
    };
    let trimmed = path.trim_end_matches('/');
    let protocol = match (prefix, host.to_ascii_lowercase().as_str()) {
        ("" | "slack", "discord.com" | "discordapp.com") => {
            Protocol::Slack(uri(login, &discord_path(trimmed))?)
        }
        ("slack", _) | ("", "hooks.slack.com") => Protocol::Slack(uri(login, path)?),
        ("ntfy", _) | ("", "ntfy.sh") => {
            let (root, topic) = trimmed.rsplit_once('/').unwrap_or_default();
            let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
            if !(1..=64).contains(&topic.len()) || !topic.bytes().all(allowed) {
                return Err(UrlError(
                    "an ntfy URL must end with a topic of up to 64 letters, digits, - and _, as in ntfy+https://HOST/TOPIC",
                ));
            }
            // ntfy accepts an access token as the password of an empty user name.
            let is_token = !login.is_empty() && url.password().is_none();
            let login = format!("{}{login}", if is_token { ":" } else { "" });
            let root = uri(&login, &format!("{root}/"))?;
            let topic = topic.to_owned();
            Protocol::Ntfy { root, topic }
        }
        ("", _) => Protocol::Webhook(uri(login, path)?),
        _ => return Err(SCHEME),
    };
    let words = [login.trim_end_matches('@'), path, query].into_iter();
    let words = words.flat_map(|part| part.split([':', '/', '?', '&', '=']));
    let secrets = words.flat_map(|word| [word.to_owned(), decode(word).unwrap_or_default()]);
    Ok(TargetUrl {
        host: address,
        protocol,
        secrets: secrets.collect(),
    })
}

/// The path of a Discord webhook's Slack-compatible endpoint. Before version 8, which includes URLs without a version,
/// Discord's API sends `Retry-After` in milliseconds instead of seconds.
fn discord_path(path: &str) -> String {
    let path = path.strip_suffix("/slack").unwrap_or(path);
    let old = ["/api/webhooks/", "/api/v6/webhooks/", "/api/v7/webhooks/"];
    match old.iter().find_map(|prefix| path.strip_prefix(prefix)) {
        Some(webhook) => format!("/api/v10/webhooks/{webhook}/slack"),
        None => format!("{path}/slack"),
    }
}

fn mail(url: &Url, implicit_tls: bool) -> Result<TargetUrl, UrlError> {
    let default_port = if implicit_tls {
        IMPLICIT_TLS_PORT
    } else {
        STARTTLS_PORT
    };
    let host = address(url, default_port)?;
    let (server, port) = host.rsplit_once(':').ok_or(ENCODING)?;
    let port: u16 = port.parse().map_err(|_| ENCODING)?;
    match (implicit_tls, port) {
        _ if url.path().len() > 1 => return Err(ENCODING),
        (false, IMPLICIT_TLS_PORT) => {
            return Err(UrlError("port 465 uses implicit TLS, so use smtps://"));
        }
        (true, STARTTLS_PORT | 25) => {
            return Err(UrlError("ports 25 and 587 use STARTTLS, so use smtp://"));
        }
        _ => {}
    }
    let login = match (url.username(), url.password()) {
        (user, Some(password)) => Some((decode(user)?, decode(password)?)),
        ("", None) => None,
        _ => return Err(UrlError("it has a user name, but no password")),
    };
    let mut from = None;
    let mut to = Vec::new();
    let mut helo = None;
    let pairs = url.query().unwrap_or_default().split('&');
    for pair in pairs.filter(|pair| !pair.is_empty()) {
        match pair.split_once('=') {
            Some(("from", value)) => from = Some(mail_address(&decode(value)?)?),
            Some(("to", value)) => {
                for address in decode(value)?.split(',') {
                    to.push(mail_address(address)?);
                }
            }
            Some(("helo", value)) if host_and_port(value, 1) == Ok(format!("{value}:1")) => {
                helo = Some(value.to_owned());
            }
            _ => {
                return Err(UrlError(
                    "its parameters must be from=ADDRESS, to=ADDRESS and helo=HOST",
                ));
            }
        }
    }
    let from = from.or_else(|| login.as_ref()?.0.parse().ok());
    let from: Address = from.ok_or(UrlError("it has no sender: add from=ADDRESS"))?;
    if !(1..=MAX_RECIPIENTS).contains(&to.len()) {
        return Err(UrlError(
            "it needs 1 to 20 recipients, as in to=ADDRESS,ADDRESS. Put the URL in quotes, because the shell ends a command at &",
        ));
    }
    let secrets = login.iter().map(|(_, password)| password.clone()).collect();
    let settings = MailSettings {
        server: server.trim_matches(['[', ']']).to_owned(),
        port,
        implicit_tls,
        login,
        // Many mail servers refuse a client that calls itself localhost.
        helo: helo.unwrap_or_else(|| from.domain().to_owned()),
        from,
        to,
    };
    Ok(TargetUrl {
        host,
        protocol: Protocol::Mail(settings),
        secrets,
    })
}

fn mail_address(text: &str) -> Result<Address, UrlError> {
    let invalid = |_| UrlError("from and to must be mail addresses, such as ops@example.com");
    text.trim().parse().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(url: &str) -> String {
        match TargetUrl::parse(url).unwrap().protocol {
            Protocol::Webhook(uri) => format!("webhook {uri}"),
            Protocol::Slack(uri) => format!("slack {uri}"),
            Protocol::Ntfy { root, topic } => format!("ntfy {root} {topic}"),
            Protocol::Mail(mail) => {
                let MailSettings {
                    server,
                    port,
                    login,
                    from,
                    to,
                    helo,
                    ..
                } = mail;
                let (user, password) = login.unwrap_or_default();
                let to: Vec<String> = to.iter().map(ToString::to_string).collect();
                format!(
                    "{server} {port} {user}:{password} {from} {} {helo}",
                    to.join(" ")
                )
            }
        }
    }

    #[test]
    #[rustfmt::skip]
    fn the_scheme_or_a_known_host_selects_the_format() {
        for (url, expected) in [
            ("https://a.test?key=1", "webhook https://a.test/?key=1"),
            ("http://u:p@[::1]:81/a@b", "webhook http://u:p@[::1]:81/a@b"),
            ("https://hooks.slack.com/services/x", "slack https://hooks.slack.com/services/x"),
            ("slack+https://a.test/hooks/x", "slack https://a.test/hooks/x"),
            ("https://discord.com/api/webhooks/1/x", "slack https://discord.com/api/v10/webhooks/1/x/slack"),
            ("https://discord.com/api/webhooks/1/x/slack", "slack https://discord.com/api/v10/webhooks/1/x/slack"),
            ("slack+https://discordapp.com/api/v6/webhooks/1/x/?thread_id=2", "slack https://discordapp.com/api/v10/webhooks/1/x/slack?thread_id=2"),
            ("https://discord.com/api/v11/webhooks/1/x", "slack https://discord.com/api/v11/webhooks/1/x/slack"),
            ("slack+https://a.test/api/webhooks/1/x", "slack https://a.test/api/webhooks/1/x"),
            ("https://ntfy.sh/shop", "ntfy https://ntfy.sh/ shop"),
            ("ntfy+https://tk_1@a.test/sub/shop/", "ntfy https://:tk_1@a.test/sub/ shop"),
            ("smtp://me@a.test:p%2F+@@mx.test?to=b+c@b.test,d@b.test", "mx.test 587 me@a.test:p/+@ me@a.test b+c@b.test d@b.test a.test"),
            ("smtp://me:p%2F1@mx.test?from=a@a.test&to=b@b.test", "mx.test 587 me:p/1 a@a.test b@b.test a.test"),
            ("smtps://[::1]/?from=a@a.test&to=b@b.test&helo=c.test", "::1 465 : a@a.test b@b.test c.test"),
        ] {
            assert_eq!(describe(url), expected);
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_mistake_is_explained_without_the_url() {
        for (url, expected) in [
            ("a.test/secret", "must start with"),
            ("slack://a.test/secret", "must start with"),
            ("teams+https://a.test/secret", "must start with"),
            ("https://a.test/secret\r\nX: y", "percent-encode"),
            ("https://me:secret", "host and port"),
            ("https://a.test:8O80/hooks/secret/ops@b.test", "host and port"),
            ("https://ntfy.sh", "topic"),
            ("smtp://me:12/secret@mx.test?from=a@a.test&to=b@b.test", "%2F"),
            ("smtp://me:secret#1@mx.test?from=a@a.test&to=b@b.test", "%23"),
            ("smtp://me:@mx.test?from=a@a.test&to=b@b.test", "no password"),
            ("smtp://mx.test:465?from=a@a.test&to=b@b.test", "use smtps://"),
            ("smtps://mx.test:587?from=a@a.test&to=b@b.test", "use smtp://"),
            ("smtp://mx.test?from=a@a.test", "in quotes"),
            ("smtp://me:secret@mx.test?to=b@b.test", "no sender"),
            ("smtp://mx.test?from=a@a.test&to=b@b.test%0D%0ADATA", "mail addresses"),
            ("smtp://mx.test?from=a@a.test&to=b@b.test&tls=off", "parameters"),
        ] {
            let error = TargetUrl::parse(url).err().unwrap().to_string();
            assert!(error.contains(expected) && !error.contains("secret"), "{url}: {error}");
        }
    }
}
