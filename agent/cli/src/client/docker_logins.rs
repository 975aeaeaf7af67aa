//! The logins for registries that `docker login` has stored on this machine, as Docker's API takes them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde::Deserialize;
use serde_json::{Value, json};
use swarmer_core::config::Secret;

use crate::failure::Failure;
use crate::text_file;

/// Docker Hub's name in this file, for ever.
const HUB: &str = "https://index.docker.io/v1/";

/// `~/.docker/config.json`, as far as it is about logins.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Stored {
    auths: BTreeMap<String, Login>,
    /// A program for each registry that keeps its login.
    cred_helpers: BTreeMap<String, String>,
    /// The program for all others.
    creds_store: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Login {
    /// `user:password` in base64.
    auth: Option<Secret>,
    identitytoken: Option<Secret>,
}

/// What a helper prints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    username: String,
    secret: Secret,
}

/// Those of `hosts` that have one.
pub(crate) fn of(hosts: &BTreeSet<String>) -> Result<BTreeMap<String, Secret>, Failure> {
    if hosts.is_empty() {
        return Ok(BTreeMap::new());
    }
    let directory = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
    let directory =
        directory.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".docker")));
    let Some(path) = directory.map(|directory| directory.join("config.json")) else {
        return Ok(BTreeMap::new());
    };
    let text = match text_file::load(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) => return Err(Failure::file("read", path.display(), error)),
    };
    let stored: Stored = serde_json::from_str(&text).map_err(|error| {
        Failure::new(
            format!("cannot parse {}: {error}", path.display()),
            "Fix that file, or delete it and run `docker login` again.",
        )
    })?;
    let found = hosts.iter().filter_map(|host| {
        let login = stored.login(host)?;
        Some((host.clone(), URL_SAFE.encode(login.to_string()).into()))
    });
    Ok(found.collect())
}

impl Stored {
    fn login(&self, host: &str) -> Option<Value> {
        let names = match host {
            "docker.io" => vec![HUB.to_owned(), "docker.io".to_owned()],
            host => vec![
                host.to_owned(),
                format!("https://{host}"),
                format!("https://{host}/"),
                format!("http://{host}"),
            ],
        };
        names.iter().find_map(|name| {
            let helper = self.cred_helpers.get(name).or(self.creds_store.as_ref());
            let from_helper = helper.and_then(|helper| ask(helper, name));
            from_helper.or_else(|| self.auths.get(name)?.value(name))
        })
    }
}

impl Login {
    fn value(&self, server: &str) -> Option<Value> {
        let both = STANDARD.decode(self.auth.as_ref()?.expose()).ok()?;
        let both = String::from_utf8(both).ok()?;
        let (user, password) = both.trim_end_matches('\0').split_once(':')?;
        Some(json!({
            "username": user,
            "password": password,
            "identitytoken": self.identitytoken,
            "serveraddress": server,
        }))
    }
}

/// `None`: the helper has none, or is not there.
fn ask(helper: &str, server: &str) -> Option<Value> {
    let mut helper = Command::new(format!("docker-credential-{helper}"))
        .arg("get")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    helper.stdin.take()?.write_all(server.as_bytes()).ok()?;
    let answer = helper.wait_with_output().ok()?;
    let answer: Answer = serde_json::from_slice(&answer.stdout).ok()?;
    Some(match answer.username.as_str() {
        "<token>" => json!({ "identitytoken": answer.secret, "serveraddress": server }),
        user => json!({ "username": user, "password": answer.secret, "serveraddress": server }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_registry_has_its_login_under_its_usual_names() {
        let both = STANDARD.encode("ann:a:b");
        let stored = json!({ "auths": {
            "https://index.docker.io/v1/": { "auth": both },
            "https://ghcr.io": { "auth": both },
            "empty.example": {},
        }, "HttpHeaders": {} });
        let stored: Stored = serde_json::from_value(stored).unwrap();
        for host in ["docker.io", "ghcr.io"] {
            let login = stored.login(host).unwrap();
            assert_eq!(
                (&login["username"], &login["password"]),
                (&"ann".into(), &"a:b".into())
            );
        }
        assert_eq!(stored.login("empty.example"), None);
        assert_eq!(stored.login("quay.io"), None);
    }
}
