//! The npm package `consul`.

use anyhow::Result;
use harness::needs::{self, Need};
use harness::{binary, process};

use crate::cluster::consul_contract::api::worker;

/// `tests/setup.sh` installs it.
const MODULES: &str = "npm-consul/node_modules";
/// Prints a line at each step, so that the last one names the failure.
const PROGRAM: &str = include_str!("npm.js");

#[test]
fn the_npm_consul_client_works() -> Result<()> {
    let needs = [Need::Program("node"), Need::Target(MODULES)];
    if !needs::met(&needs) {
        return Ok(());
    }
    let address = worker().http_address();
    let mut node = process::child_command("node");
    node.env("NODE_PATH", binary::target_directory()?.join(MODULES));
    node.args(["-e", PROGRAM, &address.ip().to_string()]);
    eprintln!("{}", process::run(node.arg(address.port().to_string()))?);
    Ok(())
}
