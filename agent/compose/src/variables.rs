//! Variables (`${IMAGE:-nginx}`) and merged maps (`<<: *common`), before anything else is read.

use std::collections::BTreeSet;
use std::mem;

use swarmer_core::config::diagnostics::Diagnostics;
use swarmer_core::config::field::Field;
use swarmer_core::config::yaml::{Node, Value};
use swarmer_plan::spec::stack::KeyPath;

use super::Dialect;
use super::interpolation::{Lookup, fill_as};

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
        Value::Text(text) if text.contains('$') => match fill_as(Dialect::Stack, text, variable) {
            Ok(replaced) => {
                *text = replaced.text;
                filled.extend(replaced.has_value.then(KeyPath::new));
            }
            Err(problem) => errors.add(node.number, path, problem),
        },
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
