//! CI's rolling upgrade, from the previous release.

use anyhow::Result;
use harness::binary;

use crate::docker::upgrade::roll_cluster;

#[test]
#[ignore = "make release-check"]
fn a_cluster_of_the_previous_release_is_rolled_to_todays_program() -> Result<()> {
    roll_cluster(Some(&binary::previous_release()?))
}
