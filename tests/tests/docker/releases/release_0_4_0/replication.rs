//! The records of a replicated volume. Writing them needs DRBD, but three plain agents can read them.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use harness::http::Connection;
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::process::{run, with_input};
use harness::scratch::Scratch;
use serde_json::{Value, json};

use super::super::server::machine;
use super::FIXTURE;
use crate::cluster::old_data::{A_YEAR_LATER, keeps};
use crate::docker::replication::site::{FILES, Site};

const ARCHIVE: &str = "replication.tar.xz";
const ANSWERS: &str = "replication.json";
const WITHIN: Duration = Duration::from_secs(90);

#[test]
#[ignore = "rewrites tests/fixtures/v0.4.0: see the README there"]
fn fixture_of_release_0_4_0() -> Result<()> {
    FIXTURE.check_program()?;
    let site = Site::start()?.context("this machine cannot run DRBD")?;
    site.run(|site| {
        site.operator.run("volume backup shop_db --every off")?;
        site.operator.run("volume replicate shop_db --yes")?;
        let (owner, standby) = site.in_sync()?;
        let token =
            site.guests[0].sh("grep -o 'swarmer-server-[^\"]*' /etc/swarmer/swarmer.yaml")?;
        let mut answers = json!({ "token": token.trim(), "volume": site.volume()? });
        for name in [owner, standby] {
            let saved = site
                .guest(&name)
                .sh(&format!("cat {FILES}/replica/replica.json"))?;
            answers["replicas"][name] = serde_json::from_str(&saved)?;
        }
        fs::write(FIXTURE.path(ANSWERS), format!("{answers:#}\n"))?;

        // Frozen agents record no failover.
        let mut guests = site.guests.iter();
        guests.try_for_each(|guest| guest.sh("pkill -STOP -xf 'swarmer agent'").map(drop))?;
        let scratch = Scratch::new("fixture")?;
        for guest in &site.guests {
            let packed =
                guest.sh("cd /var/lib/swarmer; tar -cSz *.json node.key version raft | base64")?;
            let mut unpack = Command::new("sh");
            unpack.args(["-ec", "mkdir $0; base64 -d | tar -xzC $0", guest.name()]);
            let output = with_input(unpack.current_dir(scratch.path()), packed.as_bytes())?;
            ensure!(output.status.success(), "{output:?}");
        }
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "-cSJf"])
            .arg(FIXTURE.path(ARCHIVE));
        run(tar.current_dir(scratch.path()).args(["s1", "s2", "s3"])).map(drop)
    })
}

#[test]
fn the_replicas_of_0_4_0_keep_their_roles_a_year_later() -> Result<()> {
    let needed = [lab::NEEDS, &["xz", "faketime"].map(Need::Program)].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let stored: Value = serde_json::from_slice(&fs::read(FIXTURE.path(ANSWERS))?)?;
    let plan = Cluster::of(3).in_lab(&Arc::new(Lab::new()?));
    let cluster = plan
        .again(stored["token"].as_str().context("no token")?)
        .prepare()?;
    for node in cluster.nodes() {
        let clock = A_YEAR_LATER.map(|(name, value)| (name.to_owned(), value.to_owned()));
        node.reconfigure(|settings| settings.environment.extend(clock));
        let script = "mkdir -p /var/lib/swarmer; tar -xJf \"$0\" -C /var/lib/swarmer --strip-components 1 $1";
        run(node
            .command("sh")
            .args(["-ec", script])
            .arg(FIXTURE.path(ARCHIVE))
            .arg(node.name()))?;
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    let call = |node: &str, method: &str, path: &str, body: &str| -> Result<Value> {
        let socket = machine(cluster.node(node))?.path("/var/lib/swarmer/swarmer.sock");
        Connection::open_socket(&socket, WITHIN)?
            .call(method, path, body.as_bytes())?
            .json()
    };
    let then = &stored["volume"];
    cluster.wait("the volume is in sync, as before", WITHIN, || {
        let now = call("s1", "GET", "/v1/swarmer/volumes/shop_db", "")?;
        ensure!(keeps(&now, then), "{now}\nwas\n{then}");
        Ok(())
    })?;

    // A node's replication service sends this request, and sets its replica aside if the cluster does not know it.
    for (node, is_owner) in [
        (&then["home"], true),
        (&then["replication"]["standby"], false),
    ] {
        let node = node.as_str().context("no node")?;
        let saved = &stored["replicas"][node];
        let request = json!({ "exchange": { "volume": "shop_db", "saved": saved } });
        let response = call(node, "PUT", "/v1/swarmer/replication", &request.to_string())?;
        let role = if is_owner { "owner" } else { "standby" };
        let assignment = json!({ "is_owner": is_owner, "pair": { role: { "id": saved["id"] } } });
        let expected = json!({ "is_obsolete": false, "assignment": assignment });
        ensure!(keeps(&response, &expected), "{response}\nlacks\n{expected}");
    }
    cluster.still_serves()
}
