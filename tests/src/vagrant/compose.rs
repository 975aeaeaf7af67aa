//! Runs `swarmer up` on the operator's machine: the image is built on a node, and the data is on a pinned volume.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::Project;
use crate::{lab, process, wait};

pub(super) const HOST: &str = "shop.example.com";
const SERVES_WITHIN: Duration = Duration::from_secs(300);
/// The service appends its page to a file on the volume at each start, and serves that file.
const FILES: &str = r#"
mkdir -p shop && cd shop
cat >Dockerfile <<END
FROM $1
COPY page /
CMD ["sh", "-c", "cat /page >>/data/index.html && exec httpd -f -p 8080 -h /data"]
END
cat >compose.yaml <<END
services:
  web:
    build: .
    stop_signal: SIGKILL
    expose: ["8080"]
    volumes: ["data:/data"]
volumes:
  data:
END
echo "$2" >page
"#;

/// Deploys two versions of a project, replicates its volume, and removes it. `image` is busybox in the cluster's
/// registry, and `machines` are the nodes' names and addresses.
pub fn check_up(project: &Project, machines: [(&str, &str); 3], image: &str) -> Result<()> {
    lab::link_docker_plugins(&project.home())?;
    for (page, served) in [("first", "first\n"), ("second", "first\nsecond\n")] {
        let up = format!("\"$SWARMER\" up --host web={HOST} --ca cluster 2>&1");
        let mut shell = project.command("sh")?;
        shell.args(["-ec", &format!("{FILES}{up}"), "sh", image, page]);
        let (took, printed) = wait::timed(|| process::run(&mut shell));
        eprintln!("{}    swarmer up: {took:.0?}", printed?);
        for (_, address) in machines {
            serves(project, address, served)?;
        }
    }
    super::replication::check(project, machines)?;
    let down = ["down", "--name", "shop", "--volumes", "--yes"];
    project.swarmer(&down).map(drop)
}

fn serves(project: &Project, address: &str, page: &str) -> Result<()> {
    wait::until(&format!("{address} serves the shop"), SERVES_WITHIN, || {
        wait::briefly(Duration::from_secs(1));
        let served = project.https(HOST, address)?;
        ensure!(served.trim() == page.trim(), "{served}");
        Ok(())
    })
}
