//! The tests of Consul's own Go client, with Swarmer in Consul's place.

use std::env;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::binary;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, Process};
use harness::scratch::Scratch;

/// `tests/setup.sh` builds them.
const TESTS: &str = "consul-api/api.test";
/// Tests that are not run, and why.
const NOT_APPLICABLE: &str = include_str!("not_applicable.txt");
/// On two busy cores.
const TAKES: Duration = Duration::from_secs(400);
/// Most of a test is waiting.
const AT_ONCE: &str = "4";

fn not_applicable() -> Vec<&'static str> {
    let lines = NOT_APPLICABLE.lines().filter(|line| !line.starts_with('#'));
    lines
        .filter_map(|line| line.split_whitespace().next())
        .collect()
}

/// The names of the tests that ended like this.
fn ended<'a>(log: &'a str, how: &str) -> Vec<&'a str> {
    let ended = log.lines().filter_map(|line| line.strip_prefix(how));
    ended
        .filter_map(|line| line.split_whitespace().next())
        .collect()
}

/// What the tests said, without the agents' logs and what is the same for all.
fn complaints(log: &str) -> String {
    let noise = ["{", "=== ", "--- PASS", "[INFO] freeport"];
    let lines = log.lines().filter(|line| {
        !noise.iter().any(|start| line.starts_with(start)) && !line.contains("CONFIG JSON")
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_tests_of_consuls_go_client_pass() -> Result<()> {
    let needs = [
        Need::Target(TESTS),
        Need::Program("jq"),
        Need::Program("socat"),
    ];
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases = Phases::of("The tests of Consul's Go client pass");
    let folder = Scratch::new("go")?;
    let stand_in = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/soak/go_client");
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([stand_in].into_iter().chain(env::split_paths(&path)))?;
    let skipped = not_applicable();

    let mut tests = process::child_command(binary::target_directory()?.join(TESTS));
    tests
        .args(["-test.v", "-test.parallel", AT_ONCE, "-test.skip"])
        .arg(format!("^({})$", skipped.join("|")))
        .current_dir(folder.path())
        .env("PATH", path)
        .env("SWARMER_BIN", binary::swarmer()?)
        .env("TMPDIR", folder.path());
    let log = folder.path().join("tests.log");
    let status = Process::spawn("Consul's tests", tests, &log)?.exit(TAKES)?;

    let log = process::tail(&log, usize::MAX);
    let passed = ended(&log, "--- PASS: ");
    let failed = ended(&log, "--- FAIL: ");
    phases.phase(&format!(
        "{} passed, {} failed, {} do not apply",
        passed.len(),
        failed.len(),
        skipped.len()
    ));
    ensure!(
        status.success(),
        "{status}; failed: {failed:?}\n{}",
        complaints(&log)
    );
    Ok(())
}
