//! A push that arrives while the other servers have not registered their registries yet.

use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use harness::images::Client;
use harness::needs::{self, Need};
use harness::{Cluster, process};

const WITHIN: Duration = Duration::from_secs(60);
const BLOB: &str = "hello";
const DIGEST: &str = "sha256:2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";

#[test]
fn a_push_waits_for_a_second_registry_and_is_refused_without_one() -> Result<()> {
    if !needs::met(&[Need::Program("curl")]) {
        return Ok(());
    }
    let cluster = Cluster::of(3).registry().prepare()?;
    let [s1, s2, s3] = ["s1", "s2", "s3"].map(|name| cluster.node(name));
    // To s1, a server without a registry looks like one whose registry is about to be registered.
    let storage = s2.settings().registry;
    for server in [s2, s3] {
        server.reconfigure(|settings| settings.registry = None);
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    cluster.make_leader("s1")?;
    let client = Client::of(&cluster)?;
    let push = || {
        let mut curl = client.curl(s1, &format!("/v2/app/blobs/uploads/?digest={DIGEST}"));
        process::output(curl.args(["--data-binary", BLOB]))
    };
    let waits = || s1.log().matches("a push waits for").count();

    let refused = process::printed(&push()?);
    ensure!(refused.contains("only 1 of 2 servers"), "{refused}");

    s2.terminate()?;
    s2.reconfigure(|settings| settings.registry = storage);
    let waits_before = waits();
    let pushed = thread::scope(|scope| {
        let pushing = scope.spawn(push);
        cluster.wait("s1 has received the push", WITHIN, || {
            ensure!(pushing.is_finished() || waits() > waits_before);
            Ok(())
        })?;
        s2.start()?;
        pushing.join().map_err(|_| anyhow!("the push panicked"))?
    })?;
    ensure!(pushed.status.success(), "{}", process::printed(&pushed));
    let replica = process::run(&mut client.curl(s2, &format!("/v2/app/blobs/{DIGEST}")))?;
    ensure!(replica == BLOB, "{replica}");
    Ok(())
}
