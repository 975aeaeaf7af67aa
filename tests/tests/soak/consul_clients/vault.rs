//! Vault stores its secrets in keys: the tests of its own storage for Consul.

use anyhow::{Result, ensure};
use harness::binary;
use harness::needs::{self, Need};
use harness::process::{self, child_command};

use crate::cluster::consul_contract::api::worker;

/// `tests/setup.sh soak` builds them.
const TESTS: &str = "vault/storage.test";
/// The others are about Vault's configuration and Consul's version.
const OURS: [&str; 5] = [
    "TestConsulBackend",
    "TestConsulHABackend",
    "TestConsul_TooLarge",
    "TestConsul_TransactionalBackend_GetTransactions",
    "TestConsul_TransactionalBackend_GetTransactionsForNonExistentValues",
];

#[test]
#[ignore = "building Vault's tests takes minutes: make soak"]
fn the_tests_of_vault_s_storage_backend_pass() -> Result<()> {
    if !needs::met(&[Need::Target(TESTS)]) {
        return Ok(());
    }
    let mut tests = child_command(binary::target_directory()?.join(TESTS));
    tests.env("CONSUL_HTTP_ADDR", worker().http_address().to_string());
    tests.args(["-test.v", "-test.run", &format!("^({})$", OURS.join("|"))]);
    let printed = process::run(&mut tests)?;
    for test in OURS {
        ensure!(printed.contains(&format!("--- PASS: {test} ")), "{printed}");
    }
    Ok(())
}
