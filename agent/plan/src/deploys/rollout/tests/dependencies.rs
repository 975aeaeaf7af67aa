use swarmer_core::model::UnixMillis;

use super::*;

#[test]
fn d2_a_service_is_written_only_when_its_conditions_hold() {
    let services = [
        replicated("db", 1),
        one_shot("migrate"),
        replicated("logs", 1),
        replicated("web", 1),
    ];
    let order = [
        ("logs", "db", Condition::Started),
        ("migrate", "db", Condition::Healthy),
        ("web", "migrate", Condition::Completed),
    ];
    for (end, result) in [("complete", "apply last web"), ("failed", "fail migrate")] {
        let mut swarm = Swarm::ordered(&services, &order);
        // The same version of the migration completed two deploys ago.
        swarm.add("migrate", 1, "complete", -30);
        swarm.add("migrate", 1, "failed", -20)["Spec"] = version("old");
        swarm.begin_deploy();
        assert_eq!(swarm.step(0), "apply db");
        swarm.add("db", 1, "starting", 0);
        assert_eq!(swarm.run(1), (3, "apply logs".to_owned()));
        assert!(swarm.step(4).contains("migrate waits until db is healthy"));
        swarm.set(2, "running", 5);
        assert_eq!(swarm.step(5), "apply migrate");
        assert!(
            swarm
                .step(6)
                .contains("web waits until migrate has completed")
        );
        swarm.add("migrate", 1, "running", 6);
        assert!(swarm.step(7).starts_with("wait") && swarm.step(20).starts_with("wait"));
        swarm.set(3, end, 21);
        assert!(swarm.run(21).1.starts_with(result), "{end}");
    }
}

#[test]
fn a_rollback_ignores_the_jobs_that_it_skips() {
    let services = [job("migrate", 1), replicated("web", 1)];
    let order = [("web", "migrate", Condition::Completed)];
    let mut swarm = Swarm::ordered(&services, &order);
    swarm.rollout.goal = goal(&services, &order, &["migrate"]);
    swarm.add("migrate", 0, "failed", -5);
    swarm.add("web", 1, "running", 0);
    assert_eq!(swarm.step(0), "apply last web");
    assert_eq!(swarm.run(1).1, "succeed");
}

#[test]
fn a_failed_optional_dependency_does_not_hold_its_dependents_back() {
    for (optional, condition, result) in [
        (job("warm", 0), Condition::Completed, "succeed"),
        (one_shot("warm"), Condition::Healthy, "fail warm"),
    ] {
        let mut swarm = Swarm::ordered(
            &[optional, replicated("web", 1)],
            &[("web", "warm", condition)],
        );
        swarm.rollout.goal.optional.insert("warm".to_owned());
        assert_eq!(swarm.step(0), "apply warm");
        assert!(swarm.step(1).contains("web waits until warm"));
        swarm.add("warm", 1, "failed", 1);
        assert_eq!(swarm.step(2), "apply last web");
        swarm.add("web", 1, "running", 2);
        assert!(swarm.run(3).1.starts_with(result));
        assert_eq!(
            swarm.rollout.warnings.len(),
            usize::from(result == "succeed")
        );
    }
}

#[test]
fn a_health_check_that_has_used_up_its_tries_fails_the_deploy_before_its_deadline() {
    let mut swarm = Swarm::of(&[replicated("web", 1)]);
    swarm
        .rollout
        .goal
        .start_limits
        .insert("web".to_owned(), 20_000);
    swarm.add("web", 1, "preparing", -30);
    assert!(swarm.step(1).starts_with("wait") && swarm.step(9).starts_with("wait"));
    swarm.set(0, "starting", -30);
    assert!(
        swarm.stuck().is_empty(),
        "the next deploy must not restart a slow database"
    );
    swarm.fails(10, 31, &["web has used up the tries", "task0"]);
}

#[test]
fn a_service_that_waits_for_its_new_volume_says_so() {
    let mut db = replicated("db", 1);
    db["Spec"]["TaskTemplate"]["Placement"] =
        json!({ "Constraints": ["node.labels.volume.data == here"] });
    let mut swarm = Swarm::of(&[db, replicated("old", 1)]);
    swarm.add("old", 1, "running", -30);
    swarm.add("db", 1, "pending", 0)["Status"]["Err"] = json!("no suitable node");
    assert_eq!(
        swarm.step(1),
        "wait db: 0 of 1 replicas are healthy: volume data is not ready on any node"
    );
}

#[test]
fn a_completed_job_whose_volume_was_moved_does_not_run_again() {
    for (pid, is_stuck) in [(0, false), (4711, true)] {
        let mut swarm = Swarm::of(&[job("migrate", 0)]);
        swarm.add("migrate", 0, "failed", -9)["Status"] = json!({
            "State": "rejected", "Message": "task rejected by constraint enforcer",
            "ContainerStatus": { "ContainerID": "c", "PID": pid, "ExitCode": 0 },
        });
        swarm.begin_deploy();
        assert_eq!(!swarm.stuck().is_empty(), is_stuck);
    }
}

#[test]
fn a_new_service_may_crash_until_a_minute_after_the_others_are_ready() {
    let mut swarm = Swarm::of(&[replicated("db", 1), replicated("web", 1)]);
    swarm.rollout.goal.gives_up_early = true;
    swarm.rollout.deadline = UnixMillis::MAX;
    swarm.rollout.goal.updated = ["db", "web"].map(str::to_owned).into();
    swarm.add("db", 1, "starting", 0);
    for second in 0..3 {
        swarm.add("web", 1, "failed", second)["Status"]["Err"] = "exit 1".into();
    }
    swarm.add("web", 1, "ready", 3);
    let has_failed = |swarm: &mut Swarm, second| swarm.step(second).contains("web keeps crashing");
    assert!(!(4..100).any(|second| has_failed(&mut swarm, second)));
    assert!(swarm.rollout.crashed.contains("web"));
    swarm.set(0, "running", 100);
    assert_eq!(
        (100..200).find(|second| has_failed(&mut swarm, *second)),
        Some(165)
    );
}
