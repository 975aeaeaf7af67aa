//! Suggests the key that an unknown one may be a misspelling of.

use super::error::Problem;

/// Formats a list of alternatives as `a, b or c`.
pub(crate) fn one_of(words: &[&str]) -> String {
    match words {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] => format!("{} or {last}", first.join(", ")),
    }
}

/// Builds the error for a key that is not in `known`. A typo, such as the comma in `{ token: a,b }`, can turn part of a
/// secret into a key. The error therefore quotes the key only if it resembles a known key, or is a plain word with a
/// value.
pub(crate) fn unknown_key(name: &str, known: &[&str], has_value: bool) -> Problem {
    let folded = name.to_ascii_lowercase().replace('-', "_");
    let nearest = known.iter().map(|key| (distance(&folded, key), *key)).min();
    let near = nearest.filter(|(distance, key)| *distance <= 1 + key.len() / 5);
    let is_word = is_showable(name) && !name.bytes().any(|b| b.is_ascii_digit());
    Problem::UnknownKey {
        found: (near.is_some() || (has_value && is_word)).then(|| name.to_owned()),
        hint: match near {
            Some((_, key)) => format!("did you mean {key:?}?"),
            None => format!("expected {}", one_of(known)),
        },
    }
}

/// Whether errors can quote this key as part of a path.
pub(crate) fn is_showable(name: &str) -> bool {
    (1..=24).contains(&name.len())
        && name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
}

/// The Levenshtein distance, over bytes, except that swapped letters count as one edit.
pub fn distance(a: &str, b: &str) -> usize {
    let sorted = |text: &str| {
        let mut bytes = text.as_bytes().to_vec();
        bytes.sort_unstable();
        bytes
    };
    if a != b && sorted(a) == sorted(b) {
        return 1;
    }
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut last = i + 1;
        let mut diagonal = i;
        for (j, y) in b.bytes().enumerate() {
            let above = row.get(j + 1).copied().unwrap_or(usize::MAX - 1);
            let cost = (diagonal + usize::from(x != y))
                .min(above + 1)
                .min(last + 1);
            if let Some(cell) = row.get_mut(j) {
                *cell = last;
            }
            diagonal = above;
            last = cost;
        }
        if let Some(cell) = row.last_mut() {
            *cell = last;
        }
    }
    row.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_key_gets_a_suggestion_and_any_other_the_list_of_keys() {
        let known = ["stack", "dc", "session_grace"];
        let error = |name, has_value| unknown_key(name, &known, has_value).to_string();
        let cases = [
            ("stak", "unknown key \"stak\", did you mean \"stack\"?"),
            (
                "session-Grace",
                "unknown key \"session-Grace\", did you mean \"session_grace\"?",
            ),
            ("cd", "unknown key \"cd\", did you mean \"dc\"?"),
            (
                "colour",
                "unknown key \"colour\", expected stack, dc or session_grace",
            ),
            (
                "q7ZkPw93mVt",
                "unknown key, expected stack, dc or session_grace",
            ),
        ];
        for (name, message) in cases {
            assert_eq!(error(name, true), message);
        }
        assert!(
            !error("colour", false).contains("colour"),
            "it may be half a value"
        );
    }

    #[test]
    fn distance_is_the_number_of_edits() {
        let cases = [
            ("", "", 0),
            ("", "abc", 3),
            ("abc", "", 3),
            ("kitten", "sitting", 3),
        ];
        for (a, b, edits) in cases {
            assert_eq!(distance(a, b), edits, "{a} {b}");
        }
    }
}
