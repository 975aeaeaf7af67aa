//! The command line as it is typed, also by users of Consul, who write `-recurse` for `--recurse`.

use std::ffi::OsString;

use super::{Arguments, help};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Command, CommandFactory as _, Error, FromArgMatches as _};
use swarmer_cli::commands::applications::docker;

use super::effect::Effect;

/// Each subcommand with one of these names is also accepted under the others.
const SYNONYMS: [&[&str]; 2] = [&["ls", "list"], &["rm", "remove", "delete"]];
/// Commands that list without a subcommand. They accept `ls` and `list`, too.
const LISTING: [&str; 5] = ["members", "proxy", "policy", "limits", "use"];

/// Words that people try as commands, each with the command that they are looking for.
const HINTS: [(&str, &str); 7] = [
    ("events", "why"),
    ("rollback", "stack rollback"),
    ("history", "stack history"),
    ("ls", "stack ls"),
    ("list", "stack ls"),
    ("secret", "env"),
    ("secrets", "env"),
];

/// All commands with their aliases and their help.
pub(super) fn command() -> Command {
    help::lay_out(with_synonyms(Arguments::command()), false)
}

fn with_synonyms(command: Command) -> Command {
    command.mut_subcommands(|below| {
        let name = below.get_name().to_owned();
        let synonyms = SYNONYMS
            .iter()
            .filter(|names| names.contains(&name.as_str()));
        let others = synonyms
            .flat_map(|names| names.iter())
            .filter(|other| **other != name);
        with_synonyms(below.aliases(others))
    })
}

/// Parses the words of the command line.
pub(super) fn parse(
    words: impl IntoIterator<Item = OsString>,
) -> Result<(Arguments, Effect), Error> {
    let words = Vec::from_iter(words);
    let is_short = words.get(1).is_none_or(|word| word == "-h");
    parse_with(
        &mut help::lay_out(with_synonyms(Arguments::command()), is_short),
        words,
    )
}

/// Parses with the result of [`command`], which a caller with many lines builds only once.
pub(super) fn parse_with(
    command: &mut Command,
    words: impl IntoIterator<Item = OsString>,
) -> Result<(Arguments, Effect), Error> {
    command.build();
    let words = double_dashes(command, words.into_iter().collect());
    let hint = HINTS
        .iter()
        .find(|(tried, _)| words.get(1).is_some_and(|word| word == tried));
    let matches = command.try_get_matches_from_mut(words);
    let matches = matches.map_err(|mut error| {
        if let Some((_, wanted)) = hint {
            error.insert(
                ContextKind::SuggestedSubcommand,
                ContextValue::Strings(vec![(*wanted).to_owned()]),
            );
        }
        without_hidden(error, command)
    })?;
    Ok((Arguments::from_arg_matches(&matches)?, Effect::of(&matches)))
}

/// Makes the command print what Consul's does, if it can.
const AS_CONSUL: &str = "as-consul";

/// Gives flags with one dash their second. Only flags that the command has are changed, and no
/// words of another program (`swarmer docker`, `lock`, `watch`).
fn double_dashes(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let mut command = root;
    let mut places = 0;
    // Behind the command's own name.
    let mut begin = 1;
    let mut is_consul = false;
    let names_index = words.iter().any(names_index);
    let mut words = words.into_iter();
    let mut done: Vec<OsString> = words.next().into_iter().collect();
    while let Some(word) = words.next() {
        let text = word.to_str().unwrap_or_default();
        if text == "--" {
            done.push(word);
            break;
        }
        if let Some(name) = text.strip_prefix('-') {
            let (name, value) = match name.trim_start_matches('-').split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (name.trim_start_matches('-'), None),
            };
            let Some(known) = flag(command, name) else {
                done.push(word);
                continue;
            };
            let takes_value = known.get_action().takes_values();
            is_consul |= !text.starts_with("--") && flag(command, AS_CONSUL).is_some();
            // A switch in Consul, with the index in a flag of its own.
            if name == CAS && takes_value && !is_number(value.or(next(&words))) {
                let is_on = !names_index && value != Some("false");
                done.extend(is_on.then(|| format!("--{name}=0").into()));
                continue;
            }
            match value {
                // Go's way to switch a flag on or off.
                Some("true") if !takes_value => done.push(format!("--{name}").into()),
                Some("false") if !takes_value => {}
                Some(value) => done.push(format!("--{name}={value}").into()),
                None => done.push(format!("--{name}").into()),
            }
            if takes_value && value.is_none() {
                done.extend(words.next());
            }
            continue;
        }
        if places == 0
            && let Some(below) = command.find_subcommand(text)
        {
            command = below;
            done.push(word);
            begin = done.len();
            continue;
        }
        if places == 0 && LISTING.contains(&command.get_name()) && SYNONYMS[0].contains(&text) {
            continue;
        }
        if places == 0 && command.get_name() == "docker" && !docker::is_cluster(text) {
            // This is docker's command, so the flags that follow are docker's.
            done.extend(["--".into(), word]);
            break;
        }
        done.push(word);
        let place = command.get_positionals().nth(places);
        if place.is_some_and(Arg::is_trailing_var_arg_set) {
            break;
        }
        places += 1;
    }
    if is_consul {
        done.insert(begin, format!("--{AS_CONSUL}").into());
    }
    done.extend(words);
    done
}

const CAS: &str = "cas";

fn names_index(word: &OsString) -> bool {
    let word = word.to_str().unwrap_or_default();
    let name = word.trim_start_matches('-').split('=').next();
    word.starts_with('-') && name == Some("modify-index")
}

fn next(words: &std::vec::IntoIter<OsString>) -> Option<&str> {
    words.as_slice().first()?.to_str()
}

fn is_number(word: Option<&str>) -> bool {
    word.is_some_and(|word| word.parse::<u64>().is_ok())
}

/// The flag of that long name. Names of one letter are short flags.
fn flag<'c>(command: &'c Command, name: &str) -> Option<&'c Arg> {
    let named = |flag: &&Arg| {
        let aliases = flag.get_all_aliases().unwrap_or_default();
        flag.get_long() == Some(name) || aliases.contains(&name)
    };
    command
        .get_arguments()
        .find(named)
        .filter(|_| name.len() > 1)
}

/// clap also suggests hidden commands.
fn without_hidden(mut error: Error, command: &Command) -> Error {
    let kind = ContextKind::SuggestedSubcommand;
    let Some(ContextValue::Strings(names)) = error.remove(kind) else {
        return error;
    };
    let hidden = |name: &String| {
        let found = command.find_subcommand(name);
        found.is_some_and(Command::is_hide_set)
    };
    let shown: Vec<String> = names.into_iter().filter(|name| !hidden(name)).collect();
    if !shown.is_empty() {
        error.insert(kind, ContextValue::Strings(shown));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(line: &str) -> String {
        let mut command = command();
        command.build();
        let words = line.split(' ').map(OsString::from).collect();
        let words = double_dashes(&command, words);
        words.join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn known_flags_get_their_second_dash() {
        for (typed, read) in [
            (
                "swarmer kv get -recurse a",
                "swarmer kv get --as-consul --recurse a",
            ),
            ("swarmer kv get --recurse a", "swarmer kv get --recurse a"),
            (
                "swarmer kv put -cas -modify-index=5 a b",
                "swarmer kv put --as-consul --modify-index=5 a b",
            ),
            (
                "swarmer kv put -cas a b",
                "swarmer kv put --as-consul --cas=0 a b",
            ),
            (
                "swarmer kv put -cas 5 a b",
                "swarmer kv put --as-consul --cas 5 a b",
            ),
            ("swarmer kv put --cas 5 a b", "swarmer kv put --cas 5 a b"),
            (
                "swarmer -http-addr=x:1 kv get a -stale",
                "swarmer --http-addr=x:1 kv get --as-consul a --stale",
            ),
            (
                "swarmer kv get -recurse=true a",
                "swarmer kv get --as-consul --recurse a",
            ),
            (
                "swarmer kv get -recurse=false a",
                "swarmer kv get --as-consul a",
            ),
            // Not a flag of this command, a value, a short flag, or behind `--`.
            ("swarmer kv put a -recurse", "swarmer kv put a -recurse"),
            (
                "swarmer kv get -token -json a",
                "swarmer kv get --as-consul --token -json a",
            ),
            ("swarmer status -h", "swarmer status -h"),
            ("swarmer kv put a -- -cas", "swarmer kv put a -- -cas"),
            ("swarmer members ls --json", "swarmer members --json"),
            ("swarmer members remove ls", "swarmer members remove ls"),
            // The words of another program.
            (
                "swarmer docker run --env A=b --help",
                "swarmer docker -- run --env A=b --help",
            ),
            (
                "swarmer docker --node w1 ps",
                "swarmer docker --node w1 -- ps",
            ),
            (
                "swarmer docker a:b -json ps -json",
                "swarmer docker a:b --json ps -json",
            ),
            (
                "swarmer watch -type=key -key a jq -json",
                "swarmer watch --type=key --key a jq -json",
            ),
            (
                "swarmer lock -timeout 3s a sh -json",
                "swarmer lock --timeout 3s a sh -json",
            ),
        ] {
            assert_eq!(rewritten(typed), read);
        }
    }

    #[test]
    fn a_mistyped_command_suggests_the_nearest_that_is_not_hidden() {
        let error = |word: &str| {
            let words = ["swarmer", word].map(OsString::from);
            let parsed = parse(words);
            parsed.err().unwrap().to_string()
        };
        assert!(
            error("memebrs").contains("'members'"),
            "{}",
            error("memebrs")
        );
        assert!(error("events").contains("'why'"), "{}", error("events"));
        let hidden = error("engine-startin");
        assert!(!hidden.contains("engine-starting"), "{hidden}");
    }
}
