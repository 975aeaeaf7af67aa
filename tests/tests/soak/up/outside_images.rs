//! Copies of outside images: without their registry, and on servers with different architectures.

use anyhow::Result;

use crate::docker::up::commands::{image_sources, outside_images};

#[test]
#[ignore = "make release-check"]
fn stacks_outlive_the_registry_of_their_images() -> Result<()> {
    outside_images::check()
}

#[test]
#[ignore = "make soak"]
fn a_copy_has_each_architecture_and_may_come_from_another_server() -> Result<()> {
    image_sources::check()
}

#[test]
#[ignore = "make release-check"]
fn an_image_with_a_skipped_layer_gets_a_copy() -> Result<()> {
    outside_images::check_skipped_layer()
}
