//! Masks a container's secrets in text that may quote them, such as the output of its health check (T11, T16).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;
use swarmer_core::model::CheckDefinition;

use super::credentials::{is_credential, query, url_password};
use super::json::string;
use super::labels::{IMAGE_LABEL, STACK_LABEL};
use super::views::ContainerSpecView;

/// Replaces a masked value.
pub const HIDDEN: &str = "(hidden)";
/// Output is masked with this many more bytes than are kept, so that its limit does not cut a secret in two.
pub const MARGIN: usize = 1024;
/// A shorter value may be an ordinary word, so it is masked only after its variable's name.
const SHORTEST_SECRET: usize = 6;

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

/// Matches the user and password of a URL.
static URL_USER: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r#"://[^\s"/]+@"#).ok());
/// Matches a URL with its query.
static URL_QUERY: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(://[^\s"?]+)\?[^\s"]*[^\s":,.)]"#).ok());

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secrets {
    /// `NAME=value` for each environment variable.
    assignments: BTreeSet<String>,
    /// The values that look like credentials. The longest comes first, because a URL may contain a password.
    values: BTreeSet<(Reverse<usize>, String)>,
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
    /// `inspect` is the output of `docker inspect`.
    #[must_use]
    pub fn of_container(inspect: &Value) -> Self {
        let mut secrets = Self::default();
        secrets.add(inspect, &inspect["Config"]);
        secrets
    }

    /// Values that are known to be secret. Each line counts by itself.
    #[must_use]
    pub fn of_values<'v>(values: impl Iterator<Item = &'v str>) -> Self {
        let mut secrets = Self::default();
        secrets.extend(values.flat_map(str::lines).map(str::trim));
        secrets
    }

    /// The values of those variables that look like credentials.
    #[must_use]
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

    #[must_use]
    pub fn mask(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (_, secret) in &self.values {
            if text.contains(secret) {
                text = text.replace(secret, HIDDEN);
            }
        }
        if text.contains('=') {
            // Of two values that begin alike, the longer one comes first.
            for assignment in self.assignments.iter().rev() {
                mask_assignment(&mut text, assignment);
            }
        }
        mask_urls(&text)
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

pub(crate) fn mask_urls(text: &str) -> String {
    if !text.contains("://") {
        return text.to_owned();
    }
    let (Some(user), Some(query)) = (URL_USER.as_ref(), URL_QUERY.as_ref()) else {
        return HIDDEN.to_owned();
    };
    let text = user.replace_all(text, format!("://{HIDDEN}@"));
    // The parenthesis of a value that is masked already would be left behind.
    let text = query.replace_all(&text, format!("${{1}}?{HIDDEN}"));
    text.replace(&format!("?{HIDDEN})"), &format!("?{HIDDEN}"))
}
