//! Reads Docker's daemon.json, and edits `dns`, `log-opts`, mirrors and the default runtime. An edit reformats the top
//! level. The other settings keep their order and the text of their values.

pub mod mirrors;
mod runtime;

use std::net::IpAddr;

use indexmap::IndexMap;
pub use runtime::{
    CONTAINERD_PATH, MissingGuard, Obstacle, PATH_WRAPPER, RUNTIME, RUNTIME_WRAPPER,
    START_GUARD_MISSING, finds_path_wrapper, supports_runtime,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use crate::disks::LOG_OPTIONS;

pub const PATH: &str = "/etc/docker/daemon.json";

/// A daemon.json whose text is a JSON object.
pub struct DaemonJson {
    text: String,
    settings: Map<String, Value>,
    members: Members,
}

/// What Swarmer adds to daemon.json.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Additions {
    /// The containers' first DNS server.
    pub server: Option<IpAddr>,
    pub log_limit: bool,
}

/// The members of a JSON object in their order, each with the text of its value.
type Members = IndexMap<String, String>;

fn parse_members(object: &str) -> serde_json::Result<Members> {
    let raw: IndexMap<String, &RawValue> = serde_json::from_str(object)?;
    let members = raw.into_iter().map(|(key, value)| (key, value.to_string()));
    Ok(members.collect())
}

/// The text of an object whose closing brace is indented by `indent`.
fn object_text(members: &Members, indent: &str) -> String {
    let lines: Vec<String> = members
        .iter()
        .map(|(key, value)| format!("\n{indent}  {}: {value}", json!(key)))
        .collect();
    format!("{{{}\n{indent}}}", lines.join(","))
}

impl DaemonJson {
    /// A missing or empty file has no settings. The error never quotes the file, which can contain
    /// a proxy's password.
    pub fn parse(text: Option<&str>) -> Result<Self, String> {
        let text = text.filter(|text| !text.trim().is_empty());
        let text = text.unwrap_or("{}\n").to_owned();
        let settings = match serde_json::from_str(&text) {
            Ok(Value::Object(settings)) => settings,
            Ok(_) => return Err("it is not a JSON object".to_owned()),
            Err(error) => return Err(error.to_string()),
        };
        let is_list = match settings.get("dns") {
            None | Some(Value::Null) => true,
            Some(Value::Array(servers)) => servers.iter().all(Value::is_string),
            Some(_) => false,
        };
        if !is_list {
            return Err("\"dns\" is not a list of addresses".to_owned());
        }
        let members = parse_members(&text).map_err(|error| error.to_string())?;
        Ok(Self {
            text,
            settings,
            members,
        })
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn get(&self, key: &str) -> Option<&Value> {
        self.settings.get(key)
    }

    /// The containers' DNS servers.
    pub fn dns(&self) -> Vec<IpAddr> {
        let servers = self.servers().iter();
        servers
            .filter_map(|server| server.as_str()?.parse().ok())
            .collect()
    }

    fn servers(&self) -> &[Value] {
        let servers = self.get("dns").and_then(Value::as_array);
        servers.map_or_default(Vec::as_slice)
    }

    /// Whether the user has chosen a log driver or options for it.
    pub fn has_log_settings(&self) -> bool {
        self.get("log-driver").is_some() || self.get("log-opts").is_some()
    }

    /// The text with the additions. Log settings of the user are kept.
    pub fn with(&self, additions: Additions) -> String {
        self.edit(|members| {
            if let Some(server) = additions.server
                && self.dns().first() != Some(&server)
            {
                let mut servers = self.servers().to_vec();
                servers.insert(0, json!(server));
                members.insert("dns".to_owned(), json!(servers).to_string());
            }
            if additions.log_limit && !self.has_log_settings() {
                members.insert("log-opts".to_owned(), LOG_OPTIONS.to_owned());
            }
        })
    }

    /// Whether any of the additions is still in the file as it was made.
    pub fn has_any(&self, additions: Additions) -> bool {
        (additions.server).is_some_and(|server| self.dns().contains(&server))
            || (additions.log_limit && self.has_own_log_limit())
    }

    /// Takes back [`Self::with`]. `original` is the text before that edit. If the user has changed a setting since,
    /// only the additions are removed. `None` means that the file is to be deleted.
    pub fn without(&self, additions: Additions, original: Option<&str>) -> Option<String> {
        let added = Self::parse(original).and_then(|file| Self::parse(Some(&file.with(additions))));
        if added.is_ok_and(|added| added.settings == self.settings) {
            return original.map(str::to_owned);
        }
        Some(self.edit(|members| {
            if additions.log_limit && self.has_own_log_limit() {
                members.shift_remove("log-opts");
            }
            let mut servers = self.servers().to_vec();
            if let Some(server) = additions.server
                && let Some(ours) = servers.iter().position(|entry| *entry == json!(server))
            {
                servers.remove(ours);
                if servers.is_empty() {
                    members.shift_remove("dns");
                } else {
                    members.insert("dns".to_owned(), json!(servers).to_string());
                }
            }
        }))
    }

    fn has_own_log_limit(&self) -> bool {
        serde_json::from_str::<Value>(LOG_OPTIONS)
            .is_ok_and(|own| self.get("log-opts") == Some(&own))
    }

    fn with_setting(&self, key: &str, value: &str) -> String {
        self.edit(|members| {
            members.insert(key.to_owned(), value.to_owned());
        })
    }

    fn without_setting(&self, key: &str) -> String {
        self.edit(|members| {
            members.shift_remove(key);
        })
    }

    /// The text after `change`. A file in which nothing changes is not reformatted.
    fn edit(&self, change: impl FnOnce(&mut Members)) -> String {
        let mut members = self.members.clone();
        change(&mut members);
        if members == self.members {
            self.text.clone()
        } else {
            object_text(&members, "") + "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server() -> IpAddr {
        "10.0.0.1".parse().unwrap()
    }

    fn dns() -> Additions {
        Additions {
            server: Some(server()),
            log_limit: false,
        }
    }

    fn parsed(text: &str) -> DaemonJson {
        DaemonJson::parse(Some(text)).unwrap()
    }

    #[test]
    fn the_server_is_added_and_everything_else_is_kept() {
        let fresh = "{\n  \"dns\": [\"10.0.0.1\"]\n}\n";
        for (before, after) in [
            ("", fresh),
            (" { } ", fresh),
            (
                "{\r\n\t\"z\": 1.50,\r\n\t\"a\": {\"dns\": [\"é\"], \"b\": 1}\r\n}",
                "{\n  \"z\": 1.50,\n  \"a\": {\"dns\": [\"é\"], \"b\": 1},\n  \"dns\": [\"10.0.0.1\"]\n}\n",
            ),
            (
                r#"{"dns" : ["8.8.8.8"],"\"x":1}"#,
                "{\n  \"dns\": [\"10.0.0.1\",\"8.8.8.8\"],\n  \"\\\"x\": 1\n}\n",
            ),
            (r#"{"dns":null}"#, fresh),
            (r#"{"dns":["8.8.8.8"],"dns":[ ]}"#, fresh),
            (r#"{"dns":["10.0.0.1"]}"#, r#"{"dns":["10.0.0.1"]}"#),
        ] {
            assert_eq!(parsed(before).with(dns()), after);
            assert_eq!(parsed(after).with(dns()), after, "a second run");
            let restored = parsed(after).without(dns(), Some(before));
            assert_eq!(restored.as_deref(), Some(before));
        }
        assert_eq!(parsed(fresh).without(dns(), None), None);
    }

    #[test]
    fn undo_restores_the_original_text_whatever_the_layout_of_the_edit() {
        let original = r#"{"mtu":1400}"#;
        let edited_by_0_7 = parsed(r#"{"dns": ["10.0.0.1"],"mtu":1400}"#);
        let restored = edited_by_0_7.without(dns(), Some(original));
        assert_eq!(restored.as_deref(), Some(original));
    }

    #[test]
    fn undo_keeps_what_the_user_changed_since() {
        for (edited, restored) in [
            (
                "{\n  \"dns\": [\"10.0.0.1\"],\n  \"debug\": true\n}\n",
                "{\n  \"debug\": true\n}\n",
            ),
            (
                "{\n  \"debug\": true,\n  \"dns\": [\"10.0.0.1\"]\n}\n",
                "{\n  \"debug\": true\n}\n",
            ),
            (
                r#"{"dns": ["9.9.9.9", "10.0.0.1"]}"#,
                "{\n  \"dns\": [\"9.9.9.9\"]\n}\n",
            ),
            (r#"{"dns": ["9.9.9.9"]}"#, r#"{"dns": ["9.9.9.9"]}"#),
        ] {
            let text = parsed(edited).without(dns(), None);
            assert_eq!(text.as_deref(), Some(restored));
        }
    }

    #[test]
    fn the_log_limit_never_replaces_or_removes_a_setting_of_the_user() {
        let both = Additions {
            log_limit: true,
            ..dns()
        };
        for (before, size) in [
            ("", Some("16m")),
            (r#"{"mtu": 1400}"#, Some("16m")),
            (r#"{"log-driver": "journald"}"#, None),
            (r#"{"log-opts": {"max-size": "7m"}}"#, Some("7m")),
        ] {
            let after = parsed(&parsed(before).with(both));
            let found = after.get("log-opts").and_then(|it| it["max-size"].as_str());
            assert_eq!((found, after.dns()), (size, vec![server()]), "{before}");
            assert_eq!(after.without(both, Some(before)).as_deref(), Some(before));
        }
        let added = parsed(r#"{"mtu":1400}"#).with(both);
        for (from, to, restored) in [
            ("1400", "9000", "{\n  \"mtu\": 9000\n}\n"),
            (
                "16m",
                "1g",
                "{\n  \"mtu\": 1400,\n  \"log-opts\": {\"max-size\": \"1g\", \"max-file\": \"3\"}\n}\n",
            ),
        ] {
            let text = parsed(&added.replace(from, to)).without(both, None);
            assert_eq!(text.as_deref(), Some(restored));
        }
    }

    #[test]
    fn an_invalid_file_is_refused_without_quoting_it() {
        for (text, expected) in [
            ("{\n\"a\": \"secret\",\n}", "line 3"),
            ("\"secret\"", "not a JSON object"),
            (r#"{"dns": "secret"}"#, "not a list"),
        ] {
            let error = DaemonJson::parse(Some(text)).err().unwrap();
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
