use swarmer_core::model::UnixMillis;

use super::Health::{Completed, Failing, Healthy, Starting, Stopped};
use super::*;

const NOW: u64 = 1_000_000_000_000;

/// `SLOT NODE DESIRED STATE CREATED SINCE`, with both times in seconds before now. `old` at the end marks
/// a task of an older version or run. The node `dead` is unreachable, and `-` is no node.
fn task(line: &str) -> Task {
    let words: Vec<&str> = line.split(' ').collect();
    let time = |word: &str| NOW - word.parse::<u64>().unwrap() * 1000;
    let up_to_date = words.last() != Some(&"old");
    let error = match (words[3], up_to_date) {
        ("failed", true) => Some("exit (1)"),
        ("failed", false) => Some("an old error"),
        ("rejected", _) => Some("No such image"),
        ("pending", _) => Some("no suitable node"),
        _ => None,
    };
    Task {
        is_pinned: false,
        id: line.to_owned(),
        slot: words[0].parse().unwrap(),
        node: words[1].replace('-', ""),
        node_state: match words[1] {
            "dead" => NodeState::Unreachable,
            "drained" => NodeState::Drained,
            _ => NodeState::Ready,
        },
        desired_state: words[2].to_owned(),
        state: words[3].to_owned(),
        created: UnixMillis(time(words[4])),
        since: UnixMillis(time(words[5])),
        up_to_date,
        error: error.map(str::to_owned),
        ..Task::default()
    }
}

fn service(mode: Mode, replicas: u64, tasks: &[&str]) -> Service {
    Service {
        mode,
        replicas,
        tasks: tasks.iter().map(|line| task(line)).collect(),
        ..Service::default()
    }
}

/// The wanted replicas, the tasks, and the expected health and reason.
type Case = (u64, &'static [&'static str], Health, &'static str);

fn check(mode: Mode, cases: &[Case]) {
    for (replicas, tasks, health, reason) in cases {
        let verdict = service(mode, *replicas, tasks).verdict(UnixMillis(NOW));
        let found = (verdict.health, verdict.reason.unwrap_or_default());
        assert_eq!(found, (*health, (*reason).to_owned()), "{tasks:?}");
    }
}

#[test]
#[rustfmt::skip]
fn a_service_is_healthy_when_its_replicas_run() {
    check(Mode::Replicated, &[
        (1, &["1 w1 running running 2 1"], Healthy, ""),
        // Scaling down can keep any slot.
        (1, &["3 w1 running running 99 98", "1 w1 remove running 99 98", "2 w1 shutdown failed 99 90"], Healthy, ""),
        (0, &["1 w1 shutdown failed 99 90"], Stopped, "scaled to 0 replicas"),
        (1, &[], Starting, "waiting for the Swarm to create a task"),
        (1, &["1 w1 running starting 2 1"], Starting, "a container on w1 is starting, or is not healthy yet"),
        (1, &["1 - running pending 2 2"], Starting, "no suitable node"),
        (2, &["1 w1 running running 99 98", "2 - running pending 99 99"], Failing, "no suitable node"),
        (1, &["1 w1 ready ready 1 1", "1 w1 shutdown rejected 2 1"], Failing, "No such image (on w1)"),
        // The restart policy does not restart these.
        (1, &["1 w1 shutdown failed 9000 8000"], Failing, "exit (1) (on w1)"),
        (1, &["1 w1 shutdown complete 9000 8000"], Completed, ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_crash_loop_is_failing_even_while_its_task_runs() {
    check(Mode::Replicated, &[
        (1, &["1 w1 running running 6 1", "1 w1 shutdown failed 14 6", "1 w2 shutdown failed 18 14"], Failing, "failed 2 times in 14 s: exit (1) (on w1)"),
        (1, &["1 w1 running running 85 80", "1 w1 shutdown failed 180 85", "1 w1 shutdown failed 275 180"], Failing, "failed 2 times in 3 min: exit (1) (on w1)"),
        (1, &["1 w1 running running 6 1", "1 w1 shutdown complete 12 6", "1 w1 shutdown complete 18 12"], Failing, "exited 2 times in 12 s: the container exited with status 0 (on w1)"),
        // It has recovered.
        (1, &["1 w1 running running 26 21", "1 w1 shutdown failed 34 26", "1 w1 shutdown failed 38 34"], Healthy, ""),
        // One crash is no loop, and neither are two crashes with hours between them.
        (1, &["1 w1 running running 7 2", "1 w1 shutdown failed 9000 7", "1 w1 shutdown failed 9900 9000"], Starting, "restarted 2 s ago: exit (1) (on w1)"),
        (1, &["1 w1 running running 25 20", "1 w1 shutdown failed 9000 25"], Healthy, ""),
        // A periodic service with a restart delay of five minutes.
        (1, &["1 w1 ready ready 10 10", "1 w1 shutdown complete 315 10", "1 w1 shutdown complete 620 315"], Completed, ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn errors_of_older_versions_do_not_count() {
    const FIXED: &[&str] = &["1 w1 running running 2 1", "1 w1 shutdown failed 9 3 old", "1 w1 shutdown failed 15 9 old"];
    check(Mode::Replicated, &[
        (1, FIXED, Healthy, ""),
        (1, &["1 w1 running preparing 2 1", "1 w1 shutdown failed 9 3 old"], Starting, "w1 is pulling the image or creating the container"),
        // A start-first update was rolled back, and the task that never stopped is current again.
        (1, &["1 w1 running running 900 899", "1 w1 shutdown failed 9 3 old"], Healthy, ""),
    ]);
    assert_eq!(service(Mode::Replicated, 1, FIXED).restarts(), 0);
    let crashed = ["1 w1 shutdown failed 9 3", "1 w1 shutdown rejected 15 9", "1 w1 shutdown shutdown 20 15"];
    assert_eq!(service(Mode::Replicated, 1, &crashed).restarts(), 2);
}

#[test]
#[rustfmt::skip]
fn tasks_on_an_unreachable_node_are_not_replicas() {
    check(Mode::Replicated, &[
        (1, &["1 dead running running 99 98"], Failing, "node dead is unreachable"),
        (1, &["1 - running pending 2 2", "1 dead shutdown running 99 98"], Failing, "node dead is unreachable, and no other node can run the task"),
        // A temporary replica takes over.
        (1, &["1 dead running running 99 98", "2 w2 running assigned 1 1"], Starting, "a task on w2 is waiting to start"),
        (1, &["1 dead running running 99 98", "2 w2 running running 2 1"], Healthy, ""),
    ]);
    check(Mode::Global, &[
        (0, &["0 dead running running 99 98", "0 w2 running running 99 98"], Healthy, ""),
        (0, &["0 dead shutdown running 99 98"], Failing, "node dead is unreachable"),
        (0, &["0 w1 shutdown failed 99 98", "0 w2 running running 99 98"], Failing, "exit (1) (on w1)"),
        (0, &["0 drained shutdown failed 99 98", "0 w2 running running 99 98"], Healthy, ""),
        (0, &[], Stopped, "no available node matches its placement constraints"),
    ]);
}

#[test]
#[rustfmt::skip]
fn only_the_current_run_of_a_job_counts() {
    check(Mode::ReplicatedJob, &[
        (1, &["0 w1 complete complete 9 8", "0 w1 shutdown failed 99 98 old"], Completed, ""),
        (1, &["0 w1 shutdown failed 9 8", "0 w1 complete complete 99 98 old"], Failing, "the job failed: exit (1) (on w1)"),
        (1, &["0 w1 complete running 9 8", "0 w1 complete complete 99 98 old"], Starting, "the job is running"),
        (1, &["0 w1 complete complete 99 98 old"], Starting, "waiting for the Swarm to create a task"),
        (1, &["0 w1 complete running 2 1", "0 w1 shutdown failed 9 8"], Failing, "the job failed: exit (1) (on w1)"),
        (1, &["0 w1 complete complete 2 1", "0 w1 shutdown failed 9 8"], Completed, ""),
        (2, &["0 w1 complete complete 9 8", "1 w1 complete running 8 7"], Starting, "the job is running"),
    ]);
    check(Mode::GlobalJob, &[
        (0, &["0 w1 complete complete 9 8", "0 dead complete complete 9 8"], Completed, ""),
        (0, &["0 w1 complete complete 9 8", "0 w2 shutdown failed 9 8"], Failing, "the job failed: exit (1) (on w2)"),
    ]);
}

#[test]
fn an_update_counts_while_tasks_of_another_version_remain() {
    let mixed = [
        "1 w1 running running 99 98",
        "2 w1 running running 900 899 old",
    ];
    let updated = ["1 w1 running running 99 98", "2 w1 running running 90 89"];
    for (tasks, update, health) in [
        (mixed, "updating", Starting),
        (mixed, "paused", Failing),
        (mixed, "completed", Healthy),
        (updated, "paused", Healthy),
    ] {
        let mut service = service(Mode::Replicated, 2, &tasks);
        service.update = update.to_owned();
        assert_eq!(service.verdict(UnixMillis(NOW)).health, health, "{update}");
    }
}

#[test]
fn current_tasks_are_listed_first() {
    let tasks = [
        "1 w1 shutdown failed 50 40",
        "2 w1 shutdown failed 30 20",
        "1 w1 running running 40 35",
        "2 w1 shutdown failed 45 30",
    ];
    let service = service(Mode::Replicated, 2, &tasks);
    let listed = service.current_first().into_iter();
    let listed: Vec<_> = listed.map(|(task, current)| (&*task.id, current)).collect();
    let expected = [(2, true), (1, true), (3, false), (0, false)];
    assert_eq!(listed, expected.map(|(at, current)| (tasks[at], current)));
}

#[test]
#[rustfmt::skip]
fn a_container_that_fails_is_reported_whatever_its_restart_policy() {
    use ExitKind::{CrashLoop, JobFailed, NotRestarted};
    use Mode::{Global, Replicated, ReplicatedJob};
    const LOOP: [&str; 4] = ["1 w1 running running 9 4", "1 w1 shutdown failed 26 9", "1 w1 shutdown failed 43 26", "1 w1 shutdown failed 60 43"];
    for (mode, is_server, tasks, expected) in [
        (Replicated, false, &["1 w1 shutdown failed 99 9"][..], Some(NotRestarted)),
        (Replicated, false, &["1 w1 shutdown complete 99 9"], None),
        (Replicated, true, &["1 w1 shutdown complete 99 9"], Some(NotRestarted)),
        (Replicated, false, &["1 drained shutdown shutdown 99 9"], Some(NotRestarted)),
        (Replicated, true, &["1 dead shutdown running 99 9"], Some(NotRestarted)),
        (Replicated, true, &["1 dead running running 99 9"], None),
        (Replicated, true, &["1 w1 running running 9 8", "1 w1 shutdown failed 99 20 old"], None),
        (Replicated, true, &["2 w1 running running 9 8", "1 w1 shutdown failed 99 20"], None),
        (Global, true, &["0 w1 shutdown failed 99 9", "0 w2 running running 99 98"], Some(NotRestarted)),
        (Global, true, &["0 drained shutdown shutdown 99 9", "0 w2 running running 99 98"], None),
        (Replicated, true, &LOOP, Some(CrashLoop)),
        (Replicated, true, &LOOP[..3], None),
        (ReplicatedJob, false, &["0 w1 shutdown failed 9 8"], Some(JobFailed)),
        (ReplicatedJob, false, &["0 w1 complete complete 9 8"], None),
    ] {
        let service = Service { is_server, is_never_restarted: true, ..service(mode, 1, tasks) };
        assert_eq!(service.exit_kind(UnixMillis(NOW)), expected, "{tasks:?}");
    }
}

#[test]
fn a_service_whose_requests_fail_is_not_healthy() {
    for (replicas, task, expected) in [
        (1, "1 w1 running running 99 98", Failing),
        (1, "1 w1 running running 9 8", Starting),
        (0, "1 w1 remove running 99 98", Stopped),
    ] {
        let mut service = service(Mode::Replicated, replicas, &[task]);
        service.serving_problem = Some("fails most requests".to_owned());
        assert_eq!(service.verdict(UnixMillis(NOW)).health, expected, "{task}");
    }
}

#[test]
fn power_cuts_are_no_crash_loop() {
    let kind = |tasks| service(Mode::Replicated, 1, tasks).exit_kind(UnixMillis(NOW));
    let crashes = [
        "1 w1 running running 100 5",
        "1 w1 shutdown failed 200 100",
        "1 w1 shutdown failed 300 200",
        "1 w1 shutdown failed 400 300",
    ];
    assert_eq!(kind(&crashes), Some(ExitKind::CrashLoop));
    // Each task was replaced 30 s before its node returned.
    let power_cuts = [
        "1 w1 running running 100 5",
        "1 w1 shutdown failed 200 70",
        "1 w1 shutdown failed 300 170",
        "1 w1 shutdown failed 400 270",
    ];
    assert_eq!(kind(&power_cuts), None);
}
