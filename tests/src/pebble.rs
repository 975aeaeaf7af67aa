//! Pebble, the test ACME CA of Let's Encrypt, on the machine `s1` of a lab.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde_json::json;

use crate::needs::Need;
use crate::place::Place;
use crate::process::{self, Process};
use crate::{Cluster, binary, wait};

pub const NEEDS: &[Need] = &[
    Need::Target(PROGRAM),
    Need::Program("openssl"),
    Need::Program("curl"),
];
/// The value for `--ca`.
pub const DIRECTORY: &str = "https://ca.example.com:14000/dir";
const PROGRAM: &str = "pebble/pebble";
const STARTS_WITHIN: Duration = Duration::from_secs(60);
/// Creates the TLS certificate of Pebble's own port. It is also valid for an agent whose clock is a year ahead.
const SERVER_CERTIFICATE: &str = "
cd \"$1\"
new='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
openssl req -x509 $new -days 800 -subj '/CN=Test CA' -keyout ca.key -out ca.pem
openssl req $new -subj '/CN=ca.example.com' -keyout key.pem -out request.pem
printf 'subjectAltName=DNS:ca.example.com\\n' >names
openssl x509 -req -in request.pem -CA ca.pem -CAkey ca.key -days 800 -extfile names -out cert.pem
";

/// A running Pebble. It has a new root certificate and no accounts.
pub struct Pebble {
    process: Process,
    root: PathBuf,
}

impl Pebble {
    /// Starts a Pebble that issues certificates with this `lifetime`. The machines' hosts files resolve the CA's
    /// name and all `hosts` to `s1`, so no request leaves the lab.
    pub fn start(cluster: &Cluster, hosts: &[&str], lifetime: Duration) -> Result<Self> {
        Self::start_with(cluster, hosts, lifetime, &[])
    }

    /// The same with further arguments for Pebble.
    pub fn start_with(
        cluster: &Cluster,
        hosts: &[&str],
        lifetime: Duration,
        arguments: &[&str],
    ) -> Result<Self> {
        let directory = cluster.folder().join("pebble");
        fs::create_dir_all(&directory)?;
        let mut openssl = process::child_command("sh");
        process::run(
            openssl
                .args(["-ec", SERVER_CERTIFICATE, "sh"])
                .arg(&directory),
        )?;
        let profile = json!({ "description": "for tests", "validityPeriod": lifetime.as_secs() });
        let config = json!({ "pebble": {
            "listenAddress": "0.0.0.0:14000",
            "managementListenAddress": "0.0.0.0:15000",
            "certificate": directory.join("cert.pem"),
            "privateKey": directory.join("key.pem"),
            "httpPort": 80,
            "tlsPort": 443,
            "retryAfter": { "authz": 1, "order": 1 },
            "profiles": { "default": profile },
        } });
        fs::write(directory.join("config.json"), config.to_string())?;
        let ca = directory.join("ca.pem");
        configure_machines(cluster, hosts, &fs::read_to_string(&ca)?)?;

        let s1 = cluster.node("s1");
        let mut command = s1.command(binary::target_directory()?.join(PROGRAM));
        command.arg("-config").arg(directory.join("config.json"));
        command.args(arguments);
        command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        let process = Process::spawn("pebble", command, &directory.join("log"))?;
        let root = directory.join("root.pem");
        wait::until("Pebble serves its root certificate", STARTS_WITHIN, || {
            wait::briefly(Duration::from_millis(100));
            let mut curl = s1.command("curl");
            curl.args(["-sSf", "--noproxy", "*", "--cacert"]).arg(&ca);
            let pem = process::run(curl.arg("https://ca.example.com:15000/roots/0"))?;
            ensure!(pem.contains("BEGIN CERTIFICATE"), "{pem}");
            Ok(fs::write(&root, pem)?)
        })?;
        Ok(Self { process, root })
    }

    /// The file with the root certificate of the certificates that this Pebble issues.
    pub fn root(&self) -> &std::path::Path {
        &self.root
    }

    /// Pebble's log, which has a line for each request.
    pub fn log(&self) -> String {
        self.process.log_end(usize::MAX)
    }
}

/// Adds the names to each machine's hosts file, and `ca` to its trusted certificates.
fn configure_machines(cluster: &Cluster, hosts: &[&str], ca: &str) -> Result<()> {
    let address = cluster.node("s1").address();
    let line = format!("{address} ca.example.com {}\n", hosts.join(" "));
    for node in cluster.nodes() {
        let Place::Machine(machine) = node.place() else {
            bail!("{} is not on a machine of a lab", node.name());
        };
        let file = machine.path("/etc/hosts");
        fs::write(&file, fs::read_to_string(&file)? + &line)?;
        let trusted = machine.path("/etc/ssl/certs/ca-certificates.crt");
        let all = fs::read_to_string(&trusted).unwrap_or_default() + ca;
        // The file may be a link to one of the host's.
        let _ = fs::remove_file(&trusted);
        fs::write(&trusted, all)?;
    }
    Ok(())
}
