//! Suggests the key that an unknown one may be a misspelling of.

pub use strsim::osa_distance as distance;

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
    fn an_anagram_is_no_misspelling() {
        let error = unknown_key("kcats", &["stack"], true).to_string();
        assert_eq!(error, "unknown key \"kcats\", expected stack");
    }
}
