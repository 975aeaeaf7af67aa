use super::*;

fn cancel(swarm: &mut Swarm, at: i64) {
    let status = &mut swarm.add("web", 1, "failed", at)["Status"];
    status["State"] = json!("rejected");
    status["Err"] = json!("Canceled: context canceled");
}

fn paused() -> Swarm {
    let mut swarm = Swarm::of(&[replicated("web", 2)]);
    swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "paused" });
    swarm.add("web", 1, "running", 2);
    swarm.add("web", 2, "running", -30)["Spec"] = version("old");
    cancel(&mut swarm, 0);
    cancel(&mut swarm, 1);
    swarm
}

#[test]
fn a_cancelled_update_is_resumed_when_its_first_replica_is_stable() {
    let mut swarm = paused();
    assert_eq!(swarm.run(2), (7, "resume web 0".to_owned()));
    assert_eq!(swarm.step(8), "apply last web");

    let mut last = paused();
    last.seen.tasks[1]["Spec"] = version("new");
    assert_eq!(last.run(2).1, "succeed");
}

#[test]
fn a_bad_release_fails_although_a_task_was_cancelled() {
    let mut swarm = paused();
    assert!(swarm.step(2).starts_with("wait"));
    swarm.set(0, "failed", 3);
    swarm.add("web", 1, "ready", 3);
    swarm.fails(3, 4, &["non-zero exit"]);
}

#[test]
fn a_cancelled_job_is_started_again_five_times_unless_a_task_has_run() {
    let mut swarm = Swarm::of(&[one_shot("web")]);
    for at in 0..5 {
        cancel(&mut swarm, at);
        assert_eq!(
            [swarm.step(9), swarm.step(9)],
            ["resume web 1", "apply last web"]
        );
    }
    cancel(&mut swarm, 5);
    swarm.fails(9, 10, &["context canceled"]);

    for state in ["running", "complete"] {
        let mut two = job("web", 1);
        two["Spec"]["Mode"]["ReplicatedJob"]["TotalCompletions"] = json!(2);
        let mut swarm = Swarm::of(&[two]);
        swarm.add("web", 2, state, 0);
        cancel(&mut swarm, 0);
        swarm.fails(1, 2, &["context canceled"]);
    }
}

#[test]
fn only_dockers_own_rollback_of_a_cancelled_update_is_undone() {
    for (action, step) in [("rollback", "resume"), ("pause", "fail")] {
        let mut service = replicated("web", 1);
        service["Spec"]["UpdateConfig"] = json!({ "FailureAction": action });
        let mut swarm = Swarm::of(&[service]);
        cancel(&mut swarm, 0);
        swarm.seen.services[0]["Spec"]["TaskTemplate"] = version("old");
        swarm.seen.services[0]["UpdateStatus"] = json!({ "State": "rollback_completed" });
        assert!(swarm.run(1).1.starts_with(step), "{action}");
    }
}
