//! Tolerates and explains the usual mistakes in a repository's address, its credentials and the recovery key.

use std::collections::BTreeMap;

use swarmer_core::config::{S3, SecretSource};

use crate::outbound::Obstacle;

const KEY_DIGITS: usize = 64;
/// Stands for the public server of an address that names none.
const CLOUD_STORAGE: &str = "storage.example";

/// Removes surrounding whitespace and trailing slashes, with which an address names the same repository.
pub fn normal_address(address: &str) -> &str {
    let address = address.trim();
    let shorter = address.trim_end_matches('/');
    if shorter.is_empty() || shorter.ends_with(':') {
        address
    } else {
        shorter
    }
}

/// Whether the password is one that a cluster has generated.
pub fn is_recovery_key(password: &str) -> bool {
    password.len() == KEY_DIGITS && password.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The bucket of a repository at `s3:[SCHEME://]HOST/BUCKET/PATH`, if restic's environment has keys for it.
pub fn s3_settings(address: &str, environment: &BTreeMap<String, String>) -> Option<S3> {
    let location = address.strip_prefix("s3:")?;
    let (scheme, location) = location.split_once("://").unwrap_or(("https", location));
    let mut parts = location.splitn(3, '/');
    let host = parts.next()?;
    // Most providers name their hosts s3.REGION.DOMAIN.
    let region = match Vec::from_iter(host.split('.'))[..] {
        ["s3", region, _, _, ..] => region,
        _ => "us-east-1",
    };
    let secret = |name: &str| {
        Some(SecretSource::Literal(
            environment.get(name)?.as_str().into(),
        ))
    };
    Some(S3 {
        bucket: parts.next()?.to_owned(),
        rootdirectory: parts.next().map(str::to_owned),
        region: environment
            .get("AWS_DEFAULT_REGION")
            .map_or(region, String::as_str)
            .to_owned(),
        regionendpoint: Some(format!("{scheme}://{host}")),
        accesskey: Some(secret("AWS_ACCESS_KEY_ID")?),
        secretkey: Some(secret("AWS_SECRET_ACCESS_KEY")?),
        ..S3::default()
    })
}

/// Accepts a recovery key that was pasted with its label, in quotes, in upper case or over several lines. Any other
/// text is only trimmed, because an operator may have added a password with `restic key add`.
pub fn normal_key(text: &str) -> String {
    let mut digits = text.to_ascii_lowercase();
    digits.retain(|character| !character.is_whitespace() && !"\"'\u{feff}".contains(character));
    let digits = digits.trim_start_matches("recoverykey:");
    if is_recovery_key(digits) {
        digits.to_owned()
    } else {
        text.trim().to_owned()
    }
}

/// The kind of a repository, and its server. The server is empty if the credentials select it.
fn server(address: &str) -> Option<(&str, &str)> {
    let (kind, rest) = address.split_once(':')?;
    let rest = rest.split_once("//").map_or(rest, |(_, rest)| rest);
    match kind {
        "s3" | "rest" => Some((kind, rest.split('/').next()?)),
        "b2" | "azure" | "gs" | "swift" => Some((kind, "")),
        _ => None,
    }
}

/// Whether the credentials of one repository may be sent to the other.
pub fn is_same_server(one: &str, other: &str) -> bool {
    server(one).is_some() && server(one) == server(other)
}

/// The remedy for an error of restic that a missing HTTP proxy or CA may have caused.
pub fn connection_advice(address: &str, error: &str, has_proxy: bool) -> Option<&'static str> {
    let (_, server) = server(address)?;
    let host = match server.rsplit('@').next()? {
        "" => CLOUD_STORAGE,
        host => host,
    };
    Obstacle::find(error)?.advice(host, has_proxy)
}

/// Why a repository is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Configure,
    /// A backup or a verification in the repository that is configured.
    Backup,
    Restore,
}

/// Names the likely mistake and the next step, after restic has failed to open the repository with `error`.
pub fn advice(
    purpose: Purpose,
    address: &str,
    environment: &BTreeMap<String, String>,
    error: &str,
) -> Option<&'static str> {
    let error = error.to_ascii_lowercase();
    let has = |signs: &[&str]| signs.iter().any(|sign| error.contains(sign));
    let s3_host = server(address).and_then(|(kind, host)| (kind == "s3").then_some(host));
    let has_credentials = environment
        .keys()
        .any(|name| name.starts_with("AWS_") && !name.ends_with("REGION"));
    let is_denied = s3_host.is_some()
        && has(&[
            "access denied",
            "forbidden",
            "signature you provided",
            "access key id",
            "no credentials",
        ]);
    let is_missing = has(&["unable to open config file"])
        && has(&["does not exist", "no such file"])
        && !is_denied;
    let is_wrong_key = has(&["wrong password or no key found"]);
    Some(match purpose {
        _ if s3_host.is_some() && has(&["http response to https client"]) => {
            "The server does not use TLS: write the address as s3:http://HOST/BUCKET/PATH"
        }
        _ if address.starts_with("s3://") && has(&["lookup "]) => {
            "The address must name the server before the bucket, as in s3:s3.amazonaws.com/BUCKET/PATH"
        }
        _ if is_wrong_key && s3_host.is_some_and(|host| host.contains(".s3.")) => {
            "The bucket must not be part of the host name: write the address as s3:HOST/BUCKET/PATH"
        }
        Purpose::Restore if is_denied => {
            "Export valid credentials, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and with sudo, keep them with `sudo --preserve-env=NAME,NAME`"
        }
        _ if is_denied && !has_credentials => {
            "No credentials were given: export them, and name them in `swarmer backup to URL --env NAMES`"
        }
        _ if is_denied => {
            "The server rejected the credentials: export valid ones, and run `swarmer backup to URL --env NAMES`"
        }
        Purpose::Restore if is_missing => {
            "There is no repository at this address: use the whole URL that was given to `swarmer backup to`"
        }
        Purpose::Backup if is_missing => {
            "The repository is gone. If it cannot be brought back, `swarmer backup to URL` creates an empty one"
        }
        Purpose::Restore if is_wrong_key => {
            "The recovery key does not open this repository: use the 64 digits that `swarmer backup to` printed"
        }
        Purpose::Configure if is_wrong_key => {
            "The repository already exists, and this cluster's recovery key does not open it: choose an empty place. \
             To bring back the cluster whose backups it holds, run `swarmer restore URL` on a fresh machine"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_found_in_restics_address() {
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
            .map(|name| (name.to_owned(), "x".to_owned()));
        let read = |address| {
            let s3 = s3_settings(address, &keys.clone().into())?;
            Some(format!(
                "{} {} {} {:?}",
                s3.regionendpoint?, s3.region, s3.bucket, s3.rootdirectory
            ))
        };
        let regional = read("s3:s3.eu-west-1.amazonaws.com/backups/a/b");
        assert_eq!(
            regional.unwrap(),
            r#"https://s3.eu-west-1.amazonaws.com eu-west-1 backups Some("a/b")"#
        );
        assert_eq!(
            read("s3:http://minio:9000/backups").unwrap(),
            "http://minio:9000 us-east-1 backups None"
        );
        assert_eq!(read("sftp:backup@host:/srv"), None);
        assert_eq!(s3_settings("s3:host/backups", &BTreeMap::new()), None);
    }

    #[test]
    fn an_address_loses_its_trailing_slashes() {
        for (given, expected) in [
            ("s3:host/bucket/prod//\n", "s3:host/bucket/prod"),
            (" /mnt/prod/", "/mnt/prod"),
            ("sftp:me@host:/", "sftp:me@host:/"),
            ("/", "/"),
        ] {
            assert_eq!(normal_address(given), expected);
        }
    }

    #[test]
    fn a_pasted_key_is_cleaned_and_another_password_is_kept() {
        let half = "0a".repeat(16);
        for pasted in [
            "HH",
            " HH\r\n",
            "H\n  H",
            "Recovery key: HH",
            "\u{feff}\"HH\"",
        ] {
            assert_eq!(normal_key(&pasted.replace('H', &half)), half.repeat(2));
        }
        assert_eq!(normal_key(&"0A".repeat(32)), half.repeat(2));
        assert_eq!(normal_key("My own password\n"), "My own password");
    }

    #[test]
    fn credentials_stay_with_their_server() {
        for (one, other, expected) in [
            ("s3:host/a/prod", "s3:https://host/b/db", true),
            ("s3:host/a/prod", "s3:other/a/db", false),
            ("s3:host/a", "rest:https://host/a", false),
            ("b2:one:prod", "b2:two:db", true),
            ("/mnt/a", "/mnt/b", false),
        ] {
            assert_eq!(is_same_server(one, other), expected, "{one} {other}");
        }
    }

    #[test]
    fn only_an_outside_http_repository_may_need_a_proxy() {
        for (address, may_need) in [
            ("s3:s3.example.net:9000/backups", true),
            ("rest:https://me:pass.word@nas/prod", false),
            ("b2:bucket:prod", true),
            ("sftp:me@example.net:prod", false),
        ] {
            let advice = connection_advice(address, "dial tcp: lookup x: no such host", false);
            assert_eq!(advice.is_some(), may_need, "{address}");
        }
    }

    #[test]
    fn a_failure_names_the_likely_mistake() {
        use Purpose::{Backup, Configure, Restore};
        let denied = "Stat: Access Denied";
        let wrong = "wrong password or no key found";
        let missing = "unable to open config file: Stat: The specified key does not exist";
        let unknown = "unable to open config file: The Access Key Id you provided does not exist";
        let environment = [("AWS_ACCESS_KEY_ID".to_owned(), String::new())].into();
        for (purpose, address, error, expected) in [
            (
                Configure,
                "s3:host/b",
                "HTTP response to HTTPS client",
                "TLS",
            ),
            (
                Configure,
                "s3://bucket/a",
                "lookup bucket",
                "name the server",
            ),
            (Configure, "s3:b.s3.example/a", wrong, "host name"),
            (Configure, "s3:host/b", wrong, "empty place"),
            (Backup, "s3:host/b", denied, "rejected"),
            (Backup, "s3:host/b", unknown, "rejected"),
            (Backup, "s3:host/b", missing, "is gone"),
            (Restore, "s3:host/b", denied, "--preserve-env="),
            (Restore, "s3:host/b", missing, "whole URL"),
            (Restore, "/mnt/prod", wrong, "64 digits"),
        ] {
            let found = advice(purpose, address, &environment, error).unwrap();
            assert!(found.contains(expected), "{error}: {found}");
        }
        let without = |address, error| advice(Configure, address, &BTreeMap::new(), error);
        assert!(
            without("s3:host/b", denied)
                .unwrap()
                .starts_with("No credentials")
        );
        assert_eq!(without("s3:host/b", "connection refused"), None);
        assert_eq!(without("/mnt/prod", denied), None);
    }
}
