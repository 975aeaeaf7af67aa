//! The variants of [`commands`].

use anyhow::Result;

use crate::docker::up::commands;

#[test]
#[ignore = "make release-check"]
fn services_and_jobs_are_stopped_and_a_run_builds_its_image() -> Result<()> {
    commands::check(commands::VARIANTS)
}
