//! The long tests that belong to [`crate::docker::volumes::pauses`].

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::phases::Phases;
use harness::{Cluster, speed, wait};

use crate::docker::volumes::{is_possible, sh, start};

use crate::docker::volumes::pauses::{DATA, back_up, in_background, start_service};

fn peak_megabytes(cluster: &Cluster, node: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.node(node).pid()?))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = line.context("no VmHWM")?.trim_end_matches("kB").trim();
    Ok(kilobytes.parse::<u64>()? / 1000)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_pause_for_many_files_is_about_as_long_as_find() -> Result<()> {
    if !is_possible(&[]) {
        return Ok(());
    }
    let phases = Phases::of("a volume has up to 200,000 files, of which three keep changing");
    let cluster = start(1, 1)?;
    start_service(&cluster, "")?;
    let busy =
        format!("cd {DATA}; while :; do for f in a b c; do echo 1 >> $f; done; sleep 0.2; done");
    let _writer = in_background(&cluster, "writer", &busy)?;
    let mut ratio = f64::MAX;
    for (first, last) in [(1, 100), (101, 1000)] {
        let fill = format!(
            "cd {DATA}; for d in $(seq {first} {last}); do mkdir $d; for f in $(seq 200); do : > $d/file-$f; done; done"
        );
        sh(&cluster, "w1", &fill)?;
        let find = format!("find {DATA} -printf '%s %C@' > /dev/null");
        let mut pauses = Vec::new();
        let mut finds = Vec::new();
        for _ in 0..3 {
            pauses.push(Duration::from_millis(back_up(&cluster)?));
            sh(&cluster, "w1", &find)?;
            let (took, found) = wait::timed(|| sh(&cluster, "w1", &find));
            finds.push(found.map(|_| took)?);
        }
        pauses.sort_unstable();
        finds.sort_unstable();
        ratio = pauses[1].div_duration_f64(finds[1]);
        phases.phase(&format!(
            "{} files: pauses {pauses:.0?}, find {finds:.0?}, ratio of the medians {ratio:.2}; peak memory {} MB on the owner, {} MB on the server",
            last * 200,
            peak_megabytes(&cluster, "w1")?,
            peak_megabytes(&cluster, "s1")?
        ));
    }
    ensure!(
        ratio <= 1.2 || !speed::is_enforced(),
        "the pause is {ratio:.2} times as long as find"
    );
    Ok(())
}
