//! The rules of the source tree: the decisions are pure, the top-level modules of a crate have no dependency cycle,
//! no file is too long, and the operator's commands build without the agent. Cargo keeps the order of the crates.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tokens::{Token, tokens};

mod tokens;

/// The code that has no IO, no clock and no randomness, below `agent/`.
const PURE: [&str; 4] = ["core/", "plan/", "compose/", "cli/src/hosts/"];
const MAX_LINES: usize = 500;

/// Hash maps are in this list because they draw random seeds.
const IMPURE_NAMES: [&str; 20] = [
    "tokio",
    "TcpStream",
    "TcpListener",
    "TcpSocket",
    "UdpSocket",
    "UnixStream",
    "UnixListener",
    "UnixDatagram",
    "Instant",
    "SystemTime",
    "rand",
    "getrandom",
    "SystemRandom",
    "RandomState",
    "new_v4",
    "now_v7",
    "HashMap",
    "HashSet",
    "rustix",
    "socket2",
];
const IMPURE_STD: [&str; 5] = ["fs", "env", "process", "thread", "os"];

/// One file, without its tests.
struct Source {
    /// Below `agent/`.
    name: String,
    /// The directory or file right below `src`.
    module: String,
    lines: usize,
    tokens: Vec<Token>,
}

impl Source {
    fn new(name: &str, text: &str) -> Self {
        let (_, below) = name.split_once("/src/").unwrap();
        let module = below.split('/').next().unwrap().trim_end_matches(".rs");
        Self {
            name: name.to_owned(),
            module: module.to_owned(),
            lines: text.lines().count(),
            tokens: without_tests(&tokens(text)),
        }
    }

    /// What follows `crate::`, or an equivalent chain of `super::`.
    fn after_crate_root(&self, at: usize) -> Option<&[Token]> {
        let (_, below) = self.name.split_once("/src/").unwrap();
        let depth = below.trim_end_matches("/mod.rs").split('/').count();
        let is_step = |at: usize, word: &str| {
            let pair = self.tokens.get(at..at + 2);
            pair.is_some_and(|pair| pair[0].text == word && pair[1].text == "::")
        };
        if is_step(at, "crate") {
            return self.tokens.get(at + 2..);
        }
        let reaches_root = (0..depth).all(|up| is_step(at + 2 * up, "super"));
        reaches_root.then(|| &self.tokens[at + 2 * depth..])
    }

    /// Files named so, and what is below directorys named so, are compiled for tests only.
    fn is_test(&self) -> bool {
        let mut parts = self.name.trim_end_matches(".rs").split('/');
        parts.any(|part| part == "tests" || part.starts_with("test_") || part.ends_with("_tests"))
    }
}

/// The directories below `agent/` that are crates.
fn crates() -> Vec<String> {
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let entries = fs::read_dir(agent).unwrap().map(|entry| entry.unwrap());
    entries
        .filter(|entry| entry.path().join("Cargo.toml").exists())
        .map(|entry| entry.file_name().into_string().unwrap())
        .collect()
}

fn all_sources() -> Vec<Source> {
    crates().iter().flat_map(|name| sources(name)).collect()
}

fn sources(package: &str) -> Vec<Source> {
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut files = Vec::new();
    collect(&agent.join(package).join("src"), &mut files);
    files.sort();
    assert!(!files.is_empty(), "no sources in {package}");
    let read = |path: &PathBuf| {
        let name = path.strip_prefix(agent).unwrap().display().to_string();
        Source::new(&name, &fs::read_to_string(path).unwrap())
    };
    files.iter().map(read).collect()
}

fn collect(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

#[test]
fn no_file_is_too_long() {
    let all = all_sources().into_iter();
    let long = all.filter(|source| source.lines > MAX_LINES);
    let long: Vec<String> = long
        .map(|source| format!("{}: {} lines", source.name, source.lines))
        .collect();
    assert!(long.is_empty(), "more than {MAX_LINES} lines: {long:#?}");
}

#[test]
fn e5_a_restore_with_new_keys_knows_every_place_that_encrypts() {
    let seals = |source: &Source| {
        source.tokens.windows(3).any(|at| {
            at[1].text == "seal" && at[2].text == "(" && !["fn", "."].contains(&at[0].text.as_str())
        })
    };
    let found = all_sources()
        .into_iter()
        .filter(seals)
        .map(|source| source.name);
    // The Raft log and the copier use the word for something else.
    let found = BTreeSet::from_iter(found.filter(|name| {
        !["/raft/log/", "/volumes/import", "/tests/"]
            .iter()
            .any(|other| name.contains(other))
    }));
    let known = [
        "cluster/src/membership/new_cluster.rs",
        "cluster/src/recovery/mod.rs",
        "node/src/alerts/targets.rs",
        "node/src/proxy/acme_account.rs",
        "node/src/proxy/records.rs",
        "node/src/restore/new_keys.rs",
        "node/src/swarm/copies/stored.rs",
        "node/src/volumes/record.rs",
    ];
    assert_eq!(
        Vec::from_iter(found),
        known,
        "handle the new secret in node/src/restore/new_keys.rs"
    );
}

#[test]
fn the_decisions_are_pure() {
    let all = all_sources();
    let below = |path| {
        all.iter()
            .filter(move |source| source.name.starts_with(path))
    };
    assert!(PURE.iter().all(|path| below(*path).next().is_some()));
    let found: Vec<String> = PURE
        .into_iter()
        .flat_map(below)
        .filter(|source| !source.is_test())
        .flat_map(impurities)
        .collect();
    assert!(
        found.is_empty(),
        "IO, a clock or randomness in pure code: {found:#?}"
    );
}

fn impurities(source: &Source) -> Vec<String> {
    let tokens = &source.tokens;
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        if IMPURE_NAMES.contains(&token.text.as_str()) {
            found.push(format!("{}:{}: {}", source.name, token.line, token.text));
        }
        let is_std =
            token.text == "std" && tokens.get(at + 1).is_some_and(|next| next.text == "::");
        let names = is_std.then(|| first_names(&tokens[at + 2..]));
        for name in names.into_iter().flatten() {
            if IMPURE_STD.contains(&name.text.as_str()) {
                found.push(format!("{}:{}: std::{}", source.name, name.line, name.text));
            }
        }
    }
    found
}

#[test]
fn the_operators_commands_build_without_the_agent() {
    let dependencies = |package: &str| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args("tree --locked --offline --edges normal --prefix none --package".split(' '));
        let output = tree.arg(package).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let tree = String::from_utf8(output.stdout).unwrap();
        let names = tree.lines().filter_map(|line| line.split(' ').next());
        names.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let cli = dependencies("swarmer-cli");
    let program = dependencies("swarmer");
    for name in ["openraft", "bollard", "axum", "lettre", "object_store"] {
        assert!(program.contains(name), "{name} is no longer used");
        assert!(!cli.contains(name), "swarmer-cli depends on {name}");
    }
}

#[test]
fn modules_have_no_cyclic_dependencies() {
    for package in crates() {
        let cycle = cycle(&dependencies(&sources(&package)));
        assert!(
            cycle.is_empty(),
            "agent/{package}: these modules depend on each other: {cycle:#?}"
        );
    }
}

/// The dependencies of each module, with the first place of each.
type Dependencies = BTreeMap<String, BTreeMap<String, String>>;

fn dependencies(sources: &[Source]) -> Dependencies {
    let modules: BTreeSet<&str> = sources
        .iter()
        .map(|source| source.module.as_str())
        .collect();
    let mut found = Dependencies::new();
    for source in sources.iter().filter(|source| !source.is_test()) {
        if matches!(source.module.as_str(), "lib" | "main") {
            continue;
        }
        let paths = (0..source.tokens.len()).filter_map(|at| source.after_crate_root(at));
        for name in paths.flat_map(first_names) {
            if name.text != source.module && modules.contains(name.text.as_str()) {
                let place = format!("{}:{}", source.name, name.line);
                let of_module = found.entry(source.module.clone()).or_default();
                of_module.entry(name.text.clone()).or_insert(place);
            }
        }
    }
    found
}

/// What is left after repeatedly removing modules without dependencies and modules that nothing depends on.
fn cycle(dependencies: &Dependencies) -> Vec<String> {
    let mut left = dependencies.clone();
    loop {
        let before = left.len();
        let needed: BTreeSet<String> = left
            .values()
            .flat_map(|below| below.keys().cloned())
            .collect();
        left.retain(|module, below| !below.is_empty() && needed.contains(module));
        let modules: BTreeSet<String> = left.keys().cloned().collect();
        left.values_mut()
            .for_each(|below| below.retain(|module, _| modules.contains(module)));
        if left.len() == before {
            break;
        }
    }
    let arrows = left
        .iter()
        .flat_map(|(module, below)| below.iter().map(move |to| (module, to)));
    arrows
        .map(|(module, (to, place))| format!("{module} -> {to} ({place})"))
        .collect()
}

/// `x` of `x::y`, or each of `{x::y, z}`.
fn first_names(tokens: &[Token]) -> Vec<&Token> {
    match tokens.first() {
        Some(first) if first.text != "{" => vec![first],
        _ => {
            let mut names = Vec::new();
            let mut depth = 0usize;
            let mut fresh = false;
            for token in tokens {
                match token.text.as_str() {
                    "{" => depth += 1,
                    "}" => depth -= 1,
                    "," => {}
                    _ if depth == 1 && fresh => names.push(token),
                    _ => {}
                }
                if depth == 0 {
                    break;
                }
                fresh = depth == 1 && matches!(token.text.as_str(), "{" | ",");
            }
            names
        }
    }
}

/// Whether `#[cfg(test)]` starts here.
fn is_cfg_test(tokens: &[Token], at: usize) -> bool {
    let wanted = ["#", "[", "cfg", "(", "test", ")", "]"];
    let found = tokens.iter().skip(at).map(|token| token.text.as_str());
    found.take(wanted.len()).eq(wanted)
}

/// Where the item begins whose first attribute starts at `at`.
fn after_attributes(tokens: &[Token], mut at: usize) -> usize {
    while tokens.get(at).is_some_and(|token| token.text == "#") {
        at = end_of_group(tokens, at + 1);
    }
    at
}

/// Just behind the bracket that closes the one at `at`.
fn end_of_group(tokens: &[Token], at: usize) -> usize {
    let mut depth = 0usize;
    for (end, token) in tokens.iter().enumerate().skip(at) {
        match token.text.as_str() {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return end + 1;
        }
    }
    tokens.len()
}

/// Tests are exempt from the rules.
fn without_tests(tokens: &[Token]) -> Vec<Token> {
    let mut kept = Vec::new();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        if !is_cfg_test(tokens, at) {
            kept.push(token.clone());
            at += 1;
            continue;
        }
        at = after_attributes(tokens, at);
        // The item ends with its block, or with a semicolon outside of all brackets.
        while let Some(token) = tokens.get(at) {
            match token.text.as_str() {
                ";" => {
                    at += 1;
                    break;
                }
                "{" => {
                    at = end_of_group(tokens, at);
                    break;
                }
                "(" | "[" => at = end_of_group(tokens, at),
                _ => at += 1,
            }
        }
    }
    kept
}

#[test]
fn the_checks_find_violations() {
    let source = |name: &str, text: &str| Source::new(name, text);
    for text in [
        "use tokio::sync::Notify;",
        "use std::{fmt, fs::File};",
        "fn f() { std::env::var(\"X\"); }",
        "use std::time::{Duration, Instant};",
        "use imbl::HashSet;",
    ] {
        assert!(
            !impurities(&source("core/src/a.rs", text)).is_empty(),
            "{text}"
        );
    }
    for text in [
        "use std::net::IpAddr; use std::{fmt, time::Duration};",
        "// tokio\nconst X: &str = \"tokio\";",
        "#[cfg(test)]\nmod tests { use std::fs; }",
    ] {
        assert!(
            impurities(&source("core/src/a.rs", text)).is_empty(),
            "{text}"
        );
    }
    let modules = [
        source("node/src/a/b.rs", "use crate::{c::D, a::E};"),
        source("node/src/c.rs", "fn f() { crate::a::b(); }"),
        source("node/src/d.rs", "use crate::a::E;"),
    ];
    assert_eq!(
        cycle(&dependencies(&modules)),
        ["a -> c (node/src/a/b.rs:1)", "c -> a (node/src/c.rs:1)"]
    );
    assert!(cycle(&dependencies(&modules[..1])).is_empty());
}
