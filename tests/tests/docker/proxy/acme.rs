//! Certificates from an ACME CA: Pebble, on a machine of the lab.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::needs::Need;
use harness::place::Place;
use harness::process::{self, Process};
use harness::{binary, needs, phases::Phases};
use serde_json::{Value, json};

use super::{Web, briefly, needed};

pub(crate) const PEBBLE: &str = "pebble/pebble";
pub(crate) const HOSTS: [&str; 2] = ["shop.example.com", "blog.example.com"];
const DIRECTORY: &str = "https://ca.example.com:14000/dir";
const HMAC_KEY: &str = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W";
/// Creates a private root certificate, and with it the certificate of Pebble's own port.
const OWN_TLS: &str = "
set -e
cd \"$1\"
openssl req -x509 -newkey rsa:2048 -nodes -days 30 -subj '/CN=Test CA' -keyout ca.key -out ca.pem
openssl req -newkey rsa:2048 -nodes -subj '/CN=ca.example.com' -keyout key.pem -out request.pem
printf 'subjectAltName=DNS:ca.example.com\\n' >names
openssl x509 -req -in request.pem -CA ca.pem -CAkey ca.key -days 30 -extfile names -out cert.pem
";

/// Starts Pebble on s1, with a private root and required external account binding. The machines resolve all names
/// with their hosts files, so no request leaves the lab.
pub(crate) fn pebble(web: &Web) -> Result<(Process, PathBuf)> {
    let folder = web.cluster.folder().join("pebble");
    fs::create_dir_all(&folder)?;
    process::run(
        process::child_command("sh")
            .args(["-c", OWN_TLS, "sh"])
            .arg(&folder),
    )?;
    let config = json!({ "pebble": {
        "listenAddress": "0.0.0.0:14000",
        "managementListenAddress": "0.0.0.0:15000",
        "certificate": folder.join("cert.pem"),
        "privateKey": folder.join("key.pem"),
        "httpPort": 80,
        "tlsPort": 443,
        "externalAccountBindingRequired": true,
        "externalAccountMACKeys": { "key-1": HMAC_KEY },
        "retryAfter": { "authz": 1, "order": 1 },
        "profiles": { "default": { "description": "for tests", "validityPeriod": 7_776_000 } },
    } });
    fs::write(folder.join("config.json"), config.to_string())?;
    let s1 = web.cluster.node("s1");
    fs::write(folder.join("hmac.key"), format!("{HMAC_KEY}\n"))?;
    for node in web.cluster.nodes() {
        let Place::Machine(machine) = node.place() else {
            anyhow::bail!("{} is not on a machine of a lab", node.name());
        };
        let mut hosts = fs::read_to_string(machine.path("/etc/hosts"))?;
        hosts += &format!("{} ca.example.com\n", s1.address());
        for server in web.cluster.servers() {
            hosts += &format!("{} {}\n", server.address(), HOSTS.join(" "));
        }
        fs::write(machine.path("/etc/hosts"), hosts)?;
    }
    let mut command = s1.command(binary::target_directory()?.join(PEBBLE));
    command.arg("-config").arg(folder.join("config.json"));
    command.env("PEBBLE_VA_SLEEPTIME", "3");
    let process = Process::spawn("pebble", command, &folder.join("log"))?;
    Ok((process, folder))
}

/// Enables the proxy with the Pebble whose files are in `directory`.
pub(crate) fn use_pebble(web: &Web, directory: &Path, flags: &[&str]) -> Result<()> {
    let [root, key] = ["ca.pem", "hmac.key"].map(|file| directory.join(file).display().to_string());
    let on = [
        "proxy",
        "on",
        "--ca",
        DIRECTORY,
        "--ca-root",
        &root,
        "--contact",
        "ops@example.com",
    ];
    let binding = ["--eab-key-id", "key-1", "--eab-hmac-key-file", &key];
    web.swarmer(&[&on[..], &binding, flags].concat()).map(drop)
}

/// Switches to the cluster's CA and back, and then renews.
fn changes_ca_and_renews(web: &Web, orders: impl Fn() -> usize) -> Result<()> {
    let has_issuer = |issuer: &str| {
        web.wait(&format!("the certificate is from {issuer}"), || {
            briefly();
            let list = web.swarmer(&["--json", "certificate", "list"])?;
            ensure!(
                serde_json::from_str::<Value>(&list)?[0]["By"] == issuer,
                "{list}"
            );
            Ok(())
        })
    };
    let before = orders();
    for ca in ["cluster", DIRECTORY] {
        web.swarmer(&["proxy", "on", "--ca", ca])?;
        has_issuer(ca)?;
    }
    ensure!(orders() == before, "switching back has placed an order");
    web.swarmer(&["certificate", "renew", HOSTS[0], "--force"])?;
    ensure!(orders() > before, "renewing has placed no order");
    Ok(())
}

#[test]
fn a_ca_signs_and_a_new_leader_goes_on_with_the_order() -> Result<()> {
    let own = [Need::Target(PEBBLE), Need::Program("openssl")];
    let needed = [&needed()[..], &own].concat();
    if !needs::met(&needed) {
        return Ok(());
    }
    let phases =
        Phases::of("certificates come from an ACME CA, also if the leader dies while it orders");
    let web = Web::start(3, 0)?;
    let (_pebble, folder) = pebble(&web)?;
    let log = || fs::read_to_string(folder.join("log")).unwrap_or_default();
    web.wait("Pebble listens", || {
        briefly();
        ensure!(log().contains("Listening on"), "{}", log());
        Ok(())
    })?;
    use_pebble(&web, &folder, &[])?;
    let ca = web.ca()?;
    let mut curl = web.cluster.node("s1").command("curl");
    curl.args(["-sSk", "https://ca.example.com:15000/roots/0"]);
    fs::write(&ca, process::run(&mut curl)?)?;

    phases.phase("a label is enough: both the account and the certificate are ordered");
    web.create("shop", &format!("--label swarmer.host={}", HOSTS[0]))?;
    let get =
        |host: &str, node: &str| web.curl_trusting(&ca, node, &format!("https://{host}/"), &[]);
    for node in ["s1", "s2", "s3"] {
        web.wait(&format!("{node} has the certificate"), || {
            briefly();
            get(HOSTS[0], node)
        })?;
    }

    web.wait("the CA is asked when it wants that renewed", || {
        briefly();
        ensure!(log().contains("renewalInfo"), "{}", log());
        Ok(())
    })?;

    phases.phase("a change of CA keeps the certificate, and `certificate renew` orders the next");
    let orders = || log().matches("Added order").count();
    changes_ca_and_renews(&web, orders)?;

    phases.phase(
        "the leader dies while it orders the next: another goes on, and orders at most once more",
    );
    let before = orders();
    // A node's own agent tells its proxy about new tasks, so a task on the leader's node may never get requests.
    let options = format!("--mode global --label swarmer.host={}", HOSTS[1]);
    web.create("blog", &options)?;
    web.wait("the next order has begun", || {
        harness::wait::briefly(Duration::from_millis(20));
        ensure!(orders() > before, "no order");
        Ok(())
    })?;
    let leader = web.cluster.leader()?.name().to_owned();
    web.cluster.node(&leader).kill()?;
    let other = ["s1", "s2", "s3"].into_iter().find(|name| *name != leader);
    let other = other.context("no other server")?;
    web.wait("the name has its certificate", || {
        briefly();
        get(HOSTS[1], other)
    })?;
    let ordered = orders() - before;
    ensure!(ordered <= 2, "{ordered} orders for one name");
    Ok(())
}
