//! A demo in the foreground: it runs until Ctrl-C or `demo stop`.

use std::process::Child;
use std::time::Duration;

use swarmer_cli::client::demo::record_file;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::error::DemoError;
use super::record::Demo;
use super::{guide, processes, programs};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Watches the nodes until a signal comes, then stops them all, also those that were restarted by
/// hand.
pub(super) async fn until_stopped(demo: &Demo, children: Vec<Child>) -> Result<(), DemoError> {
    tokio::select! {
        () = watch(demo, children) => return Ok(()),
        () = stop_signal()? => {}
    }
    eprintln!("stopping");
    processes::stop_all(&demo.dir).await?;
    if demo.named {
        super::directory::remove(&record_file(&demo.dir))
    } else {
        demo.remove_files()
    }
}

/// Installs the signal handlers. The returned future completes on Ctrl-C, on `kill`, or when the terminal is closed.
pub(super) fn stop_signal() -> Result<impl Future<Output = ()>, DemoError> {
    let on = |kind| -> Result<Signal, DemoError> {
        signal(kind).map_err(|error| DemoError::io("listen for", "signals", error))
    };
    let mut interrupt = on(SignalKind::interrupt())?;
    let mut terminate = on(SignalKind::terminate())?;
    let mut hangup = on(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// Reports nodes that exit. Returns once `demo stop` has removed the demo.
async fn watch(demo: &Demo, mut children: Vec<Child>) {
    let mut exited = vec![false; children.len()];
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !record_file(&demo.dir).exists() {
            return;
        }
        let nodes = demo.nodes.iter().zip(&mut children).zip(&mut exited);
        for ((node, child), exited) in nodes.filter(|(_, exited)| !**exited) {
            if let Ok(Some(status)) = child.try_wait() {
                *exited = true;
                let how = processes::describe(status);
                let command = guide::command(node, &programs::shell_name(node.program()));
                eprintln!("{} exited ({how}); restart it with: {command}", node.name);
            }
        }
    }
}
