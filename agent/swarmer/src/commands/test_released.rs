//! Every command line that worked with a released version works with this one.

use clap::{Arg, ArgAction, Command};

use super::command_line;
use released::{Offers, REQUIRED};

#[path = "../../tests/program/interface/released.rs"]
mod released;

/// Also what the help does not show.
fn add(command: &Command, path: &str, offers: &mut Offers) {
    let help = command.get_after_help().map(ToString::to_string);
    let help = help.unwrap_or_default();
    let (_, codes) = help.split_once("Exit codes:").unwrap_or_default();
    let codes = codes
        .lines()
        .filter_map(|line| line.split_whitespace().next());
    offers.add(path, codes.map(|code| format!("exits with {code}")));
    if !command.is_subcommand_required_set() {
        offers.add(path, ["runs"]);
    }
    // Every command has what clap gives to all, and the global flags.
    let is_everywhere = |argument: &&Arg| {
        argument.is_global_set() || ["help", "version"].contains(&argument.get_id().as_str())
    };
    let own = command.get_arguments();
    let own = own.filter(|argument| !path.contains(' ') || !is_everywhere(argument));
    for argument in own {
        for name in names(argument) {
            offers.add(&format!("{path} {name}"), facts(argument));
        }
    }
    for below in command.get_subcommands() {
        for name in [below.get_name()]
            .into_iter()
            .chain(below.get_all_aliases())
        {
            if name != "help" {
                add(below, &format!("{path} {name}"), offers);
            }
        }
    }
}

/// All names of a flag. An argument without one is known by its place.
fn names(argument: &Arg) -> Vec<String> {
    if let Some(place) = argument.get_index() {
        return vec![format!("ARGUMENT-{place}")];
    }
    let long = argument.get_all_aliases().unwrap_or_default();
    let long = argument.get_long().into_iter().chain(long);
    let short = argument.get_all_short_aliases().unwrap_or_default();
    let short = argument.get_short().into_iter().chain(short);
    let long = long.map(|name| format!("--{name}"));
    long.chain(short.map(|name| format!("-{name}"))).collect()
}

fn facts(argument: &Arg) -> Vec<String> {
    let values = argument.get_num_args().unwrap_or_default();
    let value = match (values.takes_values(), values.min_values()) {
        (false, _) => "takes no value",
        (true, 0) => "may take a value",
        (true, _) => "takes a value",
    };
    let mut facts = vec![value.to_owned()];
    if values.max_values() > 1
        || matches!(argument.get_action(), ArgAction::Append | ArgAction::Count)
    {
        facts.push("can be repeated".to_owned());
    }
    if argument.is_trailing_var_arg_set() {
        facts.push("takes another program's flags".to_owned());
    }
    if argument.is_required_set() {
        facts.push(REQUIRED.to_owned());
    }
    if argument.is_global_set() {
        facts.push("also behind a command".to_owned());
    }
    if let Some(variable) = argument.get_env() {
        facts.push(format!("read from {}", variable.display()));
    }
    if values.takes_values() {
        let defaults = argument.get_default_values().iter();
        facts.extend(defaults.map(|value| format!("by default {:?}", value.display().to_string())));
        for value in argument.get_possible_values() {
            facts.extend(value.get_name_and_aliases().map(str::to_owned));
        }
    }
    facts
}

#[test]
fn released_commands_and_flags_work() {
    let mut command = command_line::command();
    command.build();
    let mut offers = Offers::default();
    add(&command, "swarmer", &mut offers);
    released::check(&[("commands.txt", &offers)]);
}
