//! The end of a command's output.

use std::collections::VecDeque;

/// Keeps the last bytes that a command has printed, as Consul does: the reason of a failure is there.
#[derive(Clone, Debug)]
pub struct Tail {
    most: usize,
    kept: VecDeque<u8>,
    printed: usize,
}

impl Tail {
    #[must_use]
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
        let over = self.kept.len().saturating_sub(self.most);
        self.kept.drain(..over);
    }

    /// Says how much is missing, if anything is.
    #[must_use]
    pub fn text(mut self) -> String {
        let (kept, printed) = (self.kept.len(), self.printed);
        let text = String::from_utf8_lossy(self.kept.make_contiguous());
        if printed > kept {
            format!("Captured {kept} of {printed} bytes\n...\n{text}")
        } else {
            text.into_owned()
        }
    }
}
