//! Chooses the log lines that explain a failed deploy.

use std::collections::BTreeMap;

/// The newest of several lines that differ only in their numbers, as those of an access log do, go first.
const OF_ONE_FORM: usize = 3;

/// The last `most` lines, in their order, but repeated lines do not push earlier ones out.
pub fn log_excerpt(lines: Vec<String>, most: usize) -> Vec<String> {
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    let newest_first = lines.into_iter().enumerate().rev().map(|(at, line)| {
        let count = seen.entry(line.replace(char::is_numeric, "")).or_default();
        *count += 1;
        (*count > OF_ONE_FORM, at, line)
    });
    let mut chosen: Vec<_> = newest_first.collect();
    chosen.sort_by_key(|(is_repeated, ..)| *is_repeated);
    chosen.truncate(most);
    chosen.sort_by_key(|(_, at, _)| *at);
    chosen.into_iter().map(|(.., line)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_access_log_does_not_push_the_error_out() {
        let requests = (1..=99).map(|number| format!("GET / 500 in {number} ms"));
        let lines = ["Fatal: no settings".to_owned()]
            .into_iter()
            .chain(requests);
        let shown = log_excerpt(lines.collect(), 5);
        assert_eq!(
            [&shown[0], &shown[4]],
            ["Fatal: no settings", "GET / 500 in 99 ms"]
        );
    }
}
