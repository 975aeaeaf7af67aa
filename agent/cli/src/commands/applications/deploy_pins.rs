//! `swarmer deploy` offers to pin services to their volumes, in the Compose file itself.

use std::fs;
use std::io::{self, IsTerminal as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use swarmer_core::config::encode_like;
use swarmer_plan::spec::pins::ServiceVolumes;
use swarmer_plan::spec::stack::Stack;
use swarmer_plan::stacks::stack_changes::name_in_file;
use swarmer_plan::volumes::{missing_pins, with_pins};
use swarmer_runtime::disk;

use crate::failure::Failure;
use crate::terminal::consent;

/// The file's text with all pins that it lacks, if these are `wanted`, or somebody says so when `asked`.
pub(crate) fn offer(
    text: &str,
    stack: &Stack,
    wanted: bool,
    asked: bool,
) -> Result<Option<String>, Failure> {
    let mut changed = text.to_owned();
    let mut lines = Vec::new();
    for (name, spec) in &stack.services {
        let pins = missing_pins(&ServiceVolumes::of(name, spec));
        let short = name_in_file(name, &stack.name).unwrap_or(name);
        let shown = pins.join(", ");
        if pins.is_empty() {
            continue;
        }
        match with_pins(&changed, short, &pins) {
            Some(with) => {
                changed = with;
                lines.push(format!("The constraint {shown} keeps {short} on the node that has its data, and enables backups."));
            }
            None if wanted => {
                return Err(Failure::new(
                    format!(
                        "nothing was changed: cannot edit the `deploy` section of {short}, because it uses YAML braces or anchors"
                    ),
                    format!(
                        "Add this to its deploy.placement.constraints, and remove any node.hostname constraint: {shown}"
                    ),
                ));
            }
            None => {}
        }
    }
    let agrees = || {
        let act = "Add these constraints to the file, replacing any node.hostname constraint";
        asked && io::stdin().is_terminal() && consent::confirm(act, &lines, false, false).is_ok()
    };
    Ok((!lines.is_empty() && (wanted || agrees())).then_some(changed))
}

/// The volumes that the stack's services mount and are pinned to.
pub(crate) fn pinned_volumes(stack: &Stack) -> Vec<String> {
    ServiceVolumes::of_stack(stack)
        .flat_map(|service| &service.pins & &service.mounts)
        .collect()
}

/// In the encoding that the file has.
pub(crate) fn save(file: &Path, text: &str) -> io::Result<()> {
    let file = fs::canonicalize(file)?;
    let mode = fs::metadata(&file)?.permissions().mode();
    disk::replace_user_file(&file, &encode_like(&fs::read(&file)?, text), mode)
}
