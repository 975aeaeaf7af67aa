//! Unmodified clients: Terraform here, others in files of their own.
//! py-consul is in `clients.rs` beside `consul_contract`.

mod haproxy;
mod npm;
pub(crate) mod prometheus;

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use harness::needs::{self, Need};
use harness::process::{self, Process, child_command};
use harness::wait;

use crate::cluster::consul_contract::api::{SOON, cluster, worker};

/// `tests/setup.sh consul` builds it.
pub const CONSUL: &str = "consul/consul";

pub(crate) fn holds(log: &Path) -> Result<()> {
    cluster().wait("the lock is held", SOON, || {
        let seen = process::tail(log, 9);
        ensure!(seen.contains("holding"), "{seen}");
        Ok(())
    })
}

/// Terraform keeps its state in a key, and locks it.
#[test]
fn terraform_stores_and_locks_its_state() -> Result<()> {
    if !needs::met(&[Need::Program("terraform")]) {
        return Ok(());
    }
    let folder = cluster().folder().join("terraform");
    fs::create_dir_all(&folder)?;
    let log = folder.join("apply.log");
    fs::write(
        folder.join("main.tf"),
        format!(
            r#"terraform {{
  backend "consul" {{
    address = "{}"
    scheme  = "http"
    path    = "row24/terraform"
  }}
}}
resource "terraform_data" "slow" {{
  provisioner "local-exec" {{
    command = "echo holding; while [ ! -e go ]; do sleep 0.1; done"
  }}
}}
"#,
            worker().http_address()
        ),
    )?;
    let terraform = |line: &str| {
        let mut command = child_command("terraform");
        command.env("CHECKPOINT_DISABLE", "1").current_dir(&folder);
        command
            .args(line.split(' '))
            .args(["-no-color", "-input=false"]);
        command
    };
    process::run(&mut terraform("init"))?;
    let mut applying = Process::spawn("terraform", terraform("apply -auto-approve"), &log)?;
    holds(&log)?;
    let second = terraform("apply -auto-approve").output()?;
    let text = String::from_utf8_lossy(&second.stderr);
    ensure!(
        !second.status.success() && text.contains("Error acquiring the state lock"),
        "{text}"
    );
    fs::write(folder.join("go"), "")?;
    let (took, ended) = wait::timed(|| applying.exit(SOON));
    ensure!(ended?.success(), "after {took:?}: {}", applying.log_end(30));
    let state = worker().kv_get("row24/terraform")?.unwrap_or_default();
    let state = String::from_utf8_lossy(&state).into_owned();
    ensure!(state.contains("terraform_data"), "{state}");
    Ok(())
}
