//! Kills a process with `kill -9` while it writes. The test program starts itself as that process, the victim.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use openraft::storage::{RaftLogReader, RaftLogStorage};

use super::super::LogStore;
use super::{all, entry, start_append, vote};

/// The environment variable that makes the test program the victim, and names the log's directory.
const DIR: &str = "SWARMER_TEST_LOG_DIR";
/// How many appends the victim has under way.
const UNDER_WAY: u64 = 64;

pub(super) fn this_program(test: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "--nocapture", test]);
    command
}

fn victim(dir: &Path) -> Child {
    this_program("raft::log::tests::crash::writes_until_it_is_killed")
        .env(DIR, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

fn size(index: u64) -> usize {
    // Mostly small, now and then large: frames of many shapes.
    match index % 50 {
        0 => 100_000,
        other => (other * 37) as usize,
    }
}

/// The victim's code. It does nothing when it runs as an ordinary test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_until_it_is_killed() {
    let Some(dir) = std::env::var_os(DIR) else {
        return;
    };
    let mut log = LogStore::open(Path::new(&dir)).unwrap();
    let last = log.get_log_state().await.unwrap().last_log_id;
    let mut index = last.map_or(0, |id| id.index);
    let mut under_way = std::collections::VecDeque::new();
    loop {
        while (under_way.len() as u64) < UNDER_WAY {
            index += 1;
            let flushed = start_append(&mut log, vec![entry(1, index, size(index))]).await;
            under_way.push_back((index, flushed));
        }
        if index % 500 == 0 {
            log.save_vote(&vote(index)).await.unwrap();
            report("voted", index);
        }
        if let Some((index, flushed)) = under_way.pop_front() {
            flushed.await.unwrap();
            report("acked", index);
        }
    }
}

fn report(what: &str, number: u64) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{what} {number}").unwrap();
    out.flush().unwrap();
}

#[tokio::test]
async fn r3_kill_9_during_a_write_loses_nothing_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let mut acked = 0;
    let mut voted = 0;
    for lines in [1, 70, 333, 1_500, 2_100, 40] {
        let mut child = victim(dir.path());
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut note = |line: String| match line.split_once(' ') {
            Some(("acked", number)) => acked = number.parse().unwrap(),
            Some(("voted", number)) => voted = number.parse().unwrap(),
            _ => {}
        };
        for line in output.by_ref().take(lines * 2) {
            note(line.unwrap());
        }
        child.kill().unwrap();
        child.wait().unwrap();
        // Count the lines that the victim printed before it died, too. The last line may be incomplete.
        let mut rest: Vec<_> = output.map_while(Result::ok).collect();
        rest.pop();
        rest.into_iter().for_each(&mut note);

        let mut log = LogStore::open(dir.path()).unwrap();
        let found = all(&mut log).await;
        assert!(found.len() as u64 >= acked, "{} < {acked}", found.len());
        for (index, found) in (1..).zip(&found) {
            assert_eq!(*found, entry(1, index, size(index)));
        }
        let vote_found = log.read_vote().await.unwrap();
        assert!(voted == 0 || vote_found >= Some(vote(voted)));
    }
    assert!(acked > 1_000, "only {acked} writes: too few to tell");
}
