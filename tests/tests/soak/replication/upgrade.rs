//! A volume that the previous release has replicated.

use anyhow::Result;
use harness::binary;
use harness::phases::Phases;

use crate::docker::replication::site::Site;

#[test]
#[ignore = "make release-check"]
fn a_volume_of_the_previous_release_fails_over_after_the_upgrade() -> Result<()> {
    let phases = Phases::of("the previous release replicates the volume");
    let Some(site) = Site::of_program(0, &binary::previous_release()?)? else {
        return Ok(());
    };
    site.run(|site| {
        site.operator.run("volume replicate shop_db --yes")?;
        let (owner, standby) = site.in_sync()?;
        let third = site.third()?;

        phases.phase("each node gets the new program while the database writes");
        let program = binary::swarmer()?.display().to_string();
        for name in [&standby, &third, &owner] {
            let script = format!(
                "ln -sf {program} /usr/bin/swarmer; pkill -xf 'swarmer (agent|replication)'"
            );
            site.guest(name).sh(&script)?;
            site.operator.run("status --wait-healthy")?;
            site.has_all_rows()?;
        }
        site.operator.run("volume backup shop_db")?;

        phases.phase("the owner loses its power, which must not look like a rollback");
        let (owner, _) = site.in_sync()?;
        site.power_off(&owner)?;
        site.fails_over_from(&owner)
    })
}
