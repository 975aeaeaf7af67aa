//! What a test needs from its machine. Under `make`, a test with a missing requirement never counts as passed.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use crate::binary;

/// What a test may need beyond the agent.
#[derive(Clone, Copy, Debug)]
pub enum Need {
    /// Root, for namespaces, mounts and low ports.
    Root,
    /// A program on the PATH.
    Program(&'static str),
    /// A device or file.
    File(&'static str),
    /// What `tests/setup.sh` builds below cargo's target directory.
    Target(&'static str),
}

/// Returns whether all `needs` are met. Otherwise it prints what is missing, and the caller skips the test. The
/// skip is also appended to the file that `SWARMER_SKIPPED` names.
///
/// Call this function on the test's own thread, which libtest names after the test.
///
/// # Panics
/// If a need is not met and `SWARMER_NO_SKIP` is set, as it is in the Makefile.
pub fn met(needs: &[Need]) -> bool {
    let missing: Vec<String> = needs.iter().filter_map(missing).collect();
    if missing.is_empty() {
        return true;
    }
    let missing = missing.join(", ");
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("this test");
    let may_skip = std::env::var_os("SWARMER_NO_SKIP").is_none();
    assert!(may_skip, "{test} needs {missing}");
    let line = format!("{test}: skipped, because it needs {missing}");
    eprintln!("{line}");
    if let Some(path) = std::env::var_os("SWARMER_SKIPPED") {
        let file = File::options().append(true).create(true).open(path);
        file.and_then(|mut file| writeln!(file, "{line}"))
            .expect("the skip is recorded");
    }
    false
}

fn missing(need: &Need) -> Option<String> {
    match need {
        Need::Root if rustix::process::geteuid().is_root() => None,
        Need::Root => Some("root".to_owned()),
        Need::Program(name) if binary::on_path(name).is_some() => None,
        Need::Program(name) => Some(format!("the program {name}")),
        Need::File(path) if Path::new(path).exists() => None,
        Need::File(path) => Some((*path).to_owned()),
        Need::Target(path) => match binary::target_directory() {
            Ok(target) if target.join(path).exists() => None,
            _ => Some(format!("target/{path} (tests/setup.sh)")),
        },
    }
}
