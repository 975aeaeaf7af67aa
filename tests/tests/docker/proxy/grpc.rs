//! gRPC through the proxy, with the real client and server.

use anyhow::{Context, Result, ensure};
use harness::needs::{self, Need};
use harness::scratch::Scratch;
use harness::{binary, process};
use serde_json::{Value, json};

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/docker/proxy/grpc_calls.py"
);
const PYTHON: &str = "grpc/bin/python";
const NEEDS: &[Need] = &[Need::Root, Need::Program("openssl"), Need::Target(PYTHON)];

#[test]
fn grpc_calls_and_streams_pass_and_errors_have_a_reason() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    let scratch = Scratch::new("grpc")?;
    // The proxy ends with the PID namespace.
    let mut command = process::child_command("unshare");
    command.args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["sh", "-ec", "ip link set lo up; exec \"$@\"", "sh"]);
    command.arg(binary::target_directory()?.join(PYTHON));
    command.arg(SCRIPT).arg(binary::swarmer()?);
    let output = process::run(command.arg(scratch.path()))?;
    let results: Value = serde_json::from_str(&output).with_context(|| output.clone())?;
    let working = json!({
        "large": true,
        "chat": ["one", "two", "OK"],
        "refused": ["FAILED_PRECONDITION", "no stock", "sold out"],
    });
    ensure!(
        results["h2c"] == working && results["https"] == working,
        "{output}"
    );
    let reason = "no service is configured for host unknown.rpc.test and this path";
    ensure!(
        results["unknown"] == json!(["UNIMPLEMENTED", reason, null]),
        "{output}"
    );
    ensure!(results["unlabelled"][0] == "UNAVAILABLE", "{output}");
    let problem = results["problem"].as_str().unwrap_or_default();
    ensure!(problem.contains("`swarmer.protocol: h2c`"), "{output}");
    Ok(())
}
