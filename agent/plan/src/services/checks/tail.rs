//! The end of a command's output.

use std::collections::VecDeque;

use crate::spec::mask::{MARGIN, Secrets};

/// Keeps the last bytes that a command has printed, as Consul does: the reason of a failure is there.
#[derive(Clone, Debug)]
pub struct Tail {
    most: usize,
    kept: VecDeque<u8>,
    printed: usize,
}

impl Tail {
    pub fn new(most: usize) -> Self {
        Self {
            most,
            kept: VecDeque::new(),
            printed: 0,
        }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.printed += bytes.len();
        self.kept.extend(bytes);
        let over = self
            .kept
            .len()
            .saturating_sub(self.most.saturating_add(MARGIN));
        self.kept.drain(..over);
    }

    /// Says how much is missing, if anything is.
    pub fn text(mut self, secrets: &Secrets) -> String {
        let kept = self.most;
        let printed = self.printed;
        let masked = secrets.mask(&String::from_utf8_lossy(self.kept.make_contiguous()));
        if printed > kept {
            let text = &masked[masked.ceil_char_boundary(masked.len().saturating_sub(kept))..];
            format!("Captured {kept} of {printed} bytes\n...\n{text}")
        } else {
            masked
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn t16_the_limit_does_not_leave_a_part_of_a_secret() {
        let container = serde_json::json!({ "Config": { "Env": ["PASSWORD=0123456789"] } });
        let mut tail = Tail::new(10);
        tail.push(b"login 0123456789 bad");
        assert!(
            tail.text(&Secrets::of_container(&container, Some(&[])))
                .ends_with("\nidden) bad")
        );
    }
}
