//! The lossy disk itself.

use std::fs;
use std::io::{BufRead, BufReader};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::disk::{self, LossyDisk};
use harness::lab::{self, Lab};
use harness::process::{self, Process};
use harness::{needs, wait};

/// Appends lines to a file, and prints each number once its line is written. In Python, since it must be a
/// separate process. The second argument says whether it syncs.
const WRITER: &str = r#"
import os, sys
path, syncs = sys.argv[1], sys.argv[2] == "sync"
folder = os.open(os.path.dirname(path), os.O_RDONLY)
file = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND, 0o600)
if syncs: os.fsync(folder)
for number in range(1000000):
    os.write(file, b"%d\n" % number)
    if syncs: os.fdatasync(file)
    print(number, flush=True)
"#;

/// Runs the writer, kills it, and crashes the disk. Returns the last printed number, and how many lines are left.
fn crash_while_writing(disk: &LossyDisk, how: &str) -> Result<(usize, usize)> {
    let path = disk.path().join("lines");
    let mut command = process::child_command("python3");
    command.args(["-c", WRITER]).arg(&path).arg(how);
    let mut writer = Process::spawn_piped("writer", command)?;
    let output = writer.child().stdout.take().context("no output")?;
    let mut lines = BufReader::new(output).lines();
    let mut last = 0;
    while last < 300 {
        last = lines.next().context("the writer stopped")??.parse()?;
    }
    writer.kill()?;
    for line in lines {
        last = line?.parse()?;
    }
    let lost = disk.crash();
    eprintln!("    {how}: it printed {last}; lost in the crash: {lost:?}");
    let found = fs::read_to_string(&path).unwrap_or_default();
    Ok((last, found.lines().count()))
}

#[test]
fn only_synced_writes_survive_a_crash() -> Result<()> {
    if !needs::met(&[disk::NEEDS, &[needs::Need::Program("python3")]].concat()) {
        return Ok(());
    }
    let folder = tempfile::TempDir::new()?;
    let disk = LossyDisk::mount(&folder.path().join("careful"))?;
    let (output, found) = crash_while_writing(&disk, "sync")?;
    ensure!(
        found > output,
        "it printed {output}, but only {found} lines are left"
    );

    let disk = LossyDisk::mount(&folder.path().join("careless"))?;
    let (_, found) = crash_while_writing(&disk, "nosync")?;
    ensure!(found == 0, "it synced nothing, but {found} lines are left");
    Ok(())
}

#[test]
fn it_works_like_other_file_systems() -> Result<()> {
    if !needs::met(disk::NEEDS) {
        return Ok(());
    }
    let folder = tempfile::TempDir::new()?;
    let disk = LossyDisk::mount(&folder.path().join("disk"))?;
    let at = |name: &str| disk.path().join(name);
    fs::create_dir_all(at("a/b"))?;
    fs::write(at("a/b/big"), vec![7; 3_000_000])?;
    fs::rename(at("a/b/big"), at("a/moved"))?;
    std::os::unix::fs::symlink("a/moved", at("link"))?;
    ensure!(
        fs::read(at("link"))? == vec![7; 3_000_000],
        "it does not read back what was written"
    );
    fs::remove_dir(at("a/b"))?;
    let mut names: Vec<_> = fs::read_dir(at("a"))?
        .map(|e| Ok(e?.file_name()))
        .collect::<Result<_>>()?;
    names.sort();
    ensure!(names == ["moved"], "the folder has {names:?}");

    disk.set_capacity(Some(disk.used() + 100));
    let full = fs::write(at("more"), [1; 101]);
    let code = full.err().and_then(|error| error.raw_os_error());
    ensure!(
        code == Some(28),
        "a full disk must say ENOSPC (28), it said {code:?}"
    );

    let path = disk.path().to_owned();
    drop(disk);
    wait::until("the disk is unmounted", Duration::from_secs(5), || {
        let mounts = fs::read_to_string("/proc/mounts")?;
        ensure!(
            !mounts.contains(&path.display().to_string()),
            "it is in /proc/mounts"
        );
        Ok(())
    })
}

/// Tests run beside each other.
#[test]
fn a_disk_can_go_while_a_lab_stays() -> Result<()> {
    let needs = [disk::NEEDS, lab::NEEDS].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let folder = tempfile::TempDir::new()?;
    let disk = LossyDisk::mount(&folder.path().join("disk"))?;
    let _lab = Lab::new()?;
    let going = thread::spawn(move || drop(disk));
    wait::until("the disk is gone", Duration::from_secs(30), || {
        ensure!(going.is_finished(), "it waits for the lab");
        Ok(())
    })
}
