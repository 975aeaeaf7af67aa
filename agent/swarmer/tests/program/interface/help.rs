//! Reads `--help`.

const OTHER_SECTIONS: [&str; 6] = [
    "Arguments:",
    "Options:",
    "Global options:",
    "Examples:",
    "Exit codes:",
    "URLs:",
];

/// The subcommands that a help text lists, under `Commands:` or in groups.
pub(crate) fn listed_commands(help: &str) -> Vec<&str> {
    let sections = help.split("\n\n").filter_map(|part| part.split_once('\n'));
    let lists = sections.filter(|(title, _)| {
        title.ends_with(':') && !title.starts_with(' ') && !OTHER_SECTIONS.contains(title)
    });
    let lines = lists.flat_map(|(_, list)| list.lines());
    // A description that continues on the next line is indented further.
    let lines = lines.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    let names = lines.filter_map(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help").collect()
}
