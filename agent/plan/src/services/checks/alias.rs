//! Checks that follow the checks of another service, or of a node.

use swarmer_core::model::{CheckRow, CheckStatus};

/// The type of these checks, as the catalog shows it.
pub const ALIAS: &str = "alias";

/// The worst result among `checks`, those of the node that is followed: of the node itself, and of
/// `service` unless that is empty.
pub fn aliased<'a>(
    service: &str,
    checks: impl Iterator<Item = &'a CheckRow>,
) -> (CheckStatus, String) {
    let counts = |row: &&CheckRow| match row.service_id.as_str() {
        // Two aliases on one node would keep each other critical.
        "" => row.kind != ALIAS,
        id => id.to_lowercase() == service.to_lowercase(),
    };
    match checks.filter(counts).max_by_key(|row| row.status) {
        None => (CheckStatus::Passing, "No checks found.".to_owned()),
        Some(row) if row.status == CheckStatus::Passing => {
            (row.status, "All checks passing.".to_owned())
        }
        Some(row) => {
            let output = format!("Aliased check {:?} failing: {}", row.name, row.output);
            (row.status, output)
        }
    }
}
