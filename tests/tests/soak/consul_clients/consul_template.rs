//! consul-template renders files from keys and services.

use std::fs;

use anyhow::{Result, ensure};
use harness::binary;
use harness::needs::{self, Need};
use harness::process::{self, Process, child_command};

use crate::cluster::consul_contract::api::{SOON, cluster, put, worker};

/// `tests/setup.sh soak` builds it.
const CONSUL_TEMPLATE: &str = "consul-template/consul-template";
const TEMPLATE: &str = r#"mode {{key "row24-template/mode"}}
{{range service "row24-template"}}server {{.Address}}:{{.Port}}
{{end}}"#;

#[test]
#[ignore = "building consul-template takes a minute: make soak"]
fn consul_template_renders_again_after_each_change() -> Result<()> {
    if !needs::met(&[Need::Target(CONSUL_TEMPLATE)]) {
        return Ok(());
    }
    let folder = cluster().folder().join("consul-template");
    fs::create_dir_all(&folder)?;
    fs::write(folder.join("in"), TEMPLATE)?;
    // Two that share the work, as on many nodes: one of them holds a lock and reads for both.
    let start = |out: &str| {
        let mut command = child_command(binary::target_directory()?.join(CONSUL_TEMPLATE));
        command.arg(format!("-consul-addr={}", worker().http_address()));
        command.args(["-dedup", "-template", &format!("in:{out}")]);
        command.current_dir(&folder);
        Process::spawn(out, command, &folder.join(format!("{out}.log")))
    };
    let outputs = ["one", "two"];
    let _running = outputs.map(start);
    let rendered = |expected: &str| {
        cluster().wait("both templates are rendered", SOON, || {
            for out in outputs {
                let text = fs::read_to_string(folder.join(out)).unwrap_or_default();
                ensure!(text == expected, "{out}: {text:?}, not {expected:?}");
            }
            Ok(())
        })
    };
    worker().kv_put("row24-template/mode", "slow")?;
    rendered("mode slow\n")?;
    worker().kv_put("row24-template/mode", "fast")?;
    rendered("mode fast\n")?;
    let body = r#"{"Name": "row24-template", "Address": "192.0.2.24", "Port": 24,
        "Check": {"TTL": "10m", "Status": "passing"}}"#;
    put("/v1/agent/service/register", body, 200, "")?;
    rendered("mode fast\nserver 192.0.2.24:24\n")?;
    let failing = "/v1/agent/check/fail/service:row24-template";
    put(failing, "", 200, "")?;
    rendered("mode fast\n")?;
    for out in outputs {
        let log = process::tail(&folder.join(format!("{out}.log")), usize::MAX);
        ensure!(!log.contains("[WARN]") && !log.contains("[ERR]"), "{log}");
    }
    Ok(())
}
