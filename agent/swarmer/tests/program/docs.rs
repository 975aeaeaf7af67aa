//! Checks the documentation against the repository: the commands and messages that it quotes,
//! the tests of its safety rules, and its coverage of the keys of `swarmer.yaml`.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::interface::help;
use crate::links::{files, root};

fn swarmer(arguments: &[&str]) -> String {
    let ran = Command::new(env!("CARGO_BIN_EXE_swarmer"))
        .args(arguments)
        .output()
        .unwrap();
    String::from_utf8(ran.stdout).unwrap()
}

#[test]
fn every_command_that_is_named_exists() {
    let help = swarmer(&["--help"]);
    let known = help::listed_commands(&help);
    for (path, text) in files(&["md"]) {
        for mark in ["`swarmer ", "$ swarmer "] {
            for rest in text.split(mark).skip(1) {
                let ends = |c: char| !c.is_ascii_lowercase() && c != '-';
                let word = rest.split(ends).next().unwrap();
                let fine = word.is_empty() || word.starts_with('-') || known.contains(&word);
                assert!(fine, "{}: swarmer {word}", path.display());
            }
        }
    }
}

/// Collects the names of the tests below a directory, except those that are marked `#[ignore]`.
fn tests(directory: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("node_modules") {
            tests(&path, found);
        } else if path.extension().is_some_and(|end| end == "rs") {
            let mut is_test = false;
            let mut is_ignored = false;
            for line in fs::read_to_string(&path).unwrap().lines() {
                let line = line.trim_start().trim_start_matches("async ");
                is_test |= line.starts_with("#[test]") || line.starts_with("#[tokio::test");
                is_ignored |= line.starts_with("#[ignore");
                if let Some(name) = line.strip_prefix("fn ") {
                    if is_test && !is_ignored {
                        found.push(name.to_owned());
                    }
                    is_test = false;
                    is_ignored = false;
                }
            }
        }
    }
}

#[test]
fn every_safety_rule_has_a_test() {
    let mut found = Vec::new();
    for directory in ["agent", "tests"] {
        tests(&root().join(directory), &mut found);
    }
    let page = fs::read_to_string(root().join("docs/internals/safety.md")).unwrap();
    let rows = page.lines().filter_map(|line| line.strip_prefix("| "));
    let rules = rows.filter_map(|row| row.split(' ').next());
    let rules = rules.filter(|rule| rule.ends_with(|last: char| last.is_ascii_digit()));
    let rules: Vec<String> = rules.map(|rule| rule.to_lowercase() + "_").collect();
    assert!(rules.len() > 30, "{rules:?}");
    for rule in rules {
        let is_tested = found.iter().any(|name| name.starts_with(&rule));
        assert!(is_tested, "no test in `make test` is named {rule}…");
    }
}

/// Collects the names of all properties of a JSON schema, including nested ones.
fn keys(schema: &serde_json::Value, found: &mut Vec<String>) {
    for (key, below) in schema["properties"].as_object().into_iter().flatten() {
        found.push(key.clone());
        keys(below, found);
    }
}

#[test]
fn the_documentation_names_every_key_of_the_file() {
    let page = |name: &str| fs::read_to_string(root().join(name)).unwrap();
    let pages = ["docs/reference/configuration.md", "docs/apps/registry.md"]
        .map(page)
        .concat();
    let schema: serde_json::Value = serde_json::from_str(&swarmer(&["config", "schema"])).unwrap();
    let mut found = Vec::new();
    keys(&schema, &mut found);
    assert!(found.len() > 30, "{found:?}");
    for key in found {
        assert!(pages.contains(&key), "no page names {key}");
    }
}

/// Shorter fragments of a message, such as "has" or "of", would be found anywhere.
const MIN_FRAGMENT_LENGTH: usize = 8;

/// Whether a file or directory with this name, without its extension, has product code.
fn is_product_code(name: &str) -> bool {
    let is_test = ["tests", "simulation", "golden", "fuzz"].contains(&name)
        || name.starts_with("test_")
        || name.ends_with("_tests");
    !is_test && !["target", "node_modules"].contains(&name)
}

/// Returns the code of a Rust file as one line, in which messages read as they are printed.
/// Comment lines and the test module are left out.
fn searchable_code(source: &str) -> String {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().map(str::trim_start);
    let code: String = lines
        .filter(|line| !line.starts_with("//"))
        .map(|line| line.trim_suffix('\\'))
        .collect();
    // A finding's subject and problem are two arguments, which are printed as one sentence.
    code.replace("format!(", "")
        .replace("FindingSubject::Cluster", "\"the cluster\"")
        .replace("FindingSubject::Swarm", "\"the Swarm\"")
        .replace("\", \"", " ")
        .replace("\",\"", " ")
        .replace("\\\"", "\"")
}

/// Collects the searchable code of each Rust file below a directory, except for test code.
fn product_code(directory: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if !is_product_code(path.file_stem().unwrap().to_str().unwrap()) {
            continue;
        }
        if path.is_dir() {
            product_code(&path, found);
        } else if path.extension().is_some_and(|end| end == "rs") {
            found.push(searchable_code(&fs::read_to_string(&path).unwrap()));
        }
    }
}

/// Returns the code spans in the first column of each table whose first heading is `Message`.
fn quoted_messages(page: &str) -> Vec<&str> {
    let mut messages = Vec::new();
    let mut lines = page.lines();
    while lines.any(|line| line.starts_with("| Message |")) {
        let rows = lines.by_ref().skip(1);
        for row in rows.take_while(|line| line.starts_with('|')) {
            let cell = row.split('|').nth(1).unwrap();
            assert!(cell.contains('`'), "no message in backticks: {row}");
            messages.extend(cell.split('`').skip(1).step_by(2));
        }
    }
    messages
}

/// Returns the parts of a message between its placeholders that are long enough to check.
/// Every uppercase word counts as a placeholder, even an acronym such as DNS.
fn literal_fragments(message: &str) -> Vec<String> {
    let is_separator = |c: char| !c.is_alphanumeric();
    let mut literal = String::new();
    for piece in message.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        if !word.is_empty() && word.chars().all(char::is_uppercase) {
            literal.push_str(&piece.replacen(word, "\n", 1));
        } else {
            literal.push_str(piece);
        }
    }
    let fragments = literal.lines().map(str::trim);
    fragments
        .filter(|fragment| fragment.chars().count() >= MIN_FRAGMENT_LENGTH)
        .map(str::to_owned)
        .collect()
}

#[test]
fn every_message_on_the_troubleshooting_page_is_in_the_source() {
    let mut files = Vec::new();
    product_code(&root().join("agent"), &mut files);
    let page = fs::read_to_string(root().join("docs/reference/troubleshooting.md")).unwrap();
    let mut checked = 0_usize;
    let mut missing = Vec::new();
    for message in quoted_messages(&page) {
        let fragments = literal_fragments(message);
        checked += usize::from(!fragments.is_empty());
        for fragment in fragments {
            if !files.iter().any(|code| code.contains(&fragment)) {
                missing.push(format!("{fragment:?} in `{message}`"));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "docs/reference/troubleshooting.md quotes text that is not in the source below agent/:\n{}",
        missing.join("\n")
    );
    assert!(checked > 50, "only {checked} messages were checked");
}
