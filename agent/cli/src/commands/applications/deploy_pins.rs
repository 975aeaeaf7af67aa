//! `swarmer deploy --pin` writes the constraints of volumes into the Compose file.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use swarmer_plan::spec::pins::ServiceVolumes;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::name_in_file;
use swarmer_plan::volumes::{missing_pins, with_pins};
use swarmer_runtime::disk;

use crate::failure::Failure;

/// The file's text with all pins, if it lacks any.
pub(crate) fn add_to_file(text: &str, stack: &Stack) -> Result<Option<String>, Failure> {
    let mut changed = text.to_owned();
    for (name, spec) in &stack.services {
        let pins = missing_pins(&ServiceVolumes::of(name, spec));
        let short = name_in_file(name, &stack.name).unwrap_or(name);
        if pins.is_empty() {
            continue;
        }
        changed = with_pins(&changed, short, &pins).ok_or_else(|| {
            Failure::new(
                format!(
                    "nothing was changed: cannot edit the `deploy` section of {short}, because it uses YAML braces or anchors"
                ),
                format!(
                    "Add this to its deploy.placement.constraints, and remove any node.hostname constraint: {}",
                    pins.join(", ")
                ),
            )
        })?;
    }
    Ok((changed != text).then_some(changed))
}

/// The volumes that the stack's services mount and are pinned to.
pub(crate) fn pinned_volumes(stack: &Stack) -> Vec<String> {
    ServiceVolumes::of_stack(stack)
        .flat_map(|service| &service.pins & &service.mounts)
        .collect()
}

/// Saves the file as UTF-8, and keeps its mode.
pub(crate) fn save(file: &Path, text: &str) -> io::Result<()> {
    let file = fs::canonicalize(file)?;
    let mode = fs::metadata(&file)?.permissions().mode();
    disk::replace_user_file(&file, text.as_bytes(), mode)
}
