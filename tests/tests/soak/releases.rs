//! The stored data of the releases still works when its certificates have expired.

use anyhow::Result;

use crate::docker::releases::{release_0_2_0, release_0_3_0, release_0_6_0, release_0_7_0};

#[test]
#[ignore = "make release-check"]
fn the_data_of_0_2_0_still_works_a_year_later() -> Result<()> {
    release_0_2_0::stored_data::check_a_year_later()
}

#[test]
#[ignore = "make release-check"]
fn the_data_of_0_3_0_still_works_a_year_later() -> Result<()> {
    release_0_3_0::stored_data::check_a_year_later()
}

#[test]
#[ignore = "make release-check"]
fn the_data_of_0_6_0_still_works_a_year_later() -> Result<()> {
    release_0_6_0::stored_data::check_a_year_later()
}

#[test]
#[ignore = "make release-check"]
fn the_data_of_0_7_0_still_works_a_year_later() -> Result<()> {
    release_0_7_0::stored_data::check_a_year_later()
}
