//! Makes the fsyncs of a running process slow. strace delays the system calls, so this also works for programs
//! that do not use the C library, such as etcd.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::needs::Need;
use crate::process::{Process, child_command};
use crate::wait;

pub const NEEDS: &[Need] = &[Need::Root, Need::Program("strace")];

/// The disk is fast again when this is dropped.
#[derive(Debug)]
pub struct SlowDisk {
    _tracer: Process,
}

impl SlowDisk {
    /// Every fsync of the process `pid` takes `delay` longer.
    pub fn of(pid: u32, delay: Duration) -> Result<Self> {
        let mut command = child_command("strace");
        command.args([
            "--follow-forks",
            "--output=/dev/null",
            "--trace=fsync,fdatasync",
        ]);
        command.arg(format!(
            "--inject=fsync,fdatasync:delay_enter={}",
            delay.as_micros()
        ));
        command.arg(format!("--attach={pid}"));
        let log = tempfile::NamedTempFile::new()?;
        let tracer = Process::spawn("strace", command, log.path())?;
        wait::until("strace is attached", Duration::from_secs(30), || {
            let printed = tracer.log_end(20);
            ensure!(printed.contains(" attached"), "{printed}");
            Ok(())
        })?;
        Ok(Self { _tracer: tracer })
    }
}
