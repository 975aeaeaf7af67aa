//! Copies of outside images on three servers, one of which has another architecture.

use anyhow::Result;

use crate::docker::up::commands::image_sources;

#[test]
#[ignore = "make soak"]
fn a_copy_has_each_architecture_and_may_come_from_another_server() -> Result<()> {
    image_sources::check("a_copy_has_each_architecture_and_may_come_from_another_server")
}
