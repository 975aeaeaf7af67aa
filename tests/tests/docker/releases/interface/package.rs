//! The systemd units and other files of the Debian package, whose names operators use in commands and drop-ins.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::Result;
use harness::binary;
use harness::needs::{self, Need};
use harness::process::{child_command, run};
use harness::scratch::Scratch;

use super::released::{self, Offers};

const BUILD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packer/deb/build.sh");
/// The unit settings that name a path or a journal.
const SETTINGS: [&str; 5] = [
    "LogNamespace=",
    "PathExists=",
    "RuntimeDirectory=",
    "StateDirectory=",
    "Unit=",
];

#[test]
fn the_package_has_the_released_units_and_files() -> Result<()> {
    if !needs::met(&[Need::Program("dpkg-deb")]) {
        return Ok(());
    }
    let scratch = Scratch::new("package")?;
    // A wrapper is packaged in place of the large debug binary.
    let wrapper = scratch.path().join("swarmer");
    let program = binary::swarmer()?;
    fs::write(
        &wrapper,
        format!(
            "#!/bin/sh\n# GLIBC_2.36\nexec '{}' \"$@\"\n",
            program.display()
        ),
    )?;
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755))?;
    let package = run(child_command(BUILD).arg(&wrapper).arg(scratch.path()))?;
    let tree = scratch.path().join("tree");
    let listed = run(child_command("dpkg-deb")
        .args(["--vextract", package.trim()])
        .arg(&tree))?;

    let mut files = Offers::default();
    let paths = listed.lines().filter_map(|line| line.strip_prefix("./"));
    for path in paths.filter(|path| tree.join(path).is_file()) {
        let text = fs::read_to_string(tree.join(path))?;
        let is_name = |line: &&str| SETTINGS.iter().any(|key| line.starts_with(key));
        files.add(&format!("/{path}"), text.lines().filter(is_name));
    }
    released::check(&[("package.txt", &files)]);
    Ok(())
}
