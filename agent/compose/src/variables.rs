//! Variables (`${IMAGE:-nginx}`) and merged maps (`<<: *common`), before anything else is read.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::mem;

use swarmer_core::config::diagnostics::Diagnostics;
use swarmer_core::config::error::Problem;
use swarmer_core::config::field::Field;
use swarmer_core::config::yaml::{Node, Value};
use swarmer_plan::spec::stack::KeyPath;

type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

const EXPECTED: &str =
    "$NAME, ${NAME}, ${NAME:-default} or ${NAME:?message}; write $$ for a literal dollar sign";

/// Docker replaces variables in these sections, and only in values.
const SECTIONS: [&str; 5] = ["services", "networks", "volumes", "configs", "secrets"];

/// Returns the keys whose values contain the value of a variable. A default in the file does not count.
pub(super) fn fill_in(
    root: &mut Node,
    variable: Lookup<'_>,
    errors: &mut Diagnostics,
) -> BTreeSet<KeyPath> {
    merge(root);
    let mut filled = BTreeSet::new();
    let Value::Map(entries) = &mut root.value else {
        return filled;
    };
    for (key, section) in entries {
        if let Value::Text(name) = &key.value
            && SECTIONS.contains(&name.as_str())
        {
            filled.extend(below(name, replace(section, name, variable, errors)));
        }
    }
    filled
}

/// Selects the keys of one service from the result of [`fill_in`].
pub(super) fn of_service(filled: &BTreeSet<KeyPath>, service: &str) -> BTreeSet<KeyPath> {
    let keys_below = |start: KeyPath| {
        let paths = filled.range(start.clone()..);
        paths.map_while(move |path| Some(path.strip_prefix(start.as_slice())?.to_vec()))
    };
    let own = keys_below(vec!["services".to_owned(), service.to_owned()]);
    // The options of a volume become part of each service that mounts it.
    let volumes = vec!["volumes".to_owned()];
    let has_volumes = keys_below(volumes.clone()).next().is_some();
    own.chain(has_volumes.then_some(volumes)).collect()
}

fn below(name: &str, keys: Vec<KeyPath>) -> impl Iterator<Item = KeyPath> {
    keys.into_iter().map(move |mut key| {
        key.insert(0, name.to_owned());
        key
    })
}

/// Puts the entries of `<<` where they are used. A key's own value wins.
pub(super) fn merge(node: &mut Node) {
    match &mut node.value {
        Value::List(items) => items.iter_mut().for_each(merge),
        Value::Map(entries) => {
            entries.iter_mut().for_each(|(_, value)| merge(value));
            let is_merge = |(key, _): &(Node, Node)| key.value.is("<<");
            let (merged, own): (Vec<_>, Vec<_>) =
                mem::take(entries).into_iter().partition(is_merge);
            *entries = own;
            let sources = merged.into_iter().flat_map(|(_, from)| match from.value {
                Value::List(items) => items,
                value => vec![Node { value, ..from }],
            });
            let mut sources = sources.peekable();
            let mut known = BTreeSet::new();
            if sources.peek().is_some() {
                known.extend(entries.iter().map(|(key, _)| Field::root(key).scalar()));
            }
            for source in sources {
                let Value::Map(more) = source.value else {
                    continue;
                };
                for (key, value) in more {
                    if known.insert(Field::root(&key).scalar()) {
                        entries.push((key, value));
                    }
                }
            }
        }
        _ => {}
    }
}

/// Returns the keys below `node` that were filled in. The empty key is `node` itself.
fn replace(
    node: &mut Node,
    path: &str,
    variable: Lookup<'_>,
    errors: &mut Diagnostics,
) -> Vec<KeyPath> {
    let mut filled = Vec::new();
    match &mut node.value {
        Value::Text(text) if text.contains('$') => {
            let has_value = Cell::new(false);
            let observed = |name: &str| {
                let value = variable(name);
                has_value.set(has_value.get() || value.as_ref().is_some_and(|it| !it.is_empty()));
                value
            };
            match substitute(text, &observed) {
                Ok(replaced) => *text = replaced,
                Err(problem) => errors.add(node.number, path, problem),
            }
            filled.extend(has_value.get().then(KeyPath::new));
        }
        Value::List(items) => {
            let has_pairs = matches!(path.rsplit('.').next(), Some("environment" | "labels"));
            for (at, item) in items.iter_mut().enumerate() {
                let keys = replace(item, &format!("{path}[{at}]"), variable, errors);
                match &item.value {
                    Value::Text(pair) if has_pairs => {
                        filled.extend(below(pair.split('=').next().unwrap_or_default(), keys));
                    }
                    _ => filled.extend(keys),
                }
            }
        }
        Value::Map(entries) => {
            for (key, value) in entries {
                let name = match &key.value {
                    Value::Text(name) => name.as_str(),
                    _ => "",
                };
                let keys = replace(value, &format!("{path}.{name}"), variable, errors);
                filled.extend(below(name, keys));
            }
        }
        _ => {}
    }
    filled
}

fn substitute(text: &str, variable: Lookup<'_>) -> Result<String, Problem> {
    let wrong = || Problem::wrong(format!("{text:?}"), EXPECTED);
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        filled.push_str(before);
        if let Some(after) = after.strip_prefix('$') {
            filled.push('$');
            rest = after;
        } else if let Some(after) = after.strip_prefix('{') {
            let (inner, after) = after.split_once('}').ok_or_else(wrong)?;
            let (name, otherwise) = inner.split_at(name_length(inner));
            if name.is_empty() {
                return Err(wrong());
            }
            filled.push_str(&value(name, otherwise, variable)?.ok_or_else(wrong)?);
            rest = after;
        } else {
            let (name, after) = after.split_at(name_length(after));
            if name.is_empty() {
                return Err(wrong());
            }
            filled.push_str(&value(name, "", variable)?.ok_or_else(wrong)?);
            rest = after;
        }
    }
    filled.push_str(rest);
    Ok(filled)
}

pub(super) fn name_length(text: &str) -> usize {
    let ends = |(at, c): &(usize, char)| {
        !(c.is_ascii_alphabetic() || *c == '_' || (*at > 0 && c.is_ascii_digit()))
    };
    let end = text.char_indices().find(ends);
    end.map_or(text.len(), |(at, _)| at)
}

/// `None`: `otherwise`, what follows the name, is none of the known forms.
fn value(name: &str, otherwise: &str, variable: Lookup<'_>) -> Result<Option<String>, Problem> {
    let found = variable(name);
    let filled = found.clone().filter(|value| !value.is_empty());
    let missing = |why: &str| Problem::Variable {
        name: name.to_owned(),
        why: why.to_owned(),
    };
    let form = otherwise
        .split_at_checked(2)
        .filter(|(form, _)| form.starts_with(':'))
        .or_else(|| otherwise.split_at_checked(1));
    match form {
        None => found.map(Some).ok_or_else(|| missing("")),
        Some((":-", default)) => Ok(Some(filled.unwrap_or_else(|| default.to_owned()))),
        Some(("-", default)) => Ok(Some(found.unwrap_or_else(|| default.to_owned()))),
        Some((":?", why)) => filled.map(Some).ok_or_else(|| missing(why)),
        Some(("?", why)) => found.map(Some).ok_or_else(|| missing(why)),
        Some(_) => Ok(None),
    }
}
