//! Parses the `swarmer` command lines of the documentation with the program's argument parser.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::command_line;

/// The directories whose pages are checked, with their subdirectories.
const DIRECTORIES: [&str; 2] = ["docs", "examples"];
/// The command reference is generated, and the internals also describe rejected designs.
const UNCHECKED: [&str; 2] = ["docs/reference/commands.md", "docs/internals"];
/// Values for the placeholders that the parser would refuse.
const PLACEHOLDERS: [(&str, &str); 2] = [("N", "3"), ("ROLE", "worker")];

/// Shell code on a page.
#[derive(Debug, PartialEq)]
struct Snippet {
    line_number: usize,
    code: String,
    /// A sentence may name a command or an option without its arguments.
    is_in_sentence: bool,
}

/// Collects the checked pages at or below a path.
fn pages(path: &Path, found: &mut Vec<PathBuf>) {
    if UNCHECKED.iter().any(|name| path.ends_with(name)) {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            pages(&entry.unwrap().path(), found);
        }
    } else if path.extension().is_some_and(|end| end == "md") {
        found.push(path.to_owned());
    }
}

/// Returns the commands in a page's code blocks, and its code spans.
fn snippets(page: &str) -> Vec<Snippet> {
    let is_fence = |line: &str| line.trim_start().starts_with("```");
    let mut found = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((line_number, line)) = lines.next() {
        if is_fence(line) {
            let block = lines.by_ref().take_while(|(_, line)| !is_fence(line));
            found.extend(block_snippets(&block.collect::<Vec<_>>()));
        } else {
            let spans = line.split('`').skip(1).step_by(2);
            found.extend(spans.map(|span| Snippet {
                line_number,
                code: span.to_owned(),
                is_in_sentence: true,
            }));
        }
    }
    found
}

/// Joins continued lines. In a block with `$` prompts, the lines without one are output.
fn block_snippets(block: &[(usize, &str)]) -> Vec<Snippet> {
    let mut lines = block.iter().map(|(number, line)| (*number, line.trim()));
    let has_prompts = lines.clone().any(|(_, line)| line.starts_with("$ "));
    let prompt = if has_prompts { "$ " } else { "" };
    let mut found = Vec::new();
    while let Some((line_number, line)) = lines.next() {
        let Some(mut code) = line.strip_prefix(prompt).map(str::to_owned) else {
            continue;
        };
        while code.ends_with('\\')
            && let Some((_, continuation)) = lines.next()
        {
            code.pop();
            code.push_str(continuation);
        }
        found.push(Snippet {
            line_number,
            code,
            is_in_sentence: false,
        });
    }
    found
}

/// Splits shell code into simple commands, including those in `$(…)`.
fn simple_commands(code: &str) -> Vec<String> {
    let mut code = code
        .replace("$(command -v swarmer)", "swarmer")
        .replace("$STACK", "shop");
    let mut commands = Vec::new();
    while let Some(start) = code.rfind("$(")
        && let Some(length) = code[start..].find(')')
    {
        commands.extend(split_at_operators(&code[start + 2..start + length]));
        code.replace_range(start..=start + length, "OUTPUT");
    }
    commands.extend(split_at_operators(&code));
    commands
}

/// Splits at pipes, lists and subshells, drops a comment, and writes each redirection as the word `>`.
fn split_at_operators(code: &str) -> Vec<String> {
    let code = code.replace(" 2>&1", "").replace(" 2>", " >");
    let mut commands = Vec::new();
    let mut command = String::new();
    let mut quote = None;
    let mut characters = code.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None | Some('"'), '\\') => {
                command.push(character);
                command.extend(characters.next());
            }
            (None, '#') if command.is_empty() || command.ends_with(' ') => break,
            (None, '|' | '&' | ';' | '(' | ')') => commands.push(std::mem::take(&mut command)),
            (None, '>') if command.ends_with(" > ") => {}
            (None, '<' | '>') => command.push_str(" > "),
            (None, '"' | '\'') => {
                quote = Some(character);
                command.push(character);
            }
            _ => {
                quote = quote.filter(|open| *open != character);
                command.push(character);
            }
        }
    }
    commands.push(command);
    commands
}

/// Returns the arguments of a simple command, if it runs `swarmer`.
fn swarmer_arguments(command: &str) -> Option<Vec<String>> {
    let Some(words) = shlex::split(command) else {
        assert!(!command.contains("swarmer "), "unclosed quote: {command}");
        return None;
    };
    let is_prefix = |word: &String| word == "sudo" || word == "-E" || word.contains('=');
    let mut words = words.into_iter().skip_while(is_prefix);
    let program = words.next()?;
    let mut arguments = Vec::new();
    while let Some(word) = words.next() {
        if word == ">" {
            words.next();
            continue;
        }
        let placeholder = PLACEHOLDERS.iter().find(|(name, _)| *name == word);
        arguments.push(placeholder.map_or(word, |(_, value)| (*value).to_owned()));
    }
    (program.rsplit('/').next() == Some("swarmer")).then_some(arguments)
}

/// Returns the arguments of each `swarmer` command in shell code.
fn invocations(code: &str) -> Vec<Vec<String>> {
    let commands = simple_commands(code);
    let commands = commands.iter();
    commands
        .filter_map(|command| swarmer_arguments(command))
        .collect()
}

/// Returns the parser's error, unless it only prints help or a sentence has left arguments out.
fn parse_error(
    parser: &mut Command,
    arguments: &[String],
    is_in_sentence: bool,
) -> Option<clap::Error> {
    let words = arguments.iter().map(OsString::from);
    let words = std::iter::once("swarmer".into()).chain(words);
    let error = command_line::parse_with(parser, words).err()?;
    let value = error.get(ContextKind::InvalidValue);
    let lacks_value = matches!(value, Some(ContextValue::String(value)) if value.is_empty());
    let is_accepted = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_in_sentence,
        ErrorKind::InvalidValue => is_in_sentence && lacks_value,
        _ => false,
    };
    (!is_accepted).then_some(error)
}

#[test]
fn every_command_line_in_the_manual_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut paths = vec![root.join("README.md")];
    for directory in DIRECTORIES {
        pages(&root.join(directory), &mut paths);
    }
    let mut parser = command_line::command();
    let mut in_blocks = 0_usize;
    let mut errors = Vec::new();
    for path in paths {
        let page = path.strip_prefix(&root).unwrap().display();
        for snippet in snippets(&fs::read_to_string(&path).unwrap()) {
            for arguments in invocations(&snippet.code) {
                in_blocks += usize::from(!snippet.is_in_sentence);
                if let Some(error) = parse_error(&mut parser, &arguments, snippet.is_in_sentence) {
                    let number = snippet.line_number;
                    let code = &snippet.code;
                    errors.push(format!("{page}:{number}: {code}\n{error}"));
                }
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    assert!(in_blocks > 200, "only {in_blocks} commands were found");
}

#[test]
fn commands_are_found_in_shell_code() {
    let cases: [(&str, &[&[&str]]); 10] = [
        ("swarmer ps  # isn't | swarmer x", &[&["ps"]]),
        ("A=b sudo -E swarmer up", &[&["up"]]),
        ("swarmer ca show | sudo tee swarmer", &[&["ca", "show"]]),
        (
            "(cd a; swarmer b >>c d) && swarmer e <f 2>&1",
            &[&["b", "d"], &["e"]],
        ),
        (
            "swarmer a \"$(swarmer b < c)\"",
            &[&["b"], &["a", "OUTPUT"]],
        ),
        ("sudo \"$(command -v swarmer)\" demo", &[&["demo"]]),
        (
            "\"$HOME/swarmer\" a 'b && c > #d'",
            &[&["a", "b && c > #d"]],
        ),
        (r#"swarmer a "b\"; c""#, &[&["a", "b\"; c"]]),
        ("swarmer members expect N", &[&["members", "expect", "3"]]),
        ("journalctl -u swarmer", &[]),
    ];
    for (code, expected) in cases {
        assert_eq!(invocations(code), expected, "{code}");
    }
}

#[test]
fn snippets_include_indented_blocks_and_leave_out_output() {
    let page = "1. Run `a`:\n   ```\n   b \\\n     c\n   ```\n```console\n$ d\noutput `e`\n```";
    let found = snippets(page);
    let found = found.iter();
    let found = found.map(|snippet| {
        (
            snippet.line_number,
            snippet.code.as_str(),
            snippet.is_in_sentence,
        )
    });
    let expected = [(1, "a", true), (3, "b c", false), (7, "d", false)];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn only_a_sentence_may_leave_arguments_out() {
    let mut parser = command_line::command();
    for (code, fails_in_block, fails_in_sentence) in [
        ("swarmer volume move shop_db", false, false),
        ("swarmer volume move", true, false),
        ("swarmer up --host", true, false),
        ("swarmer volume mvoe shop_db", true, true),
        ("swarmer up --hots web=a", true, true),
        ("swarmer token derive king", true, true),
    ] {
        let arguments = &invocations(code)[0];
        let mut fails = |in_sentence| parse_error(&mut parser, arguments, in_sentence).is_some();
        assert_eq!(fails(false), fails_in_block, "{code}");
        assert_eq!(fails(true), fails_in_sentence, "{code}");
    }
}
