//! Measures what replication costs, and how long a failover takes. Each figure has its comparison in the same run.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use harness::faults::rounds;
use harness::{process, speed, wait};
use serde_json::json;

use crate::docker::replication::site::{Site, WITHIN, database};

pub(super) fn pgbench(site: &Site, node: &str, port: u16, options: &str) -> Result<String> {
    let line = format!(
        "-h {} -p {port} -U postgres {options} postgres",
        site.guest(node).address()
    );
    process::run(site.lab.command("pgbench").args(line.split(' ')))
}

fn transactions(site: &Site, node: &str, port: u16) -> Result<f64> {
    // The duration includes opening the connections, which takes seconds in User-mode Linux.
    let output = pgbench(site, node, port, "-n -N -M prepared -c 8 -T 30")?;
    eprintln!("{output}");
    rate(&output)
}

/// The transactions a second in the output of `pgbench`.
pub(super) fn rate(output: &str) -> Result<f64> {
    let rate = output
        .split("tps = ")
        .nth(1)
        .and_then(|rest| rest.split(' ').next());
    let rate = rate.with_context(|| format!("pgbench printed no rate: {output}"))?;
    Ok(rate.parse()?)
}

/// The seconds from `cut` until the service's newest container on one of these nodes was started.
fn started_after(site: &Site, nodes: &[&str], service: &str, cut: f64) -> Result<f64> {
    let script = format!(
        "date +%s.%N -d \"$(docker inspect -f '{{{{.State.StartedAt}}}}' $(docker ps -lq -f status=running -f name={service}))\""
    );
    wait::until(&format!("{service} has started"), WITHIN, || {
        let times = nodes.iter().filter_map(|node| {
            site.guest(node)
                .sh(&format!(
                    "docker ps -q -f name={service} | grep -q .; {script}"
                ))
                .ok()
        });
        let mut delays = times.filter_map(|time| Some(time.trim().parse::<f64>().ok()? - cut));
        delays.find(|delay| *delay > 0.0).context("no container")
    })
}

/// Prints when the database's tasks were created and last changed, and the cluster's events, to explain a slow failover.
fn print_timeline(site: &Site, node: &str, cut: f64) -> Result<()> {
    let format =
        "{{.CreatedAt}} {{.Status.Timestamp}} {{.DesiredState}} {{.Status.State}} {{.Status.Err}}";
    let script = format!(
        "date -u -d @{cut} '+the power was cut at %T'; docker inspect -f '{format}' $(docker service ps -q shop_db)"
    );
    eprintln!("{}", site.guest(node).sh(&script)?);
    site.operator.run("why").map(drop)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_cost_of_replication_and_the_time_of_a_failover() -> Result<()> {
    let Some(site) = Site::start()? else {
        return Ok(());
    };
    site.run(|site| {
        site.operator.run("volume replicate shop_db --yes")?;
        let (owner, _) = site.in_sync()?;
        let events = site.operator.run("why shop_db")?;
        ensure!(!events.contains("crashed"), "the conversion interrupted a starting task: {events}");
        let mut plain = database("plain", 5433);
        plain["deploy"] = json!({ "placement": { "constraints": [format!("node.hostname == {owner}")] } });
        let file = json!({ "version": "3.8", "services": { "db": plain }, "volumes": { "plain": {} }, "networks": { "host": { "external": true } } });
        std::fs::write(site.operator.project().join("plain.yml"), file.to_string())?;
        site.operator.run("deploy plain.yml")?;
        for port in [5432, 5433] {
            wait::until("the tables are filled", WITHIN, || pgbench(site, &owner, port, "-i -q -s 2"))?;
        }
        for _ in 0..rounds(1, 5) {
            let replicated = transactions(site, &owner, 5432)?;
            let plain = transactions(site, &owner, 5433)?;
            eprintln!("pgbench: {replicated:.0} against {plain:.0} transactions a second, ratio {:.2}", replicated / plain);
            site.guest(&owner).sh("mount --bind /usr/bin/true /usr/bin/sync")?;
            let unflushed = transactions(site, &owner, 5432)?;
            site.guest(&owner).sh("umount -l /usr/bin/sync; sync")?;
            eprintln!("pgbench: {unflushed:.0} without the periodic flush, ratio {:.2}", replicated / unflushed);
        }
        site.operator.run("stack rm plain --yes")?;

        for round in 0..rounds(2, 5) {
            let (mut owner, _) = site.heals()?;
            // The loss of the Swarm's leader delays every failover, so all rounds but the first measure that.
            let nodes = site.guest(&owner).sh("docker node ls --format '{{.Hostname}} {{.ManagerStatus}}'")?;
            if let Some(leader) = nodes.lines().find_map(|line| line.strip_suffix(" Leader")).filter(|leader| round > 0 && *leader != owner) {
                site.operator.run(&format!("volume move shop_db {leader}"))?;
                (owner, _) = site.heals()?;
            }
            let web = format!("web{round}");
            site.guest(&owner).sh(&format!(
                "docker service create -q --no-resolve-image --name {web} --network host --constraint node.hostname=={owner} busybox:test sleep 1000000
                docker service update -q --no-resolve-image --constraint-rm node.hostname=={owner} {web}"
            ))?;
            wait::sleep("the cluster learns that the service has no volume", Duration::from_secs(8));
            let leads = site.guest(&owner).sh("docker node inspect -f '{{.ManagerStatus.Leader}}' self")?;
            let cut = SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64();
            site.power_off(&owner)?;
            site.fails_over_from(&owner)?;
            let others: Vec<&str> = site.guests.iter().map(|guest| guest.name()).filter(|name| *name != owner).collect();
            let stateless = started_after(site, &others, &web, cut)?;
            let database = started_after(site, &others, "shop_db", cut)?;
            eprintln!("started after {database:.1} s, the stateless service after {stateless:.1} s; the node led the Swarm: {}", leads.trim());
            print_timeline(site, others[0], cut)?;
            let delay = Duration::from_secs_f64((database - stateless).max(0.0));
            speed::limit("the database's additional failover time", delay, Duration::from_secs(10))?;
            site.guest(others[0]).sh(&format!("docker service rm {web}"))?;
            site.power_on(&owner)?;
        }
        Ok(())
    })
}
