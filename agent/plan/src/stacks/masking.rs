//! Masks the values in a deploy plan that may be secret.
//!
//! Free text, such as variables, labels and commands, is shown only if a Compose file is known to contain it
//! literally and it does not look like a credential. The structure of a service stays readable even if it comes
//! from a variable: its image, ports, mounts, networks, its schedule, and the numbers and constraints under `deploy`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::stack_changes::{Change, StackPlan, is_command, service_changes};
use crate::spec::credentials::is_credential;
use crate::spec::job_labels;
pub use crate::spec::mask::HIDDEN;
use crate::spec::mask::mask_passwords;
use crate::spec::stack::{KeyPath, Stack};

/// How a plan shows a variable without a value, and one with an empty value.
const NO_VALUE: [&str; 2] = ["(none)", "\"\""];
/// In the text of a mount, the volume's own options begin with one of these.
const VOLUME_OPTIONS: [&str; 2] = [" DriverConfig=", " Labels="];
/// A shorter value is masked in a message only where it is quoted, because it may be an ordinary word.
const SHORTEST_UNQUOTED: usize = 6;

/// Masks old and new values in the plan's changes, and in the problems that quote them.
///
/// `deployed` is the stack of the previous deploy. An old value that it does not account for is masked, because
/// it may have come from the environment. Masking a plan again changes nothing.
pub fn mask(plan: &mut StackPlan, wanted: &Stack, deployed: Option<&Stack>) {
    for service in &mut plan.services {
        let new = Source::of(Some(wanted), &service.name);
        let old = Source::of(deployed, &service.name);
        let problems = plan.problems.iter_mut();
        for problem in problems.filter(|problem| problem.service.as_ref() == Some(&service.name)) {
            problem.what = new.mask_message(&problem.what, &service.changes);
        }
        for change in &mut service.changes {
            mask_change(change, &old, &new);
        }
    }
}

/// Masks the stack's secret values in texts that may quote them, such as Docker's errors and a container's log.
pub fn mask_texts<'t>(stack: &Stack, texts: impl IntoIterator<Item = &'t mut String>) {
    let sources = stack.services.keys();
    let sources: Vec<_> = sources.map(|name| Source::of(Some(stack), name)).collect();
    for text in texts {
        *text = mask_passwords(text);
        for source in &sources {
            *text = source.mask_message(text, &[]);
        }
    }
}

fn mask_change(change: &mut Change, old: &Source<'_>, new: &Source<'_>) {
    let key = &change.key;
    let from = change.from.as_deref().map(|text| old.origin(key, text));
    let to = change.to.as_deref().map(|text| new.origin(key, text));
    // A password that moves between the file and the environment is still a password.
    let is_secret = [from, to].contains(&Some(Origin::Secret));
    for (text, origin) in [(&mut change.from, from), (&mut change.to, to)] {
        if let Some(text) = text
            && (is_secret || origin == Some(Origin::Unknown))
            && let Some(start) = free_text_start(key, text)
        {
            text.replace_range(start.., HIDDEN);
        }
    }
}

/// Where the part of a value begins that could hold a secret. `None`: the value is always readable.
fn free_text_start(key: &[String], text: &str) -> Option<usize> {
    let key: Vec<&str> = key.iter().map(String::as_str).collect();
    match key.as_slice() {
        _ if text == HIDDEN || NO_VALUE.contains(&text) => None,
        ["labels", name] | ["deploy", "labels", name] if job_labels::LABELS.contains(name) => None,
        ["volumes"] => {
            let starts = VOLUME_OPTIONS.iter().filter_map(|name| text.find(name));
            starts.min().map(|space| space + 1)
        }
        ["environment" | "labels" | "sysctls", ..]
        | ["command" | "entrypoint" | "hostname" | "user" | "working_dir"]
        | ["extra_hosts" | "dns" | "dns_search"]
        | ["deploy", "labels", ..]
        | ["healthcheck", "test"]
        | ["logging", "options", ..] => Some(0),
        _ => None,
    }
}

/// Whether `paths` has this key, one above it, or one below it.
fn has_related(paths: &BTreeSet<KeyPath>, key: &[String]) -> bool {
    let next = paths.range(key.to_vec()..).next();
    next.is_some_and(|path| path.starts_with(key))
        || (0..key.len()).any(|length| paths.contains(&key[..length]))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The value is structural, or is harmless text from the Compose file.
    Public,
    /// The value comes from the environment or an env file, or looks like a credential.
    Secret,
    /// The stack does not have this value, or does not record where it came from.
    Unknown,
}

/// What one stack knows about the values of one service.
struct Source<'s> {
    stack: Option<&'s Stack>,
    service: &'s str,
    /// All of the service's values, as the plan for creating it would list them: sorted by key.
    values: Vec<Change>,
}

impl<'s> Source<'s> {
    fn of(stack: Option<&'s Stack>, service: &'s str) -> Self {
        let spec = stack.and_then(|stack| stack.services.get(service));
        let values = spec.map(|spec| service_changes(service, None, spec).changes);
        Self {
            stack,
            service,
            values: values.unwrap_or_default(),
        }
    }

    fn origin(&self, key: &[String], text: &str) -> Origin {
        // A plan shows a command as a list of words if only its quotes change.
        if is_command(key)
            && let Ok(words) = serde_json::from_str::<Vec<String>>(text)
        {
            return self.origin(key, &words.join(" "));
        }
        let Some(free_text) = free_text_start(key, text).and_then(|start| text.get(start..)) else {
            return Origin::Public;
        };
        if is_credential(&key.join("."), free_text) {
            return Origin::Secret;
        }
        let Some(external) = self
            .stack
            .and_then(|stack| stack.from_environment.get(self.service))
        else {
            return Origin::Unknown;
        };
        // The plan respells the names of logging options and sysctls, so one of them stands for all.
        let depth = match key.first().map(String::as_str) {
            Some("logging") => 2,
            Some("sysctls") => 1,
            _ => key.len(),
        };
        let first = self.values.partition_point(|value| *value.key < *key);
        let mut own = self.values[first..]
            .iter()
            .take_while(|value| value.key == key);
        if has_related(external, key.get(..depth).unwrap_or(key)) {
            Origin::Secret
        } else if own.any(|value| value.to.as_deref() == Some(text)) {
            Origin::Public
        } else {
            Origin::Unknown
        }
    }

    /// Masks the service's values in a message, except for the public ones.
    fn mask_message(&self, message: &str, changes: &[Change]) -> String {
        let secrets = self.values.iter().chain(changes).filter_map(|change| {
            let text = change.to.as_deref()?;
            let secret = text.get(free_text_start(&change.key, text)?..)?;
            let is_public = self.origin(&change.key, text) == Origin::Public;
            (!is_public).then_some((change.key.as_slice(), secret))
        });
        let mut secrets: Vec<(&[String], &str)> = secrets.collect();
        // One secret may contain another, as a URL contains its password.
        secrets.sort_by_key(|(_, secret)| Reverse(secret.len()));
        let mut message = message.to_owned();
        for (key, secret) in secrets.iter().copied() {
            let name = key.last().map_or("", String::as_str);
            let escaped = secret.escape_debug().to_string().replace("\\'", "'");
            for form in [secret, &escaped] {
                message = message.replace(&format!("{name}={form}"), &format!("{name}={HIDDEN}"));
                if form.len() >= SHORTEST_UNQUOTED && !self.is_readable_elsewhere(form) {
                    message = message.replace(form, HIDDEN);
                }
            }
        }
        // A message may quote only a part, such as one element of a list or one word of a template.
        let quoted: Vec<String> = message.split('"').skip(1).map(str::to_owned).collect();
        for part in quoted {
            let is_secret = secrets.iter().any(|(key, secret)| {
                secret.contains(&part)
                    && !(is_command(key) && self.is_plain_name(&part, key, secret))
            });
            if is_secret && part.contains(char::is_alphanumeric) {
                message = message.replace(&format!("\"{part}\""), HIDDEN);
            }
        }
        message
    }

    /// Whether a part of a script is a name, such as a table's. A script is masked for a variable or a credential in
    /// it, and not for its other words.
    fn is_plain_name(&self, part: &str, key: &[String], script: &str) -> bool {
        let is_name = |c: char| c.is_ascii_lowercase() || c == '_' || c == '.';
        let variables = self.stack.iter().flat_map(|stack| &stack.other_variables);
        let mut values = variables.filter_map(|(_, value)| value.as_deref());
        let mut statements = script.split(['\n', ';']);
        // A stack file's variables are not stored, so any word may be one of their values.
        let knows_values = self
            .stack
            .is_some_and(|stack| !stack.other_variables.is_empty());
        (knows_values || self.origin(key, script) != Origin::Secret)
            && part.chars().all(is_name)
            && !values.any(|value| value.contains(part))
            && !statements.any(|text| text.contains(part) && is_credential("", text))
    }

    /// Whether the text is part of the service's name or image, or of a URL of the stack. Masking it there would
    /// reveal the value.
    fn is_readable_elsewhere(&self, text: &str) -> bool {
        let images = self.values.iter().filter(|value| value.key == ["image"]);
        let images = images.filter_map(|value| value.to.as_deref());
        let hosts = self
            .stack
            .iter()
            .flat_map(|stack| stack.services.values())
            .filter_map(|spec| spec.find_label("swarmer.host"));
        let mut urls = hosts
            .flat_map(|hosts| hosts.split([' ', ',']))
            .map(|place| format!("https://{place}/"));
        images
            .chain([self.service, HIDDEN])
            .any(|name| name.contains(text))
            || urls.any(|url| url.contains(text))
    }
}
