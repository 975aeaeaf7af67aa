//! Masks a container's secrets in text that may quote them, such as the output of its health check (T11, T16).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use regex::{Captures, Regex};
use serde_json::Value;
use swarmer_core::model::CheckDefinition;
pub use swarmer_core::model::text::HIDDEN;
use swarmer_core::model::url::SecretUrl;

use super::credentials::{begins_with_port, is_credential, query, url_password};
use super::json::{container_spec, entries, string};
use super::labels::{IMAGE_LABEL, STACK_LABEL};
use super::stack::Stack;
use super::views::ContainerSpecView;
use crate::spec::Task;

/// Output is masked with this many more bytes than are kept, so that its limit does not cut a secret in two.
pub const MARGIN: usize = 1024;
/// A shorter value may be an ordinary word, so it is masked only after its variable's name.
pub const SHORTEST_SECRET: usize = 6;

/// The labels whose values are shown. Any other label may hold a password.
pub(crate) const PUBLIC_LABELS: [&str; 7] = [
    STACK_LABEL,
    IMAGE_LABEL,
    "swarmer.host",
    "swarmer.port",
    "swarmer.cron",
    "swarmer.cron.timezone",
    "swarmer.cron.timeout",
];

/// The forms in which any text can have a secret.
struct Patterns {
    /// The user and password of a URL.
    url_user: Regex,
    /// The same for a password with a slash or a space. A port and a path with `@` look alike.
    url_user_unescaped: Regex,
    url_query: Regex,
    /// Docker's error for a failed mount quotes all of its options.
    mount_options: Regex,
    /// `PASSWORD: value` and `password=value`, but not the end of a path. Without quotes, the value fills the line.
    password: Regex,
    /// A line of `env` has no quotes, so its value may contain spaces.
    variable_line: Regex,
}

static PATTERNS: LazyLock<Option<Patterns>> = LazyLock::new(|| {
    let announcement = [
        r#"[\w.-]*(?:passw(?:or)?d|passphrase)\d*(?:\x1b\[[\d;]*m)*\\?["']? ?[:=][ \t]*"#,
        r"pass\d*=",
        r"--[\w-]*passw(?:or)?d[ \t]+",
        r"[\w-]*authorization: *(?:bearer|basic) +",
    ]
    .join("|");
    let value = r#""(?:[^"\\\n]|\\.)*"|'[^'\n]*'|\\"[^"\n]*"|(\(hidden\)|YES\)|NO\))|\S.*"#;
    let password = format!(r#"(?i)((?:^|[\s"'{{,;(\[])(?:{announcement}))({value})"#);
    Some(Patterns {
        url_user: Regex::new(r#"://[^\s"/]+@"#).ok()?,
        url_user_unescaped: Regex::new(r#"://[^\s"/:]*:([^\s"]*/[^\s"]*|[^\d\s"@][^\n"@]*)@"#)
            .ok()?,
        url_query: Regex::new(r#"(://[^\s"?]+)\?[^\s"]*[^\s":,.)]"#).ok()?,
        mount_options: Regex::new(r#"(mount [^\n"]*?, data: )[^\n"]*: "#).ok()?,
        password: Regex::new(&password).ok()?,
        variable_line: Regex::new(r"(?m)^([A-Z0-9_]*PASS(?:W(?:OR)?D|PHRASE)?\d*=).+").ok()?,
    })
});

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets {
    /// `NAME=value` for each environment variable.
    assignments: BTreeSet<String>,
    /// The values that look like credentials. The longest comes first, because a URL may contain a password.
    values: BTreeSet<(Reverse<usize>, String)>,
    /// Some secrets could not be read, so any text may contain one.
    is_incomplete: bool,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secrets(..)")
    }
}

pub(crate) fn variables(container: &Value) -> impl Iterator<Item = (&str, &str)> {
    let entries = ContainerSpecView(container).env();
    entries.filter_map(|entry| entry.split_once('='))
}

impl Secrets {
    /// `inspect` is the output of `docker inspect`. `files` are the contents of the container's Docker secrets, or
    /// `None` if they cannot be read.
    pub fn of_container(inspect: &Value, files: Option<&[Vec<u8>]>) -> Self {
        let mut secrets = Self {
            is_incomplete: files.is_none(),
            ..Self::default()
        };
        secrets.add(inspect, &inspect["Config"]);
        secrets.add_mounts(&inspect["HostConfig"]);
        for content in files.unwrap_or_default() {
            secrets.add_file(content);
        }
        secrets
    }

    /// The secrets in a task's own specification, which its service may have replaced long ago.
    pub fn of_task(task: &Task) -> Self {
        let mut secrets = Self::default();
        secrets.add(task, task.container().0);
        secrets
    }

    /// Adds the secrets in a stack's services, and the contents of its Docker secrets.
    pub fn add_stack(&mut self, stack: &Stack) {
        for spec in stack.services.values() {
            self.add(spec, container_spec(spec));
        }
        for file in stack.secrets.values() {
            self.add_file(&file.content);
        }
    }

    /// Adds each line of a secret file, and the credentials in lines such as `password: value`.
    pub fn add_file(&mut self, content: &[u8]) {
        for line in String::from_utf8_lossy(content).lines().map(str::trim) {
            let setting = line.split_once(['=', ':']);
            let setting = setting.filter(|(name, value)| is_credential(name, value));
            let value = setting.map(|(_, value)| value.trim_matches([' ', '"', '\'', ',']));
            self.extend([line].into_iter().chain(value).chain(url_password(line)));
        }
    }

    /// Adds the password in a URL, as it is written there and as a server gets it.
    pub fn add_url(&mut self, url: &str) {
        if let Some(password) = url_password(url) {
            let decoded = percent_decode_str(password).decode_utf8_lossy();
            self.extend([password, &decoded].into_iter());
        }
    }

    /// Values that are known to be secret. Each line counts by itself.
    pub fn of_values<'v>(values: impl Iterator<Item = &'v str>) -> Self {
        let mut secrets = Self::default();
        secrets.extend(values.flat_map(str::lines).map(str::trim));
        secrets
    }

    /// The values of those variables that look like credentials.
    pub fn of_variables<'v>(variables: impl Iterator<Item = (&'v String, &'v String)>) -> Self {
        let credentials = variables.filter(|(name, value)| is_credential(name, value));
        Self::of_values(credentials.map(|(_, value)| value.as_str()))
    }

    /// `owner` has a `Name` and `Labels`, and `container` has an `Image`, `Env` and `Labels`.
    pub(crate) fn add(&mut self, owner: &Value, container: &Value) {
        let assigned = variables(container).filter(|(_, value)| !value.is_empty());
        self.assignments
            .extend(assigned.map(|(name, value)| format!("{name}={value}")));
        let labels = [&owner["Labels"], ContainerSpecView(container).labels()];
        let labels = labels.into_iter().filter_map(Value::as_object).flatten();
        let labels = labels.map(|(name, value)| (name.as_str(), string(value)));
        let labels = labels.filter(|(name, _)| !PUBLIC_LABELS.contains(name));
        let values = variables(container).chain(labels);
        let credentials = values.filter(|(name, value)| is_credential(name, value));
        let parts = credentials.flat_map(|(_, value)| value.lines().chain(url_password(value)));
        // Masking a part of the service's name or image would reveal the value.
        let public = [string(&owner["Name"]), ContainerSpecView(container).image()];
        self.extend(parts.filter(|part| !public.iter().any(|name| name.contains(part))));
        self.add_mounts(container);
    }

    /// Adds the credentials among the options of volume drivers. The option `o` is itself a list of options.
    fn add_mounts(&mut self, container: &Value) {
        for mount in ContainerSpecView(container).mounts() {
            let options = entries(&mount.driver_config()["Options"]);
            let options = options.map(|(name, value)| (name, string(value)));
            let options = options.flat_map(|(name, value)| {
                let listed = value.split(',').filter_map(|option| option.split_once('='));
                listed.chain((name != "o").then_some((name, value)))
            });
            for (name, value) in options.filter(|(name, value)| is_credential(name, value)) {
                self.assignments.insert(format!("{name}={value}"));
                self.extend([value].into_iter().chain(url_password(value)));
            }
        }
    }

    /// Adds the values in a check's query, which its response may repeat.
    pub fn add_query(&mut self, url: &str) {
        self.extend(query(url).map(|(_, value)| value));
    }

    fn extend<'v>(&mut self, values: impl Iterator<Item = &'v str>) {
        let long = values.filter(|value| value.len() >= SHORTEST_SECRET);
        self.values
            .extend(long.map(|value| (Reverse(value.len()), value.to_owned())));
    }

    /// Masks a check's URL or path. A query such as `?full=1` stays readable.
    pub(crate) fn mask_check_url(&self, url: &str) -> String {
        let is_secret = |(name, value): (&str, &str)| {
            value.len() >= SHORTEST_SECRET || is_credential(name, value)
        };
        let url = &SecretUrl::new(url).to_string();
        match url.split_once('?') {
            Some((path, _)) if query(url).any(is_secret) => format!("{}?{HIDDEN}", self.mask(path)),
            Some((path, query)) => format!("{}?{query}", self.mask(path)),
            None => self.mask(url),
        }
    }

    /// Masks the public definition of a check that an agent runs. The probe has its own copy of these values.
    pub fn mask_check(&self, definition: &mut CheckDefinition) {
        definition.http = self.mask_check_url(&definition.http);
        let headers = definition
            .header
            .iter_mut()
            .flat_map(|(name, values)| values.iter_mut().map(|value| (name.as_str(), value)));
        for (name, value) in headers.chain([("", &mut definition.body)]) {
            if !value.is_empty() && is_credential(name, value) {
                HIDDEN.clone_into(value);
            }
        }
    }

    /// Masks only the known values, for a reader who may see everything else.
    pub fn mask_values(&self, text: &str) -> String {
        if self.is_incomplete && !text.is_empty() {
            return HIDDEN.to_owned();
        }
        let mut text = text.to_owned();
        for (_, secret) in &self.values {
            if text.contains(secret) {
                text = text.replace(secret, HIDDEN);
            }
        }
        text
    }

    pub fn mask(&self, text: &str) -> String {
        let mut text = self.mask_values(text);
        if text.contains('=') {
            // Of two values that begin alike, the longer one comes first.
            for assignment in self.assignments.iter().rev() {
                mask_assignment(&mut text, assignment);
            }
        }
        mask_urls(&mask_passwords(&text))
    }
}

/// Masks the value wherever the text has `NAME=value` as a whole word.
fn mask_assignment(text: &mut String, assignment: &str) {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let value_at = assignment.find('=').map_or(0, |at| at + 1);
    let starts: Vec<usize> = text.match_indices(assignment).map(|(at, _)| at).collect();
    for start in starts.into_iter().rev() {
        let end = start + assignment.len();
        if !text[..start].ends_with(is_word) && !text[end..].starts_with(is_word) {
            text.replace_range(start + value_at..end, HIDDEN);
        }
    }
}

/// Masks the passwords that a text announces as such, although nobody has told the cluster about them.
pub(crate) fn mask_passwords(text: &str) -> String {
    let Some(patterns) = PATTERNS.as_ref() else {
        return HIDDEN.to_owned();
    };
    let text = patterns
        .mount_options
        .replace_all(text, format!("${{1}}{HIDDEN}: "));
    let text = patterns
        .variable_line
        .replace_all(&text, format!("${{1}}{HIDDEN}"));
    let masked = patterns
        .password
        .replace_all(&text, |found: &Captures<'_>| {
            let value = &found[2];
            // MySQL's error says only whether a password was sent.
            let is_harmless = found.get(3).is_some() || value.trim_matches(['\\', '"']) == HIDDEN;
            format!("{}{}", &found[1], if is_harmless { value } else { HIDDEN })
        });
    masked.into_owned()
}

pub(crate) fn mask_urls(text: &str) -> String {
    if !text.contains("://") {
        return text.to_owned();
    }
    let Some(patterns) = PATTERNS.as_ref() else {
        return HIDDEN.to_owned();
    };
    let hidden_user = format!("://{HIDDEN}@");
    let text = patterns
        .url_user_unescaped
        .replace_all(text, |found: &Captures<'_>| {
            if begins_with_port(&found[1]) {
                found[0].to_owned()
            } else {
                hidden_user.clone()
            }
        });
    let text = patterns.url_user.replace_all(&text, &hidden_user);
    // The parenthesis of a value that is masked already would be left behind.
    let text = patterns
        .url_query
        .replace_all(&text, format!("${{1}}?{HIDDEN}"));
    text.replace(&format!("?{HIDDEN})"), &format!("?{HIDDEN}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn t16_announced_passwords_are_masked_without_knowing_them() {
        for (text, expected) in [
            (
                "GENERATED ROOT PASSWORD: a,b'c ok",
                "GENERATED ROOT PASSWORD: (hidden)",
            ),
            (
                r#"{"db_password": "a b", "n": 1}"#,
                r#"{"db_password": (hidden), "n": 1}"#,
            ),
            (
                "password=(hidden) new_password=a b",
                "password=(hidden) new_password=(hidden)",
            ),
            (
                "at redis://app:a b@db, for me@x",
                "at redis://(hidden)@db, for me@x",
            ),
            (
                r#"{"password": "a \"b c", "n": 1}"#,
                r#"{"password": (hidden), "n": 1}"#,
            ),
            (
                "\x1b[1mpassword\x1b[0m=\x1b[32ma",
                "\x1b[1mpassword\x1b[0m=(hidden)",
            ),
            ("Authorization: Bearer a", "Authorization: Bearer (hidden)"),
            ("mysql --password a -u root", "mysql --password (hidden)"),
            ("user=a,pass=b", "user=a,pass=(hidden)"),
            ("password='a b' host=db", "password=(hidden) host=db"),
            ("DB_PASSWORD=a b c\nA=1", "DB_PASSWORD=(hidden)\nA=1"),
            ("redis://app:a@b/c@db:6379/0", "redis://(hidden)@db:6379/0"),
            ("smtp://me@x.org:a/b@mail", "smtp://(hidden)@mail"),
            ("redis://app:a/b+c@db:6379/0", "redis://(hidden)@db:6379/0"),
            (
                "mount //nas/a:/var/lib/x, data: user=a,password2=b c,vers=3.0: no such device",
                "mount //nas/a:/var/lib/x, data: (hidden): no such device",
            ),
        ] {
            assert_eq!(Secrets::default().mask(text), expected);
            assert_eq!(Secrets::default().mask(expected), expected);
        }
        for harmless in [
            "open /run/secrets/db_password: no such file",
            "Access denied for user 'a' (using password: YES)",
            "https://registry:5000/shop/web@sha256:0a",
            "password authentication failed",
            "http://db:5432 has refused me@x",
        ] {
            assert_eq!(Secrets::default().mask(harmless), harmless);
        }
    }

    #[test]
    fn t16_a_container_s_output_loses_everything_secret_that_it_was_given() {
        let options = json!({ "o": "username=scanner,pass=Sesame4711", "device": "//nas/scans" });
        let mount = json!({ "VolumeOptions": { "DriverConfig": { "Options": options } } });
        let inspect = json!({ "HostConfig": { "Mounts": [mount] } });
        let files = [
            b"whole-line\r\n".to_vec(),
            b"API_KEY='in-a-setting'".to_vec(),
        ];
        let secrets = Secrets::of_container(&inspect, Some(&files));
        assert_eq!(
            secrets.mask("scanner Sesame4711 whole-line in-a-setting //nas/scans"),
            "scanner (hidden) (hidden) (hidden) //nas/scans"
        );
        assert_eq!(Secrets::of_container(&inspect, None).mask("ok"), HIDDEN);
    }

    #[test]
    fn a_check_s_definition_hides_a_password_with_reserved_characters() {
        for (url, shown) in [
            ("http://user:pa/ss@host/", "http://(hidden)@host/"),
            ("http://user:pa?ss@host/", "http://(hidden)"),
        ] {
            let masked = Secrets::default().mask_check_url(url);
            assert_eq!(masked, shown);
        }
    }

    #[test]
    fn the_password_of_a_proxy_is_masked_in_both_spellings() {
        let mut secrets = Secrets::default();
        secrets.add_url("http://svc:open%20sesame@proxy:3128");
        let masked = secrets.mask_values("svc:open%20sesame@proxy, open sesame");
        assert_eq!(masked, "svc:(hidden)@proxy, (hidden)");
    }
}
