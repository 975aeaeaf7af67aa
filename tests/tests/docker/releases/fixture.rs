//! Saves and loads the data that the server of a release stored.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use harness::lab::{Docker, Lab};
use harness::process::run;
use harness::{Cluster, binary, swarm};
use serde_json::Value;

use super::server::Server;
use crate::cluster::old_data::{A_YEAR_LATER, keeps};

/// Swarm's node certificates normally expire after 90 days, and an engine does not start its Swarm with an
/// expired one. These last 19 years.
const EXTEND_SWARM_CERTIFICATES: &str = "docker swarm ca --rotate --quiet --cert-expiry 166440h";
const SWARM_CERTIFICATE_LASTS: &str =
    "openssl x509 -checkend 500000000 -in /var/lib/docker/swarm/certificates/swarm-node.crt";
/// The state refers only to the newest one, and each takes 400 kB.
const REMOVE_OLD_SWARM_BACKUPS: &str =
    "cd /var/lib/swarmer/swarm-copies; ls -t | tail -n +2 | xargs -r rm";
/// What every archive has from the server's `/var`.
const DIRECTORIES: [&str; 2] = ["lib/swarmer", "lib/docker/swarm"];

/// Responses by their request, such as `GET /v1/swarmer/entry`.
pub(super) type Responses = BTreeMap<String, Value>;

/// The directory of a release in `tests/fixtures`.
pub(super) struct Fixture {
    pub(super) version: &'static str,
    /// The archive's other directories from the server's `/var`.
    pub(super) directories: &'static [&'static str],
    /// Directories on the server that have a file system of their own, like a network share.
    pub(super) shares: &'static [&'static str],
    /// The archive's files from the cluster's scratch directory.
    pub(super) files: &'static [&'static str],
}

impl Fixture {
    pub(super) fn path(&self, name: &str) -> PathBuf {
        binary::fixtures_of(self.version).join(name)
    }

    /// Runs on the server, where the shares are mounted.
    fn tar(&self, cluster: &Cluster, action: &str) -> Command {
        let mut tar = cluster.node("s1").command("tar");
        tar.args(["--numeric-owner", action]);
        tar.arg(self.path("data.tar.xz"));
        tar
    }

    /// An agent sees only what was mounted before it started.
    fn mount_shares(&self, cluster: &Cluster) -> Result<()> {
        self.shares.iter().try_for_each(|share| {
            let script = format!("mkdir {share}; mount -t tmpfs share {share}");
            run(cluster.node("s1").command("sh").args(["-ec", &script])).map(drop)
        })
    }

    pub(super) fn check_program(&self) -> Result<()> {
        let found = run(Command::new(binary::swarmer()?).arg("--version"))?;
        ensure!(
            found.trim() == format!("swarmer {}", self.version),
            "SWARMER_BIN must be the program of release {}, not {found}",
            self.version
        );
        Ok(())
    }

    /// Starts a new cluster of one server with the release's program, which `SWARMER_BIN` must name.
    pub(super) fn start_release(&self, workers: usize) -> Result<Server> {
        self.check_program()?;
        let lab = Arc::new(Lab::new()?);
        // Newer engines read the Swarm state of older ones.
        lab.engine("s1", Docker::Host)?;
        (1..=workers).try_for_each(|number| lab.engine(&format!("w{number}"), Docker::Host))?;
        let plan = Cluster::of(1).workers(workers).in_lab(&lab);
        let cluster = plan.docker().registry().prepare()?;
        self.mount_shares(&cluster)?;
        let server = Server::start(cluster)?;
        server.cluster.engine("s1").import_busybox("busybox:test")?;
        let nodes = workers + 1;
        server.sh(&format!(
            "swarmer status --wait-healthy --nodes {nodes} --timeout 2m"
        ))?;
        server.wait("the Swarm exists", || swarm::has_managers(server.node(), 1))?;
        server.sh(EXTEND_SWARM_CERTIFICATES)?;
        server.wait("the certificate is renewed", || {
            server.sh(SWARM_CERTIFICATE_LASTS)
        })?;
        Ok(server)
    }

    /// Writes the responses to `requests` into `answers.json`, shuts the server down, and writes the archive.
    pub(super) fn save(&self, server: &Server, requests: &[&str]) -> Result<()> {
        let mut responses = Responses::new();
        for request in requests {
            responses.insert((*request).to_owned(), server.request(request, "")?);
        }
        let responses = serde_json::to_string_pretty(&responses)? + "\n";
        fs::write(self.path("answers.json"), responses)?;

        let cluster = &server.cluster;
        let directory = server.cluster.folder();
        cluster.shut_down("s1")?;
        server.sh(REMOVE_OLD_SWARM_BACKUPS)?;
        fs::write(directory.join("server.token"), cluster.token())?;
        let mut tar = self.tar(cluster, "-cJf");
        tar.args(["--sparse", "--sort=name"]);
        tar.args(["-C", "/var"]);
        tar.args(DIRECTORIES).args(self.directories);
        tar.arg("-C").arg(directory);
        tar.args(["s1/registry", "server.token"]).args(self.files);
        run(&mut tar).map(drop)
    }

    /// The stored cluster with a running engine, before its agent starts.
    pub(super) fn unpack(&self) -> Result<Cluster> {
        let cluster = self.unpack_without_engine()?;
        cluster.engine("s1").power_on()?;
        Ok(cluster)
    }

    pub(super) fn unpack_without_engine(&self) -> Result<Cluster> {
        let cluster = self.blank_machine()?;
        cluster.engine("s1").terminate()?;
        self.extract(&cluster, &["lib"], &[&["s1/registry"], self.files].concat())?;
        Ok(cluster)
    }

    /// A machine with a running engine and the stored cluster's configuration, but without its data.
    pub(super) fn blank_machine(&self) -> Result<Cluster> {
        let archive = self.path("data.tar.xz");
        let token = run(Command::new("tar")
            .arg("-xJOf")
            .arg(archive)
            .arg("server.token"))?;
        let lab = Arc::new(Lab::new()?);
        let plan = Cluster::of(1).in_lab(&lab).docker().registry();
        let cluster = plan.again(token.trim()).prepare()?;
        self.mount_shares(&cluster)?;
        cluster.engine("s1").import_busybox("busybox:test")?;
        Ok(cluster)
    }

    /// Extracts `directories` to the server's `/var`, and `files` to the cluster's scratch directory.
    pub(super) fn extract(
        &self,
        cluster: &Cluster,
        directories: &[&str],
        files: &[&str],
    ) -> Result<()> {
        let tar = || self.tar(cluster, "-xJf");
        run(tar().args(["-C", "/var"]).args(directories))?;
        run(tar().arg("-C").arg(cluster.folder()).args(files)).map(drop)
    }

    pub(super) fn responses(&self) -> Result<Responses> {
        Ok(serde_json::from_slice(&fs::read(
            self.path("answers.json"),
        )?)?)
    }
}

/// Waits until the server's responses have everything that the stored ones have, except for the fields `ignored`.
pub(super) fn responds_as_before(
    server: &Server,
    stored: &Responses,
    ignored: &[&str],
) -> Result<()> {
    for (request, then) in stored {
        let mut then = then.clone();
        remove_fields(&mut then, ignored);
        server.wait(&format!("{request} responds as before"), || {
            let now = server.request(request, "")?;
            ensure!(keeps(&now, &then), "{now}\nwas\n{then}");
            Ok(())
        })?;
    }
    Ok(())
}

fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields
                .values_mut()
                .for_each(|field| remove_fields(field, names));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| remove_fields(item, names)),
        _ => {}
    }
}

/// Sets the clock of the agent, the proxy and the commands a year ahead.
///
/// faketime does not affect Go programs. restic would therefore reject the agent's certificate as not yet valid,
/// so a wrapper turns off that check.
pub(super) fn set_clock_ahead(cluster: &Cluster) -> Result<()> {
    let directory = cluster.folder().join("wrappers");
    fs::create_dir(&directory)?;
    let wrapper = directory.join("restic");
    let restic = binary::on_path("restic");
    let restic = restic.context("restic is not installed")?;
    let script = format!(
        "#!/bin/sh\nexec {} --insecure-tls \"$@\"\n",
        restic.display()
    );
    fs::write(&wrapper, script)?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", directory.display());
    let variables = A_YEAR_LATER.into_iter().chain([("PATH", path.as_str())]);
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let node = cluster.node("s1");
    node.reconfigure(|settings| settings.environment.extend(variables));
    Ok(())
}
