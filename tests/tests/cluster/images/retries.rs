//! containerd sends a layer in one PUT, and repeats that request if it fails.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::images::Client;
use harness::needs::{self, Need};
use harness::{Cluster, process};

use super::faults::{wait_healthy, walk};

pub(crate) const WITHIN: Duration = Duration::from_secs(60);

/// The servers that have more than `bytes` of an unfinished upload.
pub(crate) fn receivers(cluster: &Cluster, bytes: u64) -> Vec<String> {
    let has_part = |name: &String| {
        let files = walk(&cluster.folder().join(name).join("registry/uploads"));
        let mut files = files.unwrap_or_default().into_iter();
        files.any(|file| file.metadata().is_ok_and(|file| file.len() > bytes))
    };
    let names = cluster.servers().map(|server| server.name().to_owned());
    names.filter(has_part).collect()
}

/// Removes interrupted uploads, so that [`receivers`] finds only the next one.
pub(crate) fn remove_leftovers(cluster: &Cluster) -> Result<()> {
    for server in cluster.servers() {
        let uploads = cluster
            .folder()
            .join(server.name())
            .join("registry/uploads");
        walk(&uploads)?.iter().try_for_each(std::fs::remove_file)?;
    }
    Ok(())
}

#[test]
fn an_interrupted_put_can_be_repeated() -> Result<()> {
    let needed = [Need::Program("curl"), Need::Program("sha256sum")];
    if !needs::met(&needed) {
        return Ok(());
    }
    let cluster = Cluster::of(3).workers(1).registry().start()?;
    wait_healthy(&cluster)?;
    let client = Client::of(&cluster)?;
    // Some scripts append the digest with a question mark.
    for (name, separator) in [("w1", '?'), ("s1", '&')] {
        remove_leftovers(&cluster)?;
        let node = cluster.node(name);
        let layer = cluster.folder().join("layer");
        std::fs::write(&layer, name.repeat(2 << 20))?;
        let sum = process::run(process::child_command("sha256sum").arg(&layer))?;
        let digest = format!("sha256:{}", sum.get(..64).context("no checksum")?);
        let mut post = client.curl(node, "/v2/app/blobs/uploads/");
        let location = process::run(post.args(["-X", "POST", "-w", "%header{location}"]))?;
        let url = format!("{}{separator}digest={digest}", location.trim());
        let put = || {
            let mut put = client.curl(node, &url);
            put.arg("-T").arg(&layer);
            put
        };
        let mut slow = put();
        slow.args(["--limit-rate", "100K"]);
        let slow = process::Process::spawn("curl", slow, &cluster.folder().join("curl.log"))?;
        cluster.wait("a part of the layer is stored", WITHIN, || {
            ensure!(receivers(&cluster, 0).len() == 2);
            Ok(())
        })?;
        drop(slow);
        process::run(&mut put())?;
        let found = process::run(&mut client.curl(node, &format!("/v2/app/blobs/{digest}")))?;
        ensure!(
            found.trim() == name.repeat(2 << 20),
            "{name} has another layer"
        );
    }
    Ok(())
}
