//! Many previews come and go.

use anyhow::{Result, ensure};

use crate::docker::up::team::{clone, remains};
use crate::docker::up::{is_possible, sh, start_with, until};

#[test]
#[ignore = "takes minutes: make soak"]
fn thirty_previews_leave_nothing_behind() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let cluster = &start_with(1, 0, "timing: { cleanup: 20s }")?;
    let server = cluster.node("s1");
    let operator = clone(cluster, "operator", 0, "")?;
    let _proxy = crate::docker::proxy::entry(server)?;
    operator.run("proxy on --ca cluster")?;
    operator.run("env set PAY_KEY=preview --name pr-*")?;
    let files = || {
        sh(
            server,
            &format!(
                "find {} -type f -size +0 | grep -E '/(deploys|blobs)/' | sort",
                server.folder().display()
            ),
        )
    };
    let before = files()?;
    for number in 100..130 {
        let pipeline = clone(cluster, "ci", number, "deployer --stack pr-*")?;
        pipeline.write(
            "compose.override.yaml",
            "services: {web: {volumes: ['data:/data']}, db: !reset null, worker: !reset null}",
        )?;
        pipeline.run(&format!(
            "up --name pr-{number} --host web=pr-{number}.example.com"
        ))?;
        if number % 5 == 0 {
            operator.run(&format!("volume backup pr-{number}_data"))?;
        }
        pipeline.run(&format!("down --purge --yes --name pr-{number}"))?;
    }
    until(cluster, "the collectors have run", || {
        let left = remains(&operator, "pr-1")?;
        let images = operator.docker("images")?;
        let now = files()?;
        ensure!(
            left.is_empty() && !images.contains("pr-1") && now == before,
            "{left:?}\n{images}\n{now}"
        );
        Ok(())
    })
}
