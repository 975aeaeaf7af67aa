//! An old release never accepts a restricted token, not even on a disk that has the token's record.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::needs::{self, Need};
use harness::process::{self, printed};
use harness::{Cluster, binary};

#[test]
#[ignore = "runs with both old releases: make soak"]
fn t10_an_old_release_refuses_restricted_tokens() -> Result<()> {
    let programs = ["curl", "xz"].map(Need::Program);
    if !needs::met(&programs) {
        return Ok(());
    }
    let old = binary::release_before_0_3_0()?;
    let cluster = Cluster::of(1).prepare()?;
    cluster.run_with(Some(&old));
    cluster.start_all()?;
    cluster.wait_serving()?;
    let server = cluster.node("s1");
    let restart_with = |program: Option<&Path>| {
        server.terminate()?;
        server.run_with(program);
        server.start()?;
        cluster.wait_serving()
    };
    let as_root = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        process::run(&mut server.swarmer_as_root(&words)?)
    };
    let status = |token: &str, path: &str| {
        let address = server.address();
        let port = server.settings().ports.https;
        let mut curl = server.command("curl");
        curl.args([
            "-sk",
            "--noproxy",
            "*",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code}",
            "-H",
        ]);
        curl.arg(format!("X-Consul-Token: {}", token.trim()));
        process::run(curl.arg(format!("https://{address}:{port}/v1/swarmer/{path}")))
    };

    ensure!(as_root("token create viewer").is_err());
    restart_with(None)?;
    let early = format!("{:?}", as_root("token create viewer"));
    ensure!(early.contains("swarmer upgrade finish"), "{early}");
    cluster.wait("the upgrade is finished", Duration::from_secs(30), || {
        as_root("upgrade finish")
    })?;
    let tokens = [
        as_root("token create viewer")?,
        as_root("token create deployer --stack shop")?,
    ];
    for (program, expected) in [(Some(old.as_path()), "403"), (None, "200")] {
        restart_with(program)?;
        for token in &tokens {
            ensure!(status(token, "status")? == expected, "{program:?}");
            ensure!(status(token, "tokens")? == "403", "{program:?}");
            let mut login = server.command(&old);
            login.args(["login", &server.rpc_address().to_string(), "--dir"]);
            login
                .arg(cluster.folder().join("login"))
                .env("SWARMER_TOKEN", token);
            let output = process::output(&mut login)?;
            let text = printed(&output);
            ensure!(!output.status.success() && text.contains("role"), "{text}");
        }
    }
    Ok(())
}
