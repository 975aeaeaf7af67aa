//! What the commands print, and the questions that they ask.

pub(crate) mod consent;
pub(crate) mod output;
pub(crate) mod status_text;
pub(crate) mod table;
