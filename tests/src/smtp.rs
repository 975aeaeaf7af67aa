//! A real SMTP server on 127.0.0.1: Debian's aiosmtpd, with a certificate from a CA of its own.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;

use crate::needs::Need;
use crate::process::{self, Process};
use crate::{Cluster, wait};

pub const NEEDS: &[Need] = &[
    Need::File("/usr/lib/python3/dist-packages/aiosmtpd"),
    Need::Program("openssl"),
];
const STARTS_WITHIN: Duration = Duration::from_secs(60);
const CERTIFICATES: &str = "
cd \"$1\"
new='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
openssl req -x509 $new -days 2 -subj '/CN=Mail CA' -keyout ca.key -out ca.pem
openssl req $new -subj '/CN=mail.example.com' -keyout key.pem -out request.pem
printf 'subjectAltName=IP:127.0.0.1\\n' >names
openssl x509 -req -in request.pem -CA ca.pem -CAkey ca.key -days 2 -extfile names -out cert.pem
";

/// The server's ports, in the order of `smtp.py`.
#[derive(Clone, Copy, Debug)]
pub enum Tls {
    Start,
    Implicit,
    Off,
}

pub struct SmtpServer {
    _process: Process,
    directory: PathBuf,
    ports: [u16; 3],
}

impl SmtpServer {
    /// Keeps its files in a new directory below `parent`.
    pub fn start(parent: &Path) -> Result<Self> {
        let directory = parent.join("smtp");
        fs::create_dir_all(&directory)?;
        process::run(
            process::child_command("sh")
                .args(["-ec", CERTIFICATES, "sh"])
                .arg(&directory),
        )?;
        let mut command = process::child_command("/usr/bin/python3");
        command
            .args(["-c", include_str!("smtp.py")])
            .arg(&directory);
        let process = Process::spawn("aiosmtpd", command, &directory.join("log"))?;
        let ports = wait::until("the SMTP server listens", STARTS_WITHIN, || {
            Ok(serde_json::from_slice(&fs::read(
                directory.join("ports.json"),
            )?)?)
        })?;
        Ok(Self {
            _process: process,
            directory,
            ports,
        })
    }

    /// Makes the cluster's agents trust the server from their next start.
    pub fn trust(&self, cluster: &Cluster) {
        let ca = self.directory.join("ca.pem").display().to_string();
        for node in cluster.nodes() {
            node.reconfigure(|settings| {
                settings
                    .environment
                    .insert("SSL_CERT_FILE".to_owned(), ca.clone());
            });
        }
    }

    /// The URL for `swarmer alert add`. It ends with the recipient. The server refuses `closed@example.com`.
    pub fn url(&self, tls: Tls) -> String {
        let scheme = match tls {
            Tls::Start | Tls::Off => "smtp",
            Tls::Implicit => "smtps",
        };
        let port = self.ports[tls as usize];
        format!("{scheme}://alerts@example.com:s3cr3t%2FP@SS@127.0.0.1:{port}?to=ops@example.com")
    }

    /// The accepted mails, as Python's parser reads them: `recipients`, `headers`, `subject` and `body`.
    pub fn received(&self) -> Result<Vec<Value>> {
        let lines = fs::read_to_string(self.directory.join("mail.jsonl"))?;
        lines
            .lines()
            .map(|line| Ok(serde_json::from_str(line)?))
            .collect()
    }
}
