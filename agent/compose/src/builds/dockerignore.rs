//! Matches paths against a `.dockerignore` file. The rules are Docker's, which differ from Git's: every pattern is
//! relative to the root of the context, and an exception can include a file below an ignored directory.

use std::cell::OnceCell;

use regex::Regex;

const MAX_PATTERNS: usize = 5000;
/// A longer pattern may exceed the size of a compiled regular expression.
const ALWAYS_COMPILES: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DockerignoreError {
    #[error("line {line}: {pattern:?} is not a valid pattern")]
    Invalid { line: usize, pattern: String },
    #[error("line {line}: the file has more than {MAX_PATTERNS} patterns, which is the limit")]
    TooMany { line: usize },
}

#[derive(Debug)]
pub struct Dockerignore {
    patterns: Vec<Pattern>,
}

#[derive(Debug)]
struct Pattern {
    /// Whether the line starts with `!`.
    is_exception: bool,
    /// The text before the first wildcard.
    prefix: String,
    /// The text after the last wildcard, which every matching path contains.
    suffix: String,
    /// Matches the named paths and everything below them. `None`: the pattern has no wildcard.
    expression: Option<String>,
    /// Compiling is slow, and most patterns never meet a path with their prefix and suffix.
    regex: OnceCell<Option<Regex>>,
}

impl Dockerignore {
    pub fn parse(text: &str) -> Result<Self, DockerignoreError> {
        let lines = (1..).zip(text.lines().flat_map(|line| line.split('\r')));
        let lines = lines.filter(|(_, text)| !text.starts_with('#') && !text.trim().is_empty());
        if let Some((line, _)) = lines.clone().nth(MAX_PATTERNS) {
            return Err(DockerignoreError::TooMany { line });
        }
        let mut patterns = Vec::new();
        for (line, text) in lines {
            let invalid = || DockerignoreError::Invalid {
                line,
                pattern: text.to_owned(),
            };
            patterns.push(Pattern::parse(text.trim()).ok_or_else(invalid)?);
        }
        Ok(Self { patterns })
    }

    /// `path` is relative to the context. The last matching pattern decides.
    pub fn ignores(&self, path: &str) -> bool {
        let last = self.patterns.iter().rfind(|pattern| pattern.matches(path));
        last.is_some_and(|pattern| !pattern.is_exception)
    }

    /// Whether a directory is ignored with everything in it, so that it need not be read.
    pub fn ignores_all_of(&self, directory: &str) -> bool {
        let below = format!("{directory}/");
        for pattern in self.patterns.iter().rev() {
            if !pattern.is_exception && pattern.matches(directory) {
                return true;
            }
            let may_match =
                pattern.prefix.starts_with(&below) || below.starts_with(&pattern.prefix);
            if pattern.is_exception && may_match {
                return false;
            }
        }
        false
    }
}

impl Pattern {
    fn parse(line: &str) -> Option<Self> {
        let (is_exception, text) = match line.strip_prefix('!') {
            Some("") => return None,
            Some(rest) => (true, clean(rest.trim())),
            None => (false, clean(line)),
        };
        let prefix = text.split(['*', '?', '[', '\\']).next()?;
        let suffix = text.rsplit(['*', '?', ']', '\\']).next()?;
        let expression = format!("(?s)^{}(/|$)", expression(&text)?);
        let pattern = Self {
            is_exception,
            prefix: prefix.to_owned(),
            // `**/` also matches nothing.
            suffix: suffix.trim_start_matches('/').to_owned(),
            expression: (prefix != text).then_some(expression),
            regex: OnceCell::new(),
        };
        let may_be_invalid = text.contains('[') || text.len() > ALWAYS_COMPILES;
        if may_be_invalid && pattern.expression.is_some() {
            pattern.regex()?;
        }
        Some(pattern)
    }

    fn regex(&self) -> Option<&Regex> {
        let compile = || Regex::new(self.expression.as_ref()?).ok();
        self.regex.get_or_init(compile).as_ref()
    }

    fn matches(&self, path: &str) -> bool {
        let Some(rest) = path.strip_prefix(&self.prefix) else {
            return false;
        };
        if self.expression.is_none() {
            return rest.is_empty() || rest.starts_with('/');
        }
        rest.contains(&self.suffix) && self.regex().is_some_and(|regex| regex.is_match(path))
    }
}

/// Returns a pattern that matches exactly this path.
pub fn literal(path: &str) -> String {
    // The leading slash keeps a `#` or `!` from having its special meaning.
    let mut pattern = "/".to_owned();
    for letter in path.chars() {
        if matches!(letter, '*' | '?' | '[' | ']' | '\\') {
            pattern.push('\\');
        }
        pattern.push(letter);
    }
    pattern
}

/// Resolves `.` and `..`, and removes leading, trailing and repeated slashes.
pub(super) fn clean(path: &str) -> String {
    swarmer_core::paths::components(path).join("/")
}

/// Translates a pattern into a regular expression.
fn expression(pattern: &str) -> Option<String> {
    // Docker treats `**.log` as a suffix.
    if let Some(suffix) = pattern.strip_prefix("**")
        && !suffix.contains(['*', '?', '[', ']', '\\'])
        && !suffix.starts_with('/')
    {
        return Some(format!(".*{}", regex::escape(suffix)));
    }
    let escaped = |letter: char| regex::escape(&letter.to_string());
    let mut result = String::new();
    let mut in_class = false;
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => result.push_str(&escaped(letters.next()?)),
            '[' | ']' if in_class == (letter == ']') => {
                in_class = !in_class;
                result.push(letter);
            }
            '^' | '-' if in_class => result.push(letter),
            _ if in_class => result.push_str(&escaped(letter)),
            '*' if letters.next_if_eq(&'*').is_some() => {
                letters.next_if_eq(&'/');
                result.push_str(letters.peek().map_or(".*", |_| "(.*/)?"));
            }
            '*' => result.push_str("[^/]*"),
            '?' => result.push_str("[^/]"),
            _ => result.push_str(&escaped(letter)),
        }
    }
    (!in_class).then_some(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_follow_docker_s_rules() {
        for (file, path, is_ignored) in [
            ("*.log", "a.log", true),
            ("*.log", "sub/a.log", false),
            ("**/*.log", "a.log", true),
            ("**/*.log", "sub/deep/a.log", true),
            ("**.log", "sub/a.log", true),
            ("**/tmp", "a/tmp/b", true),
            ("**/tmp", "a/xtmp", false),
            ("node_modules/", "node_modules/a/b", true),
            ("node_modules", "web/node_modules", false),
            ("node", "node_modules", false),
            ("/a/./b/../c", "a/c", true),
            ("a/**", "a", false),
            ("a/**", "a/b/c", true),
            ("a/**/z", "a/z", true),
            ("temp?", "tempa", true),
            ("*.py[cod]", "a.pyc", true),
            ("[^a-c]x", "bx", false),
            ("a+(b).c", "a+(b).c", true),
            ("a\\*", "ab", false),
            (".", "a", false),
            ("# a\n\n  b  \r\n", "b", true),
            ("# a\rb\r", "b", true),
            ("#a", "#a", false),
            ("*\n!src", "src/main.rs", false),
            ("*\n! src", "other", true),
            ("docs\n!docs/keep", "docs/keep", false),
            ("!README.md\n*.md", "README.md", true),
            (&*literal("#a[1]*"), "#a[1]*/b", true),
            (&*literal("a*"), "ab", false),
        ] {
            let rules = Dockerignore::parse(file).unwrap();
            assert_eq!(rules.ignores(path), is_ignored, "{file:?} {path}");
        }
    }

    #[test]
    fn a_directory_is_skipped_only_if_no_exception_can_match_below_it() {
        for (file, is_skipped) in [
            ("", false),
            ("data", true),
            ("data/*", false),
            ("*\n!src", true),
            ("*\n!data", false),
            ("data\n!data/seed", false),
            ("data\n!**/keep", false),
            ("!**/keep\ndata", true),
        ] {
            let rules = Dockerignore::parse(file).unwrap();
            assert_eq!(rules.ignores_all_of("data"), is_skipped, "{file:?}");
        }
    }

    #[test]
    fn an_invalid_pattern_is_reported_with_its_line() {
        for pattern in ["!", "[a", "a\\", "[z-a]"] {
            let error = Dockerignore::parse(&format!("a\n{pattern}")).unwrap_err();
            let pattern = pattern.to_owned();
            assert_eq!(error, DockerignoreError::Invalid { line: 2, pattern });
        }
    }

    #[test]
    fn the_number_of_patterns_is_limited() {
        let full = "# A comment does not count.\n*.log\n".repeat(MAX_PATTERNS);
        assert!(Dockerignore::parse(&full).unwrap().ignores("a.log"));
        let error = Dockerignore::parse(&format!("{full}a")).unwrap_err();
        assert_eq!(error, DockerignoreError::TooMany { line: 10_001 });
    }
}
