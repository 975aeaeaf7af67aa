//! Limits what a project expands to. Variables, env files and `extends` repeat their content wherever they are used, so
//! a small project could otherwise fill the memory.

use std::cell::Cell;

use swarmer_core::config::error::Problem;
use swarmer_core::config::yaml::{Limits, Node, Value};

#[derive(Default)]
pub(crate) struct Budget {
    nodes: Cell<usize>,
    bytes: Cell<usize>,
}

impl Budget {
    /// Fails if more was spent than the limits allow.
    pub(crate) fn check(&self) -> Result<(), Problem> {
        let limits = Limits::COMPOSE;
        if self.nodes.get() > limits.nodes as usize {
            Err(Problem::TooMuch(limits.too_many_nodes))
        } else if self.bytes.get() > limits.text {
            Err(Problem::TooMuch(limits.too_much_text))
        } else {
            Ok(())
        }
    }

    pub(crate) fn spend(&self, nodes: usize, bytes: usize) -> Result<(), Problem> {
        self.nodes.set(self.nodes.get().saturating_add(nodes));
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        self.check()
    }

    pub(crate) fn spend_on(&self, node: &Node) -> Result<(), Problem> {
        match &node.value {
            Value::Text(text) => return self.spend(1, text.len()),
            Value::List(items) => items.iter().try_for_each(|item| self.spend_on(item))?,
            Value::Map(entries) => {
                for (key, value) in entries {
                    self.spend_on(key)?;
                    self.spend_on(value)?;
                }
            }
            _ => {}
        }
        self.spend(1, 0)
    }

    /// Pays for what `read` returns. Beyond the limits nothing is read, so the caller must [`Self::check`] afterwards.
    pub(crate) fn meter<T: AsRef<[u8]>>(&self, read: impl FnOnce() -> Option<T>) -> Option<T> {
        self.check().ok()?;
        let content = read()?;
        self.spend(0, content.as_ref().len()).ok()?;
        Some(content)
    }
}
