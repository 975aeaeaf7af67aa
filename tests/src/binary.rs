//! The program under test, and other programs that tests need.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// The release from which a rolling upgrade must work. `tools/runner/parts.py` builds the newest one in `fixtures`.
pub const PREVIOUS_RELEASE: &str = "0.8.0";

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

/// The directory with the stored data of a release; its README says how the data was made.
pub fn fixtures_of(version: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/v{version}"))
}

/// The old program in mixed-version and upgrade tests, which the `build.sh` among its fixtures builds from Git.
pub fn previous_release() -> Result<PathBuf> {
    let program = target_directory()?.join(format!("swarmer-{PREVIOUS_RELEASE}"));
    if !program.is_file() {
        let script = fixtures_of(PREVIOUS_RELEASE).join("build.sh");
        bail!("{} is missing: run {}", program.display(), script.display());
    }
    Ok(program)
}

/// Cargo's target directory, found from this test's own executable, which is below `target/PROFILE`.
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
pub fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}
