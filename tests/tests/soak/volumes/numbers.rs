//! The figures of docs/reference/benchmarks.md, with PostgreSQL under 50 writes a second.

use anyhow::{Context, Result, ensure};
use harness::faults::rounds;
use harness::phases::Phases;
use harness::process::run;
use harness::{Cluster, wait};

use crate::docker::volumes::postgres::{NEEDS, Postgres};
use crate::docker::volumes::{
    SETTLES_WITHIN, about, home, is_possible, leave, plain_restic, start, status_says, swarmer,
    until, wait_whole,
};

/// pgbench's scale.
const GIGABYTE: usize = 67;

/// Each is restored outside of the cluster, and started.
fn copy_and_check(cluster: &Cluster, database: &Postgres<'_>, count: usize) -> Result<()> {
    let mut pauses = Vec::new();
    for _ in 0..count {
        let rows = database.acknowledged().len();
        swarmer(cluster, "volume backup data")?;
        pauses.push(
            about(cluster, "data")?["newest"]["paused"]
                .as_u64()
                .context("no copy")?,
        );
        let folder = tempfile::tempdir()?;
        let mut restic = plain_restic(cluster, "data", cluster.token())?;
        run(restic
            .args(["restore", "latest", "--target"])
            .arg(folder.path()))?;
        database.check_copy(folder.path(), rows)?;
    }
    pauses.sort_unstable();
    let median = pauses[count / 2];
    let most = pauses[count - 1];
    eprintln!("    {count} copies are whole; paused for {median} ms at the median, {most} at most");
    Ok(())
}

#[test]
#[ignore = "takes minutes: make soak"]
fn v2_a_gigabyte_is_moved_copied_and_restored() -> Result<()> {
    if !is_possible(NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("a PostgreSQL of 1 GB moves between ext4 and XFS, and loses its node");
    let cluster = start(1, 2)?;
    let database = Postgres::start(&cluster, GIGABYTE)?;
    swarmer(&cluster, "volume backup data --every off")?;
    swarmer(&cluster, "volume move data w1")?;
    let app = database.app(cluster.net().command("sh"))?;
    for to in ["w2", "w1", "w2", "w1"] {
        let before = database.has_all()?;
        let (took, moved) = wait::timed(|| swarmer(&cluster, &format!("volume move data {to}")));
        let rows = moved.and_then(|_| database.has_all())?;
        let times = database.acknowledged();
        let away = times[before - 1..]
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .fold(0.0, f64::max);
        phases.phase(&format!(
            "moved in {took:.1?}, away for {away:.1} s, with all {rows} rows"
        ));
    }
    let rows = database.has_all()?;
    copy_and_check(&cluster, &database, rounds(1, 5))?;
    drop(app);
    cluster.power_off("w1")?;
    status_says(&cluster, "is unavailable")?;
    let (took, there) = wait::timed(|| {
        swarmer(&cluster, "volume restore data w2 --yes")?;
        database.rows()
    });
    ensure!(there? >= rows);
    phases.phase(&format!("restored, and answering after {took:.1?}"));
    Ok(())
}

#[test]
#[ignore = "a quarter of an hour: make soak"]
fn v3_all_copies_under_load_are_whole() -> Result<()> {
    if !is_possible(NEEDS) {
        return Ok(());
    }
    let _phases = Phases::of("a PostgreSQL is backed up again and again");
    let cluster = start(1, 1)?;
    let database = Postgres::start(&cluster, 1)?;
    swarmer(&cluster, "volume move data w1")?;
    let _app = database.app(cluster.net().command("sh"))?;
    copy_and_check(&cluster, &database, rounds(20, 200))
}

#[test]
#[ignore = "takes minutes: make soak"]
fn v2_a_database_and_its_copies_outlive_all_machines() -> Result<()> {
    if !is_possible(NEEDS) {
        return Ok(());
    }
    let phases = Phases::of("each machine leaves with the database on it, and is replaced");
    let cluster = start(3, 1)?;
    let database = Postgres::start(&cluster, 1)?;
    let _app = database.app(cluster.net().command("sh"))?;
    swarmer(&cluster, "volume backup data")?;
    for name in ["w1", "s1", "s2", "s3"] {
        swarmer(&cluster, &format!("volume move data {name}"))?;
        database.has_all()?;
        leave(&cluster, name)?;
        cluster.node(name).exit(SETTLES_WITHIN)?;
        cluster.engine(name).kill()?;
        cluster.replace(name)?;
        until(&cluster, "its engine answers", || {
            cluster.engine(name).import_busybox("busybox:test")
        })?;
        wait_whole(&cluster)?;
        status_says(&cluster, "health healthy")?;
        let rows = database.has_all()?;
        let home = home(&cluster, "data")?;
        phases.phase(&format!("{name} is new; all {rows} rows are on {home}"));
    }
    run(plain_restic(&cluster, "data", cluster.token())?.args(["check", "--read-data"]))?;
    copy_and_check(&cluster, &database, 1)
}
