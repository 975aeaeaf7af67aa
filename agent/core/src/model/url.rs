//! Parses URLs that users write, whose password may contain an unescaped `/`, `?` or `#`.

use std::iter::once;
use std::net::IpAddr;

pub use url::{ParseError, Position, Url};

use super::text::HIDDEN;

/// Splits off the `user:password` of a URL. It ends at the first `@` that a valid host and port follow, so an `@` in
/// a path stays there. A password such as `12/ab` looks like a port and a path, and is not recognized.
#[must_use]
pub fn split_login(url: &str) -> (String, Option<&str>) {
    let Some((scheme, rest)) = url.split_once("://") else {
        return (url.to_owned(), None);
    };
    let starts_with_host = |text: &str| {
        let host = text.split(['/', '?', '#']).next().unwrap_or_default();
        !host.contains('@') && !host.ends_with(':') && Url::parse(&format!("http://{host}")).is_ok()
    };
    let splits = rest.match_indices('@');
    let mut splits = splits.map(|(at, _)| (Some(&rest[..at]), &rest[at + 1..]));
    let valid = once((None, rest))
        .chain(splits.clone())
        .find(|(_, address)| starts_with_host(address));
    let (login, address) = valid.or_else(|| splits.next_back()).unwrap_or((None, rest));
    (format!("{scheme}://{address}"), login)
}

/// The URL for messages, without its user and password. The rest of a password such as `12/ab` or `a@b?c` looks like
/// a path or a query, so such a URL is hidden up to its last `@`.
#[must_use]
pub fn without_password(url: &str) -> String {
    let (url, login) = split_login(url);
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let Some((before, after)) = rest.rsplit_once('@') else {
        return url;
    };
    let (host, port) = split_port(rest.split(['/', '?', '#']).next().unwrap_or_default());
    let may_be_login = port.is_some() && host.parse::<IpAddr>().is_err();
    if login.is_none() && !may_be_login {
        url
    } else if before.contains('?') {
        // Without its `?`, the rest of a query would not be masked like one.
        format!("{scheme}://{HIDDEN}")
    } else {
        format!("{scheme}://{HIDDEN}@{after}")
    }
}

/// Splits `HOST`, `HOST:PORT` or `[IPV6]:PORT`, without checking the parts. The host loses its brackets.
#[must_use]
pub fn split_port(address: &str) -> (&str, Option<&str>) {
    let split = address.rsplit_once(':');
    let split = split.filter(|(host, _)| host.ends_with(']') || !host.contains(':'));
    let (host, port) = split.map_or((address, None), |(host, port)| (host, Some(port)));
    (host.trim_matches(['[', ']']), port)
}

/// The error repeats no part of the URL.
pub fn parse(url: &str) -> Result<Url, ParseError> {
    let (url, login) = split_login(url);
    with_login(&url, login)
}

/// Parses a variable such as `HTTPS_PROXY`. Its scheme is optional. It has no path, so its login ends at the last `@`.
pub fn parse_proxy(url: &str) -> Result<Url, ParseError> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (login, address) = rest.rsplit_once('@').unzip();
    with_login(&format!("{scheme}://{}", address.unwrap_or(rest)), login)
}

fn with_login(url: &str, login: Option<&str>) -> Result<Url, ParseError> {
    let mut url = Url::parse(url)?;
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
    #[rustfmt::skip]
    fn a_password_may_contain_a_slash_and_a_path_an_at_sign() {
        for (url, shown, parsed) in [
            ("http://user:pa/ss@host/", "http://host/", "http://user:pa%2Fss@host/"),
            ("http://user:/p?a#s@host", "http://host", "http://user:%2Fp%3Fa%23s@host/"),
            ("http://me@a.test:p/%40@host/?to=b@c", "http://(hidden)", "http://me%40a.test:p%2F%40@host/?to=b@c"),
            ("https://u:p@[::1]:81/a@b", "https://(hidden)@b", "https://u:p@[::1]:81/a@b"),
            ("http://u:12/ab@host/x?y", "http://(hidden)@host/x?y", "http://u:12/ab@host/x?y"),
            ("http://u:a@b/c@host/", "http://(hidden)@host/", "http://u:a@b/c@host/"),
            ("http://token@host/", "http://host/", "http://token@host/"),
            ("http://u:12/@host/", "http://(hidden)@host/", "http://u:12/@host/"),
            ("http://u:12/a?b@host/", "http://(hidden)", "http://u:12/a?b@host/"),
            ("http://u:12#a@host/", "http://(hidden)@host/", "http://u:12/#a@host/"),
            ("http://10.0.0.1:81/@me?to=b@c", "http://10.0.0.1:81/@me?to=b@c", "http://10.0.0.1:81/@me?to=b@c"),
            ("http://host/a:b@c", "http://host/a:b@c", "http://host/a:b@c"),
        ] {
            assert_eq!(without_password(url), shown);
            assert_eq!(parse(url).unwrap().as_str(), parsed);
        }
        assert_eq!(without_password("http://u:p/w@host:port/"), "http://host:port/");
        assert_eq!(without_password("releases/a@b"), "releases/a@b");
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
