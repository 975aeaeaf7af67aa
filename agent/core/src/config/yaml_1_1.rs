//! Gives values without quotes the types that Terraform's `yamldecode` gives them, which follows YAML 1.1 in part: `yes`
//! and `off` are booleans, and `0644` is the decimal number 644.

use std::collections::BTreeSet;

use super::error::Problem;
use super::yaml::{self, Node, SyntaxError, Value};

const TRUE: [&str; 8] = ["y", "Y", "yes", "Yes", "YES", "on", "On", "ON"];
const FALSE: [&str; 8] = ["n", "N", "no", "No", "NO", "off", "Off", "OFF"];

/// Parses a file. `applies` selects the values by their paths, such as `.agent.log.level`.
pub(super) fn read(text: &str, applies: fn(&str) -> bool) -> Result<Node, SyntaxError> {
    let (mut root, unquoted) = yaml::read_with_unquoted(text)?;
    retype(&mut root, "", &unquoted, applies).map_err(|date| {
        let problem = Problem::wrong("a date", "a string: put it in quotes");
        (yaml::locate(text, date), problem)
    })?;
    Ok(root)
}

/// Fails with the node number of a date, to which Terraform would add a time.
fn retype(
    node: &mut Node,
    path: &str,
    unquoted: &BTreeSet<u32>,
    applies: fn(&str) -> bool,
) -> Result<(), u32> {
    match &mut node.value {
        Value::List(items) => {
            for item in items {
                retype(item, path, unquoted, applies)?;
            }
        }
        Value::Map(entries) => {
            for (key, value) in entries {
                retype(key, path, unquoted, applies)?;
                if let Value::Text(name) = &key.value {
                    retype(value, &format!("{path}.{name}"), unquoted, applies)?;
                }
            }
        }
        Value::Text(text) if unquoted.contains(&node.number) && applies(path) => {
            if TRUE.contains(&text.as_str()) {
                node.value = Value::Bool(true);
            } else if FALSE.contains(&text.as_str()) {
                node.value = Value::Bool(false);
            } else if let Ok(number) = text.parse() {
                node.value = Value::Whole(number);
            } else if text.replace(|c: char| c.is_ascii_digit(), "0") == "0000-00-00" {
                return Err(node.number);
            }
        }
        _ => {}
    }
    Ok(())
}
