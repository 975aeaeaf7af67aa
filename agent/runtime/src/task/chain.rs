//! Printing an error with its causes.

use std::error::Error;
use std::fmt;

/// Any error, for callers that only report it.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Prints an error and its causes on one line, joined by `: `. A cause whose text the error already
/// ends with is not repeated.
pub struct Chain<'a>(pub &'a (dyn Error + 'a));

impl fmt::Display for Chain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut last = self.0.to_string();
        f.write_str(&last)?;
        let mut cause = self.0.source();
        while let Some(error) = cause {
            let text = error.to_string();
            if !last.ends_with(&text) {
                write!(f, ": {text}")?;
            }
            last = text;
            cause = error.source();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot write {path}")]
    struct Outer {
        path: &'static str,
        #[source]
        cause: std::io::Error,
    }

    #[derive(Debug, thiserror::Error)]
    #[error("store: {0}")]
    struct Transparent(#[source] Outer);

    #[test]
    fn each_cause_is_printed_once() {
        let outer = || Outer {
            path: "/x",
            cause: std::io::Error::other("disk full"),
        };
        assert_eq!(Chain(&outer()).to_string(), "cannot write /x: disk full");
        let transparent = Transparent(outer());
        assert_eq!(
            Chain(&transparent).to_string(),
            "store: cannot write /x: disk full"
        );
    }
}
