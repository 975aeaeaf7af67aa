//! A project whose volume has the label from its first deploy on.

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::wait;
use serde_json::{Value, json};

use crate::docker::replication::site::{Site, WITHIN, database};

/// An image with a non-root user, whose data directory has a file.
const IMAGE: &str = "cd $(mktemp -d); docker export $(docker create busybox:test sh) | tar -x
install -d -o 999 -g 998 -m 750 data; echo image >data/seed; chmod 755 .; chmod 1777 tmp
tar -c . | docker import --change 'USER 999:998' - maria:test";
/// Like the official image, this never resumes an interrupted initialization.
const MARIADB: &str = "echo start >>/data/starts; export PATH=/usr/sbin:/usr/bin
options='--no-defaults --datadir=/data/mysql --innodb-log-file-size=8M --innodb-use-native-aio=0 --loose-innodb-buffer-pool-size-max=128M'
[ -d /data/mysql ] || mariadb-install-db $$options --force --auth-root-authentication-method=normal
exec mariadbd $$options --socket=/data/socket --skip-networking";
const DATA: &str = "/var/lib/docker/volumes/wiki_db/_data";

fn sql(site: &Site, node: &str, text: &str) -> Result<String> {
    let script = format!("mariadb --no-defaults -S {DATA}/socket -Ne '{text}'");
    wait::until("MariaDB answers", WITHIN, || site.guest(node).sh(&script))
}

#[test]
#[ignore = "make release-check"]
fn mariadb_is_initialized_once_on_its_replica() -> Result<()> {
    let phases = Phases::of("MariaDB is deployed with the label");
    let Some(mut site) = Site::start()? else {
        return Ok(());
    };
    site.pause_writers(true)?;
    site.guests
        .iter()
        .try_for_each(|guest| guest.sh(IMAGE).map(drop))?;
    let mut db = database("db", 0);
    db["image"] = json!("maria:test");
    db["command"] = json!(["sh", "-ec", MARIADB]);
    let pinned = |volume| json!({ "placement": { "constraints": [format!("node.labels.volume.wiki_{volume} == here")] } });
    db["deploy"] = pinned("db");
    let web = json!({ "deploy": pinned("uploads"), "image": "busybox:test", "command": "sleep 9999", "volumes": ["uploads:/uploads"], "networks": ["host"] });
    let file = json!({
        "version": "3.8", "services": { "db": db, "web": web }, "networks": { "host": { "external": true } },
        "volumes": { "db": { "labels": { "swarmer.replicate": "true" } }, "uploads": {} },
    });
    std::fs::write(site.operator.project().join("wiki.yml"), file.to_string())?;
    let plan = site.operator.run("deploy wiki.yml")?;
    ensure!(
        plan.contains("replicated volume wiki_db")
            && plan.contains("wiki_uploads is not replicated")
    );
    site.reports("wiki_uploads would not survive")?;
    let volume: Value = serde_json::from_str(&site.operator.run("volume ls wiki_db --json")?)?;
    let [owner, standby] =
        [&volume["home"], &volume["replication"]["standby"]].map(|name| name.as_str().unwrap());
    sql(&site, owner, "create table test.pages as select 42")?;
    let script = format!(
        "cd {DATA}; stat -c '%u:%g %a' .; cat seed starts; docker ps -aq -f name=wiki_db.1 | wc -l"
    );
    let found = site.guest(owner).sh(&script)?;
    ensure!(found == "999:998 750\nimage\nstart\n1\n", "{found}");

    phases.phase("the volume grows while the standby cannot connect, and on request");
    let has_gigabytes = |least: f64| {
        let blocks: f64 = site
            .guest(owner)
            .sh(&format!("stat -fc %b {DATA}/"))?
            .trim()
            .parse()?;
        ensure!(blocks * 4096.0 > least * 1e9, "{blocks} blocks");
        Ok(())
    };
    site.guest(standby)
        .sh("iptables -I INPUT -s 240.0.0.0/5 -j DROP")?;
    site.reports("is not in sync")?;
    site.guest(owner)
        .sh(&format!("fallocate -l 680M {DATA}/import"))?;
    wait::until("the volume has grown", WITHIN, || has_gigabytes(1.3))?;
    site.guest(standby)
        .sh("iptables -D INPUT -s 240.0.0.0/5 -j DROP")?;
    let refusal = site
        .operator
        .run("volume replicate wiki_db --size 300G --yes")
        .unwrap_err();
    ensure!(refusal.to_string().contains("too full"), "{refusal}");
    site.operator
        .run("volume replicate wiki_db --size 2G --yes")?;
    has_gigabytes(1.9)?;

    phases.phase("the database fails over");
    site.power_off(owner)?;
    ensure!(sql(&site, standby, "select * from test.pages")? == "42\n");
    Ok(())
}
