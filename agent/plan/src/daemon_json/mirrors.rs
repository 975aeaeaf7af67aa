//! Edits the lists for mirrors, which can have entries of both the site settings and the administrator.

use serde_json::Value;

use super::DaemonJson;

/// A list in daemon.json, and the flag of dockerd that rules it out.
pub type MirrorList = (&'static str, &'static str);
pub const MIRRORS: MirrorList = ("registry-mirrors", "--registry-mirror");
/// Before Docker 28, builds speak TLS to an `http://` mirror unless its host is in this list.
pub const INSECURE_REGISTRIES: MirrorList = ("insecure-registries", "--insecure-registry");

impl DaemonJson {
    /// The entries of a list that are not among Swarmer's `own`.
    pub fn foreign_entries(&self, key: &str, own: &[String]) -> Vec<String> {
        let listed = self.get(key).and_then(Value::as_array);
        let listed = listed.into_iter().flatten().filter_map(Value::as_str);
        listed
            .map(str::to_owned)
            .filter(|entry| !own.contains(entry))
            .collect()
    }

    /// The text in which the list has exactly these entries.
    pub fn with_entries(&self, key: &str, entries: &[String]) -> String {
        if self.foreign_entries(key, &[]) == entries {
            self.text.clone()
        } else if entries.is_empty() {
            self.without_setting(key)
        } else {
            self.with_setting(key, &Value::from(entries).to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_administrator_s_settings_survive_our_mirror() {
        let own = ["https://ours".to_owned()];
        let (key, _) = MIRRORS;
        for (before, expected) in [
            ("{\n  \"debug\": true\n}\n", vec!["https://ours"]),
            (
                "{\n  \"registry-mirrors\": [\"https://theirs\"],\n  \"debug\": true\n}\n",
                vec!["https://ours", "https://theirs"],
            ),
        ] {
            let file = DaemonJson::parse(Some(before)).unwrap();
            let added = file.with_entries(
                key,
                &[own.to_vec(), file.foreign_entries(key, &[])].concat(),
            );
            let added = DaemonJson::parse(Some(&added)).unwrap();
            assert_eq!(added.foreign_entries(key, &[]), expected);
            assert_eq!(
                added.with_entries(key, &added.foreign_entries(key, &own)),
                before
            );
        }
    }
}
