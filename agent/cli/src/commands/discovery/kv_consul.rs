//! What Consul's `kv` prints, for scripts that give flags as they give them to `consul`: with one dash.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;

use crate::client::kv::KeyValue;
use crate::failure::Failure;
use crate::terminal::output;

/// Flags of `consul kv get` that `swarmer` has no use for, and how they came.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct Shown {
    /// Print output in Consul's format. Set automatically when a flag has a single dash, such as -recurse
    #[arg(long, hide = true)]
    pub(crate) as_consul: bool,
    #[arg(long, hide = true)]
    base64: bool,
    #[arg(long, hide = true)]
    detailed: bool,
}

impl Shown {
    /// One value, or with `recurse` all of them, `KEY:VALUE`.
    pub(crate) fn print(self, entries: &[KeyValue], recurse: bool) -> Result<(), Failure> {
        let entries = entries.iter().map(|entry| self.entry(entry, recurse));
        let between: &[u8] = if self.detailed { b"\n" } else { b"" };
        output::raw(&entries.collect::<Vec<_>>().join(between))
    }

    fn entry(self, entry: &KeyValue, recurse: bool) -> Vec<u8> {
        let value = if self.base64 {
            STANDARD.encode(entry.bytes()).into_bytes()
        } else {
            entry.bytes()
        };
        let mut text = String::new();
        if self.detailed {
            let session = entry.session.as_deref().unwrap_or("-");
            for (name, what) in [
                ("CreateIndex", entry.create_index.to_string()),
                ("Flags", entry.flags.to_string()),
                ("Key", entry.key.clone()),
                ("LockIndex", entry.lock_index.to_string()),
                ("ModifyIndex", entry.modify_index.to_string()),
                ("Session", session.to_owned()),
            ] {
                let _ = writeln!(text, "{name:<17}{what}");
            }
            text.push_str(if value.is_empty() {
                "Value"
            } else {
                "Value            "
            });
        } else if recurse {
            let _ = write!(text, "{}:", entry.key);
        }
        [text.as_bytes(), &value, b"\n"].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_look_as_in_consul() {
        let text = r#"{"Key": "app/a", "Value": "aGk=", "Flags": 7, "CreateIndex": 16, "ModifyIndex": 20, "LockIndex": 0}"#;
        let entry: KeyValue = serde_json::from_str(text).unwrap();
        let shown = |base64, detailed, recurse| {
            let shown = Shown {
                as_consul: true,
                base64,
                detailed,
            };
            String::from_utf8(shown.entry(&entry, recurse)).unwrap()
        };
        assert_eq!(shown(false, false, false), "hi\n");
        assert_eq!(shown(false, false, true), "app/a:hi\n");
        assert_eq!(shown(true, false, true), "app/a:aGk=\n");
        let whole = "CreateIndex      16\nFlags            7\nKey              app/a\nLockIndex        0\nModifyIndex      20\nSession          -\nValue            hi\n";
        assert_eq!(shown(false, true, true), whole);
    }
}
