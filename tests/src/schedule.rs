//! Runs the tests of this program side by side: each in a process of its own, the longest first, and as many at
//! once as the machine has cores for.

use std::cmp::Reverse;
use std::env;
use std::process::Command;
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::process::{self, Process, child_command};
use crate::scratch::Scratch;
use crate::wait;

/// What tests take whose names begin with `name`, on two cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    pub name: &'static str,
    pub seconds: u32,
    /// The average load, in percent of a core.
    pub load: u32,
}

/// Of a test that is not listed.
const USUAL: Cost = Cost {
    name: "",
    seconds: 15,
    load: 55,
};
/// The sum of the loads that may run on one core. It is over 100, because the loads are rounded up.
const LOAD_PER_CORE: u32 = 115;
/// A test that takes longer hangs.
const TAKES: Duration = Duration::from_mins(15);
/// The most lines of a failed test's error that are repeated.
const REASON: usize = 20;

#[derive(Debug)]
struct Test {
    name: String,
    cost: Cost,
}

/// Runs all tests but the ignored ones. Fails if one does, and prints what that one said.
pub fn run_all(costs: &[Cost]) -> Result<()> {
    let cores = u32::try_from(thread::available_parallelism()?.get())?;
    let (start, logs) = (Instant::now(), Scratch::new("tests")?);
    let mut waiting = sorted(&listed(&[])?, &listed(&["--ignored"])?, costs);
    let (count, mut load, mut failed) = (waiting.len(), 0, Vec::new());
    let (report, reports) = channel();
    loop {
        while let Some(at) = next(&waiting, load, LOAD_PER_CORE * cores) {
            let test = waiting.remove(at);
            load += test.cost.load;
            let mut command = child_command(env::current_exe()?);
            command.args(["--exact", &test.name, "--nocapture"]);
            let log = logs.path().join(test.name.replace("::", "."));
            let mut process = Process::spawn(&test.name, command, &log)?;
            let report = report.clone();
            thread::spawn(move || {
                let (took, ended) = wait::timed(|| process.exit(TAKES));
                let passed = ended.is_ok_and(|status| status.success());
                let output = process.log_end(usize::MAX);
                // Nobody listens any more if another test could not be started.
                let _ = report.send((test, took, passed, output));
            });
        }
        if load == 0 {
            break;
        }
        let (test, took, passed, output) = reports.recv()?;
        load -= test.cost.load;
        let result = if passed { "ok" } else { "FAILED" };
        println!("{:5.0} s  {result:6}  {}", took.as_secs_f64(), test.name);
        if !passed {
            println!("{output}");
            failed.push(format!("{}\n{}", test.name, reason(&output)));
        }
    }
    println!("{count} tests in {:.0} s", start.elapsed().as_secs_f64());
    ensure!(failed.is_empty(), "these failed:\n{}", failed.join("\n"));
    Ok(())
}

/// The beginning of a failed test's error. It is repeated at the end, which is all that some logs keep.
fn reason(output: &str) -> String {
    let is_before = |line: &&str| !line.starts_with("Error: ") && !line.contains("panicked at");
    let lines = output.lines().skip_while(is_before);
    let lines = lines.take_while(|line| !line.is_empty()).take(REASON);
    let lines: Vec<String> = lines.map(|line| format!("    {line}")).collect();
    lines.join("\n")
}

/// The names of this program's tests.
fn listed(which: &[&str]) -> Result<Vec<String>> {
    let mut list = Command::new(env::current_exe()?);
    let text = process::run(list.args(["--list", "--format", "terse"]).args(which))?;
    let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
    Ok(names.map(str::to_owned).collect())
}

fn sorted(all: &[String], ignored: &[String], costs: &[Cost]) -> Vec<Test> {
    let names = all.iter().filter(|name| !ignored.contains(name));
    let mut tests: Vec<Test> = names
        .map(|name| Test {
            name: name.clone(),
            cost: *costs
                .iter()
                .find(|cost| name.contains(cost.name))
                .unwrap_or(&USUAL),
        })
        .collect();
    // A test that needs more than a core would otherwise find no room until the end, and then run alone.
    tests.sort_by_key(|test| Reverse((test.cost.load > 100, test.cost.seconds)));
    tests
}

/// The first waiting test for which there is room beside those that run.
fn next(waiting: &[Test], load: u32, room: u32) -> Option<usize> {
    waiting
        .iter()
        .position(|test| load == 0 || load + test.cost.load <= room)
}

#[cfg(test)]
mod tests {
    use super::*;

    const COSTS: [Cost; 2] = [
        Cost {
            name: "heavy::",
            seconds: 50,
            load: 250,
        },
        Cost {
            name: "waits::long",
            seconds: 90,
            load: 5,
        },
    ];

    #[test]
    fn heavy_and_long_tests_begin_first_and_ignored_ones_never() {
        let all = ["a::b", "heavy::one", "waits::long", "waits::short"].map(str::to_owned);
        let tests = sorted(&all, &["a::b".to_owned()], &COSTS);
        let names: Vec<&str> = tests.iter().map(|test| &*test.name).collect();
        assert_eq!(names, ["heavy::one", "waits::long", "waits::short"]);
    }

    #[test]
    fn the_reason_of_a_failure_is_its_error_without_the_logs() {
        let output = "running 1 test\nError: no web;\nlast seen: 2\n\ns1 runs; its log ends:\n";
        assert_eq!(reason(output), "    Error: no web;\n    last seen: 2");
    }

    #[test]
    fn a_test_begins_when_there_is_room_for_it() {
        let all = ["heavy::one", "waits::long", "waits::short"].map(str::to_owned);
        let tests = sorted(&all, &[], &COSTS);
        for (load, expected) in [(0, Some(0)), (5, Some(1)), (195, Some(1)), (196, None)] {
            assert_eq!(next(&tests, load, 200), expected, "load {load}");
        }
        assert_eq!(next(&[], 0, 200), None);
    }
}
