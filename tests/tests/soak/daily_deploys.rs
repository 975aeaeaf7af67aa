//! With the default delays, a stack's images take no more space once its history is full.

use anyhow::{Result, ensure};

use crate::docker::up::disks::{layers, release, stored_images};
use crate::docker::up::{Project, is_possible, start, until};

const HISTORY: usize = 20;

#[test]
#[ignore = "takes minutes: make soak"]
fn built_images_expire_with_the_deploy_history() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let cluster = &start(0)?;
    let project = &Project::new(cluster, "daily")?;
    let server = cluster.node("s1");
    for releases in [HISTORY + 2, 8] {
        (0..releases).try_for_each(|_| release(project, "s1"))?;
        until(cluster, "only the images of the history are left", || {
            // The build cache also has the last context.
            let left = (stored_images(project)?.len(), layers(server)?);
            ensure!(left == (HISTORY, HISTORY + 1), "{left:?} are left");
            Ok(())
        })?;
    }
    project.run("stack rollback daily 11 --yes").map(drop)
}
