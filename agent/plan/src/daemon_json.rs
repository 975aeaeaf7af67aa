//! Reads Docker's daemon.json, and edits `dns`, `log-opts`, mirrors and the default runtime. Edits are made in the text, so
//! that the order and formatting of all other settings are kept.

pub mod mirrors;
mod runtime;

use std::net::IpAddr;
use std::ops::Range;

pub use runtime::{
    CONTAINERD_PATH, MissingGuard, Obstacle, PATH_WRAPPER, RUNTIME, RUNTIME_WRAPPER,
    START_GUARD_MISSING, finds_path_wrapper, supports_runtime,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::disks::LOG_OPTIONS;

pub const PATH: &str = "/etc/docker/daemon.json";

/// A daemon.json whose text is a JSON object.
pub struct DaemonJson {
    text: String,
    settings: Map<String, Value>,
}

/// What Swarmer adds to daemon.json.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Additions {
    /// The containers' first DNS server.
    pub server: Option<IpAddr>,
    pub log_limit: bool,
}

/// Where a top-level setting is in the text.
struct Member {
    start: usize,
    value: Range<usize>,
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
        if is_list {
            Ok(Self { text, settings })
        } else {
            Err("\"dns\" is not a list of addresses".to_owned())
        }
    }

    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.settings.get(key)
    }

    /// The containers' DNS servers.
    #[must_use]
    pub fn dns(&self) -> Vec<IpAddr> {
        let servers = self.servers().iter();
        servers
            .filter_map(|server| server.as_str()?.parse().ok())
            .collect()
    }

    fn servers(&self) -> &[Value] {
        let servers = self.get("dns").and_then(Value::as_array);
        servers.map(Vec::as_slice).unwrap_or_default()
    }

    /// Whether the user has chosen a log driver or options for it.
    #[must_use]
    pub fn has_log_settings(&self) -> bool {
        self.get("log-driver").is_some() || self.get("log-opts").is_some()
    }

    /// The text with the additions. Log settings of the user are kept.
    #[must_use]
    pub fn with(&self, additions: Additions) -> String {
        let text = if additions.log_limit && !self.has_log_settings() {
            self.with_setting("log-opts", LOG_OPTIONS)
        } else {
            self.text.clone()
        };
        match (additions.server, Self::parse(Some(&text))) {
            (Some(server), Ok(file)) => file.with_dns(server),
            _ => text,
        }
    }

    /// Whether any of the additions is still in the file as it was made.
    #[must_use]
    pub fn has_any(&self, additions: Additions) -> bool {
        (additions.server).is_some_and(|server| self.dns().contains(&server))
            || (additions.log_limit && self.own_log_limit().is_some())
    }

    /// Takes back [`Self::with`]. `original` is the text before that edit. If the user has edited the file since,
    /// only the additions are removed. `None` means that the file is to be deleted.
    #[must_use]
    pub fn without(&self, additions: Additions, original: Option<&str>) -> Option<String> {
        if Self::parse(original).is_ok_and(|before| before.with(additions) == self.text) {
            return original.map(str::to_owned);
        }
        let text = match self.own_log_limit().filter(|_| additions.log_limit) {
            Some(member) => self.replaced(self.with_comma(&member), ""),
            None => self.text.clone(),
        };
        Some(match (additions.server, Self::parse(Some(&text))) {
            (Some(server), Ok(file)) => file.without_dns(server),
            _ => text,
        })
    }

    fn without_setting(&self, key: &str) -> String {
        match self.member(key) {
            Some(member) => self.replaced(self.with_comma(&member), ""),
            None => self.text.clone(),
        }
    }

    fn own_log_limit(&self) -> Option<Member> {
        let own: Value = serde_json::from_str(LOG_OPTIONS).ok()?;
        self.member("log-opts")
            .filter(|_| self.get("log-opts") == Some(&own))
    }

    /// The text with `server` as the first DNS server.
    fn with_dns(&self, server: IpAddr) -> String {
        if self.dns().first() == Some(&server) {
            return self.text.clone();
        }
        let list = format!("[\"{server}\"]");
        if let Some(Member { value, .. }) = self.member("dns") {
            if self.servers().is_empty() {
                return self.replaced(value, &list);
            }
            let inside = value.start + 1;
            let space = self.space_at(inside);
            let gap = if space.is_empty() { " " } else { "" };
            return self.replaced(inside..inside, &format!("{space}\"{server}\",{gap}"));
        }
        self.with_setting("dns", &list)
    }

    /// The text with a new first setting.
    fn with_setting(&self, key: &str, value: &str) -> String {
        if self.settings.is_empty() {
            return format!("{{\n  \"{key}\": {value}\n}}\n");
        }
        let inside = self.space_at(0).len() + 1;
        let space = self.space_at(inside);
        self.replaced(inside..inside, &format!("{space}\"{key}\": {value},"))
    }

    fn without_dns(&self, server: IpAddr) -> String {
        let mut servers = self.servers().to_vec();
        let is_ours = |entry: &Value| entry.as_str() == Some(server.to_string().as_str());
        let (Some(member), Some(ours)) = (self.member("dns"), servers.iter().position(is_ours))
        else {
            return self.text.clone();
        };
        servers.remove(ours);
        if servers.is_empty() {
            self.replaced(self.with_comma(&member), "")
        } else {
            self.replaced(member.value, &Value::Array(servers).to_string())
        }
    }

    /// The range of a setting with the white space before it, and with one of its commas.
    fn with_comma(&self, member: &Member) -> Range<usize> {
        let before = self.text.get(..member.start).unwrap_or_default().trim_end();
        let after = member.value.end + self.space_at(member.value.end).len();
        if self.rest(after).starts_with(',') {
            before.len()..after + 1
        } else {
            before.strip_suffix(',').unwrap_or(before).len()..member.value.end
        }
    }

    /// Finds the last setting of this name, which is the one that Docker uses.
    fn member(&self, key: &str) -> Option<Member> {
        let mut found = None;
        // `at` is the position of the brace or comma before a setting.
        let mut at = self.space_at(0).len();
        while let Some((name, place)) = self.value_at(at + 1) {
            let colon = place.end + self.space_at(place.end).len();
            let (_, value) = self.value_at(colon + 1)?;
            at = value.end + self.space_at(value.end).len();
            if name == key {
                let start = place.start;
                found = Some(Member { start, value });
            }
        }
        found
    }

    fn value_at(&self, at: usize) -> Option<(Value, Range<usize>)> {
        let start = at + self.space_at(at).len();
        let mut values = serde_json::Deserializer::from_str(self.rest(start)).into_iter::<Value>();
        let value = values.next()?.ok()?;
        Some((value, start..start + values.byte_offset()))
    }

    fn rest(&self, at: usize) -> &str {
        self.text.get(at..).unwrap_or_default()
    }

    fn space_at(&self, at: usize) -> &str {
        let rest = self.rest(at);
        rest.strip_suffix(rest.trim_start()).unwrap_or_default()
    }

    fn replaced(&self, range: Range<usize>, new: &str) -> String {
        let mut text = self.text.clone();
        text.replace_range(range, new);
        text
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
                "{\r\n\t\"z\": 1,\r\n\t\"a\": {\"dns\": [\"é\"]}\r\n}",
                "{\r\n\t\"dns\": [\"10.0.0.1\"],\r\n\t\"z\": 1,\r\n\t\"a\": {\"dns\": [\"é\"]}\r\n}",
            ),
            (
                r#"{"mtu":1400,"x":"\"dns\":","dns" : ["8.8.8.8"]}"#,
                r#"{"mtu":1400,"x":"\"dns\":","dns" : ["10.0.0.1", "8.8.8.8"]}"#,
            ),
            (
                "{\"dns\": [\n  \"8.8.8.8\"\n]}",
                "{\"dns\": [\n  \"10.0.0.1\",\n  \"8.8.8.8\"\n]}",
            ),
            (r#"{"dns":null}"#, r#"{"dns":["10.0.0.1"]}"#),
            (
                r#"{"dns":[],"dns":[ ]}"#,
                r#"{"dns":[],"dns":["10.0.0.1"]}"#,
            ),
        ] {
            assert_eq!(parsed(before).with_dns(server()), after);
            assert_eq!(parsed(after).with_dns(server()), after, "a second run");
            let restored = parsed(after).without(dns(), Some(before));
            assert_eq!(restored.as_deref(), Some(before));
        }
        assert_eq!(parsed(fresh).without(dns(), None), None);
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
            (r#"{"dns": ["10.0.0.1"]}"#, "{}"),
            (
                r#"{"dns": ["9.9.9.9", "10.0.0.1"]}"#,
                r#"{"dns": ["9.9.9.9"]}"#,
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
            ("1400", "9000", r#"{"mtu":9000}"#),
            (
                "16m",
                "1g",
                r#"{"log-opts": {"max-size": "1g", "max-file": "3"},"mtu":1400}"#,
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
