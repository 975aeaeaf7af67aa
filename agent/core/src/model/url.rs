//! URLs that users write, which may have a login.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
pub use url::{ParseError, Position, Url};

use super::text::HIDDEN;

/// A URL as it was written. `Display` and `Debug` hide its login, also if the URL is invalid.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretUrl(String);

impl SecretUrl {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text with its login. Do not print it.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// The error repeats no part of the URL.
    pub fn parse(&self) -> Result<Url, ParseError> {
        Url::parse(&self.0)
    }
}

/// Hides everything up to the last `@`, because the rest of a password such as `12/ab` or `a@b?c` looks like a path or
/// a query. Only a URL that cannot be meant as `USER:PASSWORD@HOST` keeps an `@` in its path.
impl fmt::Display for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, rest) = self.0.split_once("://").unwrap_or_default();
        let Some((before, after)) = rest.rsplit_once('@') else {
            return f.write_str(&self.0);
        };
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let is_address = split_port(authority).0.parse::<IpAddr>().is_ok();
        let may_be_login = authority.contains('@') || (authority.contains(':') && !is_address);
        if !may_be_login {
            f.write_str(&self.0)
        } else if before.contains('?') {
            // Without its `?`, the rest of a query would not be masked like one.
            write!(f, "{scheme}://{HIDDEN}")
        } else {
            write!(f, "{scheme}://{HIDDEN}@{after}")
        }
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

/// Splits `HOST`, `HOST:PORT` or `[IPV6]:PORT`, without checking the parts. The host loses its brackets.
pub fn split_port(address: &str) -> (&str, Option<&str>) {
    let split = address.rsplit_once(':');
    let split = split.filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let (host, port) = split.map_or((address, None), |(host, port)| (host, Some(port)));
    (host.trim_matches(['[', ']']), port)
}

/// Parses a variable such as `HTTPS_PROXY`. Its scheme is optional. It has no path, so its login ends at the last `@`.
pub fn parse_proxy(url: &str) -> Result<Url, ParseError> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (login, address) = rest.rsplit_once('@').unzip();
    let mut url = Url::parse(&format!("{scheme}://{}", address.unwrap_or(rest)))?;
    if let Some(login) = login {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        url.set_username(user)
            .and_then(|()| url.set_password(Some(password)))
            .map_err(|()| ParseError::EmptyHost)?;
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_login_is_printed() {
        for (url, shown) in [
            ("http://user:pass@host/", "http://(hidden)@host/"),
            ("http://token@host/", "http://(hidden)@host/"),
            ("http://user:pa/ss@host/", "http://(hidden)@host/"),
            ("http://user:/p?a#s@host", "http://(hidden)"),
            ("https://u:p@[::1]:81/a@b", "https://(hidden)@b"),
            ("http://u:12/ab@host/x?y", "http://(hidden)@host/x?y"),
            ("http://u:a@b/c@host/", "http://(hidden)@host/"),
            ("http://u:12#a@host/", "http://(hidden)@host/"),
            ("http://u:a:b/c@host/", "http://(hidden)@host/"),
            (
                "http://10.0.0.1:81/@me?to=b@c",
                "http://10.0.0.1:81/@me?to=b@c",
            ),
            ("http://[::1]/@me", "http://[::1]/@me"),
            ("http://host/a:b@c", "http://host/a:b@c"),
            ("releases/a@b", "releases/a@b"),
        ] {
            let url = SecretUrl::new(url);
            assert_eq!(url.to_string(), shown);
            assert_eq!(format!("{url:?}"), format!("{shown:?}"));
        }
    }

    #[test]
    fn a_mistyped_port_never_selects_the_host_after_an_at_sign() {
        for port in ["80a", "80800", "${PORT}", "8O80"] {
            let url = SecretUrl::new(format!("http://app:{port}/users/me@other/"));
            assert_eq!(url.parse(), Err(ParseError::InvalidPort));
        }
        let url = SecretUrl::new("http://app:80/users/me@other/").parse();
        assert_eq!(url.unwrap().host_str(), Some("app"));
    }

    #[test]
    fn only_brackets_give_an_ipv6_address_a_port() {
        for (address, parts) in [
            ("host", ("host", None)),
            ("host:81", ("host", Some("81"))),
            ("host:", ("host", Some(""))),
            ("fd00::1", ("fd00::1", None)),
            ("[fd00::1]", ("fd00::1", None)),
            ("[fd00::1]:81", ("fd00::1", Some("81"))),
        ] {
            assert_eq!(split_port(address), parts);
        }
    }

    #[test]
    fn the_login_of_a_proxy_ends_at_the_last_at_sign() {
        let url = parse_proxy("user:p@ss/w#rd@proxy:3128").unwrap();
        assert_eq!(url.as_str(), "http://user:p%40ss%2Fw%23rd@proxy:3128/");
    }
}
