//! Edits `registry-mirrors`, which can have mirrors of both the site settings and the administrator.

use serde_json::Value;

use super::DaemonJson;

const KEY: &str = "registry-mirrors";

impl DaemonJson {
    /// The mirrors that are not among Swarmer's `own`.
    #[must_use]
    pub fn foreign_mirrors(&self, own: &[String]) -> Vec<String> {
        let mut mirrors = self.mirrors();
        mirrors.retain(|mirror| !own.contains(mirror));
        mirrors
    }

    /// The text with exactly these mirrors.
    #[must_use]
    pub fn with_mirrors(&self, mirrors: &[String]) -> String {
        let list = Value::from(mirrors).to_string();
        match self.member(KEY) {
            _ if self.mirrors() == mirrors => self.text.clone(),
            _ if mirrors.is_empty() => self.without_setting(KEY),
            Some(member) => self.replaced(member.value, &list),
            None => self.with_setting(KEY, &list),
        }
    }

    fn mirrors(&self) -> Vec<String> {
        let listed = self.get(KEY).and_then(Value::as_array);
        let listed = listed.into_iter().flatten().filter_map(Value::as_str);
        listed.map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_administrator_s_settings_survive_our_mirror() {
        let own = ["https://ours".to_owned()];
        for (before, expected) in [
            ("{\n  \"debug\": true\n}\n", vec!["https://ours"]),
            (
                r#"{"registry-mirrors": ["https://theirs"], "debug": true}"#,
                vec!["https://ours", "https://theirs"],
            ),
        ] {
            let file = DaemonJson::parse(Some(before)).unwrap();
            let added = file.with_mirrors(&[own.to_vec(), file.foreign_mirrors(&[])].concat());
            let added = DaemonJson::parse(Some(&added)).unwrap();
            assert_eq!(added.mirrors(), expected);
            assert_eq!(added.with_mirrors(&added.foreign_mirrors(&own)), before);
        }
    }
}
