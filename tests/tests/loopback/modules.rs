//! Cargo silently ignores a test file that no `mod` line names.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

/// The file that declares the modules in `directory`, if the directory is a module.
fn module_file(directory: &Path) -> Option<PathBuf> {
    let candidates = [
        directory.join("main.rs"),
        directory.join("mod.rs"),
        directory.with_extension("rs"),
    ];
    candidates.into_iter().find(|file| file.is_file())
}

fn check_modules(directory: &Path) -> Result<()> {
    let parent = module_file(directory);
    let source = parent.as_ref().map(fs::read_to_string).transpose()?;
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            check_modules(&path)?;
        }
        let is_source = path.extension().is_some_and(|extension| extension == "rs");
        let is_module = is_source && Some(&path) != parent.as_ref() || path.join("mod.rs").exists();
        let line = format!("mod {};", path.file_stem().unwrap_or_default().display());
        ensure!(
            !is_module || source.as_ref().is_some_and(|text| text.contains(&line)),
            "{} is not compiled: add `{line}` to its parent module",
            path.display()
        );
    }
    Ok(())
}

#[test]
fn every_file_is_a_part_of_a_test_program() -> Result<()> {
    check_modules(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests"))
}
