//! The program under test, and other programs that tests need.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::process;

/// What is kept of version 0.1.0; its README says how it was made.
pub const V0_1_0: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/v0.1.0");
/// The shell writes the file: if this process had it open, a child that another thread starts might
/// inherit that, and the file could not be run.
const UNPACK: &str =
    "new=$2.$$ && xz -dc \"$1\" >\"$new\" && chmod +x \"$new\" && mv \"$new\" \"$2\"";

/// Where `swarmer` is: `SWARMER_BIN`, else the newer of the release and the debug build beside the tests.
pub fn swarmer() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("SWARMER_BIN") {
        let path = PathBuf::from(path);
        if !path.is_file() {
            bail!("SWARMER_BIN names {}, which is no file", path.display());
        }
        return std::path::absolute(path).context("make SWARMER_BIN absolute");
    }
    let target = target_directory()?;
    ["release", "debug"]
        .iter()
        .map(|profile| target.join(profile).join("swarmer"))
        .filter_map(|path| Some((path.metadata().ok()?.modified().ok()?, path)))
        .max()
        .map(|(_, path)| path)
        .with_context(|| {
            format!(
                "no swarmer in {}: build it (cargo build -p swarmer) or set SWARMER_BIN",
                target.display()
            )
        })
}

/// The program of version 0.1.0, unpacked below cargo's target directory.
pub fn swarmer_0_1_0() -> Result<PathBuf> {
    let program = target_directory()?.join("swarmer-0.1.0");
    if !program.is_file() {
        let packed = Path::new(V0_1_0).join("swarmer.xz");
        let mut unpack = Command::new("sh");
        unpack.args(["-c", UNPACK, "sh"]).args([&packed, &program]);
        process::run(&mut unpack)?;
    }
    Ok(program)
}

/// The directory with the stored data of a release; its README says how the data was made.
#[must_use]
pub fn fixtures_of(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/v{version}"))
}

pub fn swarmer_0_2_0() -> Result<PathBuf> {
    built_release("0.2.0")
}

pub fn swarmer_0_3_0() -> Result<PathBuf> {
    built_release("0.3.0")
}

/// The program of a release, which the `build.sh` among its fixtures builds from git.
fn built_release(version: &str) -> Result<PathBuf> {
    let program = target_directory()?.join(format!("swarmer-{version}"));
    if !program.is_file() {
        let script = fixtures_of(version).join("build.sh");
        bail!("{} is missing: run {}", program.display(), script.display());
    }
    Ok(program)
}

/// The old program in mixed-version and upgrade tests: the release that `SWARMER_OLD_RELEASE` names, by default
/// 0.1.0.
pub fn old_release() -> Result<PathBuf> {
    match std::env::var("SWARMER_OLD_RELEASE").as_deref() {
        Err(_) | Ok("0.1.0") => swarmer_0_1_0(),
        Ok(version) if fixtures_of(version).is_dir() => built_release(version),
        Ok(other) => {
            bail!("SWARMER_OLD_RELEASE is {other:?}, but tests/fixtures has no such release")
        }
    }
}

/// Like [`old_release`], for a test that needs a program without the features of 0.3.0. It gets 0.1.0 instead of a
/// release that has them.
pub fn release_before_0_3_0() -> Result<PathBuf> {
    match std::env::var("SWARMER_OLD_RELEASE").as_deref() {
        Ok("0.2.0") => swarmer_0_2_0(),
        _ => swarmer_0_1_0(),
    }
}

/// Cargo's target directory, found from this test's own executable (`target/PROFILE/deps/test`).
pub fn target_directory() -> Result<PathBuf> {
    let own = std::env::current_exe().context("find the test's own executable")?;
    own.ancestors()
        .find(|folder| {
            ["debug", "release"]
                .iter()
                .any(|profile| folder.ends_with(profile))
        })
        .and_then(Path::parent)
        .map(Path::to_path_buf)
        .with_context(|| format!("{} is not in a target directory", own.display()))
}

/// Where `program` is on the PATH, or in the places that a login shell of root adds to it.
#[must_use]
pub fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}
