use serde_json::{Value, json};
use swarmer_core::model::{NodeId, Severity, UnixMillis};

use super::simulation::{DAY, HOUR, MINUTE, NAME, SECOND, World, at};
use super::*;
use crate::spec::Service;
use crate::spec::job_labels::{CRON_LABEL, TIME_ZONE_LABEL, TIMEOUT_LABEL};
use crate::spec::one_off::is_run;
use crate::spec::pins::ServiceVolumes;
use crate::spec::stopped::STOPPED_LABEL;
use crate::volumes::{Volume, VolumeJobKind, VolumeRequest, Volumes, pre_backup_services};

const NIGHTLY: (&str, &str) = (CRON_LABEL, "0 3 * * *");
const EVERY_MINUTE: (&str, &str) = (CRON_LABEL, "* * * * *");

fn states(world: &World) -> Vec<&'static str> {
    let runs = world.job().runs.iter();
    runs.map(|run| run.state.text()).collect()
}

fn problem(world: &World) -> Option<String> {
    let finding = finding(NAME, world.job(), UnixMillis(world.now))?;
    assert!(finding.apart);
    Some(format!("{finding}: {}", finding.evidence))
}

#[test]
fn daylight_saving_time_neither_drops_nor_repeats_a_time_of_day() {
    // Berlin skips 02:00 to 03:00 on 29 March at 01:00 UTC, and repeats that hour on 25 October at 01:00 UTC.
    for (day, cron, expected) in [
        ("03-28", "30 2 * * *", "03290100"),
        ("03-28", "30 2,14 * * *", "03290100"),
        ("03-28", "0 3 * * *", "03290100"),
        ("03-28", "0 * * * *", "03290000 03290100 03290200 03290300"),
        ("10-24", "30 2 * * *", "10250030"),
        ("10-24", "0,30 2 * * *", "10250000 10250030"),
        ("10-24", "0 3 * * *", "10250200"),
        ("10-24", "0 * * * *", "10250000 10250100 10250200 10250300"),
    ] {
        let labels = [(CRON_LABEL, cron), (TIME_ZONE_LABEL, "Europe/Berlin")];
        let mut world = World::new(&format!("2026-{day} 23:30"), &labels);
        world.run_for(4 * HOUR, 10 * MINUTE);
        let started = world.started.iter().map(|id| &id[4..]);
        let started = started.collect::<Vec<_>>().join(" ");
        assert_eq!(started, expected, "{day}: {cron}");
    }
}

#[test]
fn one_missed_run_is_made_up_after_an_outage() {
    for (labels, outage, expected) in [
        (NIGHTLY, 3 * DAY, "202612300300"),
        (EVERY_MINUTE, 365 * DAY, "202712271200"),
    ] {
        let mut world = World::new("2026-12-27 12:00", &[labels]);
        world.wait(outage);
        world.run_for(30 * SECOND, SECOND);
        assert_eq!(world.started, [expected]);
    }
}

#[test]
fn a_clock_that_jumps_ahead_and_is_corrected_does_not_stop_the_schedule() {
    for (jump, premature) in [
        (DAY, "202612280300"),
        (15 * HOUR + 30 * MINUTE, "202612280300"),
        (15 * HOUR, "202612280300"),
        (365 * DAY, "202712270300"),
    ] {
        let mut world = World::new("2026-12-27 12:00", &[NIGHTLY]);
        world.now += jump;
        world.run_for(MINUTE, 10 * SECOND);
        world.now -= jump;
        world.run_for(2 * DAY, MINUTE);
        assert_eq!(world.started, [premature, "202612280300", "202612290300"]);
    }
    let mut world = World::new("2026-12-27 12:00", &[EVERY_MINUTE, (TIMEOUT_LABEL, "20s")]);
    world.task.0 = DAY;
    world.now += DAY;
    world.settle();
    world.now -= DAY;
    world.run_for(MINUTE, SECOND);
    assert_eq!(world.started, ["202612281200", "202612271201"]);
}

#[test]
fn a_clock_that_is_set_back_repeats_no_run() {
    for back in [2 * HOUR, 50 * 365 * DAY] {
        let mut world = World::new("2026-12-27 02:00", &[NIGHTLY]);
        world.run_for(2 * HOUR, HOUR);
        world.now -= back;
        world.settle();
        world.now += back;
        world.run_for(DAY, HOUR);
        assert_eq!(world.started, ["202612270300", "202612280300"]);
    }
}

#[test]
fn a_deploy_neither_starts_nor_stops_a_run() {
    let mut world = World::new("2026-12-27 02:59", &[NIGHTLY]);
    world.task.0 = 10 * HOUR;
    world.run_for(2 * HOUR, 10 * MINUTE);
    world.deploy(&[(CRON_LABEL, "0 4 * * *"), (TIMEOUT_LABEL, "1m")]);
    world.run_for(HOUR, 10 * MINUTE);
    assert_eq!(states(&world), ["running"]);
    world.swarm.templates.clear();
    world.run_for(HOUR, 10 * MINUTE);
    assert_eq!(
        (states(&world), world.swarm.runs.len()),
        (vec!["running"], 1)
    );
    world.run_for(DAY, HOUR);
    assert_eq!((world.started.len(), world.swarm.runs.len()), (1, 0));
    assert_eq!(world.job, None);
}

#[test]
fn due_times_are_skipped_while_a_run_lasts() {
    let mut world = World::new("2026-12-27 12:00", &[EVERY_MINUTE]);
    world.task.0 = 30 * MINUTE + 10 * SECOND;
    world.run_for(31 * MINUTE, 30 * SECOND);
    assert_eq!(states(&world), ["running", "skipped"]);
    assert_eq!(world.job().runs[1].skipped, 30);
    let warning = finding(NAME, world.job(), UnixMillis(world.now)).unwrap();
    assert_eq!(warning.severity, Severity::Warns);
    world.run_for(MINUTE, 30 * SECOND);
    assert_eq!(world.started, ["202612271201", "202612271232"]);
    assert_eq!(problem(&world), None);
}

#[test]
fn a_failed_run_is_not_retried_and_is_a_finding_until_one_succeeds() {
    let mut world = World::new("2026-12-27 02:59", &[NIGHTLY]);
    world.task.1 = 3;
    world.run_for(HOUR, MINUTE);
    let expected = "job shop_report has failed: The run of 2026-12-27 03:00 UTC on w1 failed: it exited with code 3.";
    assert_eq!(problem(&world).unwrap(), expected);
    assert_eq!((world.started.len(), world.swarm.runs.len()), (1, 0));
    world.task.1 = 0;
    let job = world.job.as_mut().unwrap();
    let now = world.now;
    let run = job.request_run(NAME, "one", UnixMillis(now)).unwrap();
    assert!(is_run(&run.service));
    assert_eq!(job.request_run(NAME, "one", UnixMillis(now + 1)), Ok(run));
    let refusal = job.request_run(NAME, "two", UnixMillis(now));
    assert!(matches!(refusal, Err(Refusal::StillRunning { .. })));
    world.settle();
    assert!(problem(&world).is_some());
    world.run_for(MINUTE, MINUTE);
    assert_eq!((problem(&world), world.started.len()), (None, 2));
    let unknown = Job::default().request_run(NAME, "one", UnixMillis(now));
    assert_eq!(unknown, Err(Refusal::Unknown(NAME.into())));
}

#[test]
fn a_run_that_cannot_end_by_itself_does_not_block_the_schedule() {
    type Fault = fn(&mut World);
    let cases: [(Fault, &str); 5] = [
        (|world| world.run_for(HOUR, MINUTE), "stopped after 1h"),
        (|world| world.swarm.runs.clear(), "its service was removed"),
        (|world| world.swarm.nodes.clear(), "became unreachable"),
        (
            |world| world.swarm.nodes[0]["Status"]["State"] = json!("down"),
            "became unreachable",
        ),
        (
            |world| {
                world.job.as_mut().unwrap().runs[0].node = None;
                let task = &mut world.swarm.tasks[0];
                task["NodeID"] = Value::Null;
                task["Status"] = json!({ "State": "pending", "Err": "no suitable node" });
            },
            "within 10 min: no suitable node",
        ),
    ];
    for (fault, expected) in cases {
        let mut world = World::new("2026-12-27 02:59", &[NIGHTLY, (TIMEOUT_LABEL, "1h")]);
        world.task.0 = DAY;
        world.run_for(MINUTE, MINUTE);
        fault(&mut world);
        world.run_for(11 * MINUTE, MINUTE);
        let problem = problem(&world).unwrap_or_default();
        assert!(problem.contains(expected), "{expected}: {problem}");
        assert_eq!((world.started.len(), world.swarm.runs.len()), (1, 0));
    }
}

#[test]
fn a_template_that_docker_has_scaled_up_is_reported_instead_of_scheduled() {
    let mut world = World::new("2026-12-27 02:00", &[NIGHTLY]);
    world.swarm.templates[0]["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(1);
    world.run_for(2 * HOUR, HOUR);
    assert!(problem(&world).unwrap().contains("scale shop_report=0"));
    world.deploy(&[NIGHTLY]);
    world.run_for(HOUR, HOUR);
    assert_eq!((problem(&world), world.started.len()), (None, 0));
    assert_eq!(
        world.job().next_due(UnixMillis(world.now)),
        Some(UnixMillis(at("2026-12-28 03:00")))
    );
}

#[test]
fn only_the_end_of_the_output_is_kept() {
    let short = Output::of(&["a".to_owned(), "b".to_owned()]);
    assert_eq!((&*short.text, short.is_cut), ("a\nb\n", false));
    let many = Output::of(&vec!["a".to_owned(); 201]);
    assert_eq!((many.text.len(), many.is_cut), (400, true));
    let long = Output::of(&vec!["a".repeat(999); 20]);
    assert_eq!((long.text.len(), long.is_cut), (8000, true));
}

#[test]
fn a_run_waits_while_its_volume_is_moved_or_restored() {
    for (name, job, request, waits) in [
        ("data", Some((VolumeJobKind::Move, 1)), None, true),
        ("data", Some((VolumeJobKind::Restore, 1)), None, true),
        (
            "data",
            None,
            Some(VolumeRequest::Evacuate(Vec::new())),
            true,
        ),
        (
            "data",
            Some((VolumeJobKind::Backup, 1)),
            Some(VolumeRequest::Backup),
            false,
        ),
        ("other", Some((VolumeJobKind::Move, 1)), None, false),
    ] {
        let mut world = World::new("2026-12-27 02:59", &[NIGHTLY, (TIMEOUT_LABEL, "5m")]);
        world.swarm.templates[0]["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"] =
            json!([{ "Type": "volume", "Source": "data", "Target": "/data" }]);
        let volume = Volume {
            request,
            job,
            ..Volume::default()
        };
        let volumes = [(name.to_owned(), volume)].into();
        world.swarm.busy_volumes = busy_volumes(&Volumes { volumes });
        world.run_for(HOUR, MINUTE);
        assert_eq!(world.started.is_empty(), waits, "{name}: {job:?}");
        let expected = waits.then_some("volume data is being moved or restored");
        assert_eq!(world.job().runs[0].message.as_deref(), expected);
        world.swarm.busy_volumes.clear();
        world.run_for(2 * MINUTE, MINUTE);
        assert_eq!(
            (states(&world), world.started.len()),
            (vec!["succeeded"], 1)
        );
    }
}

#[test]
fn a_run_that_is_created_while_its_job_is_removed_never_starts() {
    let mut world = World::new("2026-12-27 02:59", &[NIGHTLY]);
    world.wait(MINUTE);
    let claim = step(
        NAME,
        world.job.as_ref(),
        &world.swarm,
        UnixMillis(world.now),
    );
    let Some(Action::Create { template, name }) = claim.action else {
        panic!("{claim:?}");
    };
    let service = Service(json!({ "ID": "1", "Spec": run_spec(template, &name, |_| false) }));
    world.job = claim.job;
    world.swarm.runs.push(service);
    world.swarm.templates.clear();
    world.settle();
    assert_eq!((world.started.len(), world.swarm.runs.len()), (0, 0));
}

#[test]
fn a_pre_backup_command_never_runs_in_a_run() {
    const RUN: &str = "shop_report-run-202612270300";
    let volume = Volume {
        services: ["shop_db", "shop_web", RUN].map(str::to_owned).into(),
        ..Volume::default()
    };
    for (writers, expected) in [
        (&[RUN, "shop_db"][..], &["shop_db"][..]),
        (&[RUN], &["shop_db", "shop_web"]),
    ] {
        let writer = |name: &&str| ServiceVolumes {
            name: (*name).to_owned(),
            writes: ["data".to_owned()].into(),
            ..ServiceVolumes::default()
        };
        let services: Vec<ServiceVolumes> = writers.iter().map(writer).collect();
        let found = pre_backup_services("data", &volume, &services);
        assert_eq!(Vec::from_iter(found), expected);
    }
}

fn schedulers(leader: u128, capable: &[u128]) -> Schedulers {
    Schedulers {
        leader: NodeId::from_u128(leader),
        capable: capable.iter().copied().map(NodeId::from_u128).collect(),
        recorded: None,
        has_jobs: false,
        has_newer_deploy: false,
    }
}

#[test]
fn another_server_schedules_while_the_leader_holds_no_lease() {
    assert_eq!(schedulers(2, &[1, 2, 3]).current(), NodeId::from_u128(2));
    let mut servers = schedulers(2, &[1, 3]);
    assert_eq!(servers.current(), NodeId::from_u128(1));
    servers.has_jobs = true;
    servers.recorded = servers.hand_over();
    assert_eq!(servers.current(), NodeId::from_u128(3));
    servers.capable.remove(&NodeId::from_u128(3));
    assert_eq!(
        (servers.current(), servers.hand_over()),
        (NodeId::from_u128(1), None)
    );
}

#[test]
fn a_cluster_without_jobs_tries_each_server_once_after_a_deploy() {
    let hand_overs = |servers: &mut Schedulers| {
        let next = std::iter::from_fn(|| {
            servers.recorded = Some(servers.hand_over()?);
            servers.has_newer_deploy = false;
            (1..=3).find(|id| NodeId::from_u128(*id) == servers.current())
        });
        next.take(5).collect::<Vec<_>>()
    };
    let mut servers = schedulers(2, &[1, 2, 3]);
    assert_eq!(servers.hand_over(), None);
    servers.has_newer_deploy = true;
    assert_eq!(hand_overs(&mut servers), [3, 1]);
    servers.has_newer_deploy = true;
    assert_eq!(hand_overs(&mut servers), [2, 3, 1]);
    servers.has_jobs = true;
    assert_eq!(hand_overs(&mut servers), [2, 3, 1, 2, 3]);
}

#[test]
fn a_pause_outlasts_a_deploy_and_its_due_times_are_not_made_up() {
    let mut world = World::new("2026-12-27 12:00", &[NIGHTLY]);
    world
        .job
        .as_mut()
        .unwrap()
        .set_paused(true, UnixMillis(world.now));
    world.deploy(&[NIGHTLY]);
    world.run_for(2 * DAY, HOUR);
    assert_eq!(world.job().next_due(UnixMillis(world.now)), None);
    world
        .job
        .as_mut()
        .unwrap()
        .set_paused(false, UnixMillis(world.now));
    world.run_for(DAY, HOUR);
    assert_eq!(world.started, ["202612300300"]);
}

#[test]
fn a_stopped_job_runs_again_at_the_first_due_time_after_a_deploy() {
    let mut world = World::new("2026-12-27 12:00", &[NIGHTLY, (STOPPED_LABEL, "0")]);
    world.run_for(2 * DAY, HOUR);
    world.deploy(&[NIGHTLY]);
    world.run_for(DAY, HOUR);
    assert_eq!(world.started, ["202612300300"]);
}

#[test]
fn a_stopped_run_is_no_failure_and_gets_its_grace_period() {
    let mut world = World::new("2026-12-27 02:59", &[NIGHTLY]);
    world.task.0 = DAY;
    world.run_for(2 * MINUTE, 10 * SECOND);
    let job = world.job.as_mut().unwrap();
    job.stop_run("202612260300", UnixMillis(world.now));
    assert!(job.active().is_some());
    job.stop_run("202612270300", UnixMillis(world.now));
    job.request_run(NAME, "again", UnixMillis(world.now))
        .unwrap();
    world.run_for(5 * SECOND, SECOND);
    assert!(world.swarm.runs.is_empty());
    assert_eq!(problem(&world), None);
    world.run_for(10 * SECOND, SECOND);
    assert_eq!(world.started.len(), 2);
}
