//! A restore is rehearsed while the original cluster runs.

use anyhow::{Result, ensure};
use harness::Node;
use harness::needs::Need;
use harness::process::run;

use super::site::{S3, Site, URL, WAITS_FOR_AGENT, sh};
use crate::docker::proxy::entry;
use crate::docker::volumes::is_possible;

fn swarmer(node: &Node, line: &str) -> Result<String> {
    run(&mut node.swarmer_as_root(&Vec::from_iter(line.split(' ')))?)
}

#[test]
fn e4_a_rehearsal_leaves_the_original_cluster_alone() -> Result<()> {
    if !is_possible(&[Need::Target(S3), Need::Program("curl")]) {
        return Ok(());
    }
    let site = Site::start(1, 2)?;
    let cluster = &site.cluster;
    let copy = site.first();
    let original = cluster.node("s1");
    let second = cluster.node(&site.fresh[1]);
    site.deploy_shop()?;
    swarmer(original, "alert add ops http://127.0.0.1:9/hook")?;
    site.back_up()?;
    // A lock that was written and deleted changes the time of its directory.
    let listing = format!(
        "find {} -printf '%p %T@\\n' | sort",
        site.file("buckets").display()
    );
    let bucket = sh(original, &listing)?;
    let counter = format!(
        "nft 'add table ip seen; add chain ip seen in {{ type filter hook prerouting priority -400; }}; add rule ip seen in ip saddr {{ {}, {} }} counter'",
        copy.address(),
        second.address()
    );
    sh(original, &counter)?;

    let mut interrupted = site.spawn_restore_with("--yes --rehearse")?;
    site.wait_for_step(&mut interrupted, WAITS_FOR_AGENT)?;
    interrupted.kill()?;
    site.is_refused("--yes", "a rehearsal has begun")?;
    let report = site.restore_with("--yes --rehearse")?;
    site.join_other_servers(&report)?;
    site.wait_for_swarm(copy, 1, 2)?;
    cluster.power_off(copy.name())?;
    cluster.power_on(copy.name())?;
    site.wait_for_swarm(copy, 1, 2)?;
    for node in [copy, second] {
        ensure!(
            sh(node, "docker ps -aq -f label=com.docker.swarm.task.id")?.is_empty(),
            "a service has started"
        );
        ensure!(swarmer(node, "status")?.contains("is the rehearsal of a restore"));
        ensure!(
            sh(
                node,
                &format!("curl -m 2 --noproxy '*' {}:8501", original.address())
            )
            .is_err()
        );
    }
    ensure!(
        swarmer(original, "alert ls")?.contains("ops ")
            && !swarmer(copy, "alert ls")?.contains("ops ")
    );
    let _proxies = [entry(copy)?, entry(second)?];
    swarmer(copy, "start shop_web shop_db")?;
    site.shop_answers(copy)?;
    swarmer(copy, "volume backup shop_db")?;
    for line in [
        format!("backup to {URL}"),
        format!("volume backup shop_db --to {URL}-db"),
    ] {
        let refusal = swarmer(copy, &line).unwrap_err().to_string();
        ensure!(refusal.contains("rehearsal"), "{refusal}");
    }

    ensure!(sh(original, &listing)? == bucket, "the bucket has changed");
    let seen = sh(original, "nft list table ip seen")?;
    ensure!(seen.contains("packets 0 "), "{seen}");
    swarmer(original, "backup now").map(drop)
}
