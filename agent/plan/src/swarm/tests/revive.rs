mod addresses;

use swarmer_core::model::{ClusterTime, UnixMillis};

use super::*;
use crate::spec::swarm::EngineRole;

/// The servers a, b and c managed the Swarm; a's engine has lost its quorum, and nobody else answers.
pub(super) fn lost() -> Scenario {
    let mut scenario = leader_plan(vec![manager("sb", 2), manager("sc", 3)]).settled();
    scenario.swarm = None;
    scenario.engine.cluster = None;
    scenario.record = Some(local_record(Origin::Joined, "S", "sa"));
    scenario.leader_view = Some(LeaderView {
        now: ClusterTime(1_000_000),
        servers: [A, B, C].into(),
        engines: BTreeMap::new(),
    });
    scenario.silence = LONG;
    scenario.unchanged = LONG;
    scenario
}

fn engine(role: EngineRole, node: Option<&str>) -> ReportedEngine {
    ReportedEngine {
        role,
        node: node.map(str::to_owned),
        generation: 0,
    }
}

impl Scenario {
    /// The agent of this member reports its engine.
    pub(super) fn reported(mut self, id: NodeId, role: EngineRole, node: Option<&str>) -> Self {
        let leader_view = self.leader_view.as_mut().unwrap();
        leader_view.engines.insert(id, engine(role, node));
        self
    }

    /// A new server has taken this one's place in our raft.
    fn replaced(mut self, id: NodeId) -> Self {
        self.leader_view.as_mut().unwrap().servers.remove(&id);
        self
    }

    fn refusal(&self) -> Option<Refusal> {
        self.see(may_recover).err()
    }

    /// `node` has begun a revival, and it is this far.
    pub(super) fn recovery(mut self, node: NodeId, progress: Progress) -> Self {
        let begun = ClusterTime(990_000);
        let next = self
            .records
            .next_recovery(&self.members[&node], Source::Engine, begun)
            .value;
        let value = next.with(progress);
        self.records.recovery = Some(Indexed { value, index: 20 });
        self
    }

    /// This node's engine answers as a manager of this generation.
    fn answers(mut self, generation: u64) -> Self {
        self.engine.cluster = Some("S".into());
        self.swarm = Some(SwarmView {
            cluster: "S".into(),
            generation,
            nodes: vec![SwarmNode {
                leader: true,
                ..manager("sa", 1)
            }],
            ..SwarmView::default()
        });
        self
    }

    fn record_of(&self, generation: u64) -> SwarmStep {
        SwarmStep::SaveRecord(LocalRecord {
            generation,
            ..self.record.clone().unwrap()
        })
    }
}

fn elsewhere(names: &[&str]) -> Option<Refusal> {
    let names = names.iter().map(|name| (*name).to_owned());
    Some(Refusal::Elsewhere(names.collect()))
}

#[test]
fn s4_managers_that_belong_to_no_member_may_always_live() {
    let mut scenario = lost().replaced(B).replaced(C);
    let mut foreign = |node: &str, address: &str| {
        let managers = &mut scenario.records.managers.as_mut().unwrap().value.managers;
        managers.insert(node.into(), address.into());
        managers.remove("sb");
        managers.remove("sc");
        scenario.refusal()
    };
    assert_eq!(foreign("sx", "10.9.9.9:2377"), None, "one of two");
    let two = foreign("sy", "10.9.9.8:2377");
    assert_eq!(two, elsewhere(&["10.9.9.9", "10.9.9.8"]), "two of three");
}

#[test]
fn s4_a_swarm_is_revived_only_if_the_managers_elsewhere_can_not_be_a_quorum() {
    let both = lost().replaced(B).replaced(C);
    let mut reaped = lost();
    reaped.members.remove(&B);
    let cases = [
        ("both are silent", lost(), elsewhere(&["b", "c"])),
        ("one is replaced", lost().replaced(B), None),
        ("both are replaced", both.clone(), None),
        (
            "one is no member any more, but still votes",
            reaped,
            elsewhere(&["b", "c"]),
        ),
        (
            "one has lost its Swarm state",
            lost().reported(B, EngineRole::Starting, Some("")),
            None,
        ),
        (
            "one has joined anew",
            lost().reported(B, EngineRole::Starting, Some("sb2")),
            None,
        ),
        (
            "one starts, and has not said what it has",
            lost().reported(B, EngineRole::Starting, None),
            elsewhere(&["b", "c"]),
        ),
        (
            "one is gone, one engine is stopped",
            lost()
                .replaced(B)
                .reported(C, EngineRole::Unreachable, Some("sc")),
            Some(Refusal::Stopped(vec!["c".into()])),
        ),
        (
            "one is gone, one can't reach this one",
            lost()
                .replaced(B)
                .reported(C, EngineRole::NoQuorum, Some("sc")),
            None,
        ),
        (
            "another one works",
            both.clone().reported(C, EngineRole::Manager, Some("sc")),
            Some(Refusal::Works("c".into())),
        ),
    ];
    for (case, scenario, wanted) in cases {
        assert_eq!(scenario.refusal(), wanted, "{case}");
    }
}

#[test]
fn s4_a_swarm_is_not_revived_early_nor_locked_nor_from_the_wrong_engine() {
    let fit = lost().replaced(B).replaced(C);
    assert_eq!(fit.refusal(), None);
    let early = Duration::from_secs(59);
    let refused = |change: &dyn Fn(&mut Scenario)| {
        let mut scenario = fit.clone();
        change(&mut scenario);
        scenario.refusal()
    };
    assert_eq!(refused(&|s| s.silence = early), Some(Refusal::Early(early)));
    assert_eq!(
        refused(&|s| s.records.managers.as_mut().unwrap().value.locked = true),
        Some(Refusal::Locked)
    );
    let worker = refused(&|s| s.engine.node = "sw".into());
    assert_eq!(worker, Some(Refusal::NoState));
    assert_eq!(refused(&|s| s.leader_view = None), Some(Refusal::Unknown));
}

#[test]
fn s4_only_one_node_revives_and_another_takes_over_if_it_dies() {
    let fit = lost().replaced(B);
    let begun = fit.clone().recovery(C, Progress::Begun);
    assert_eq!(begun.refusal(), None, "c is silent");
    let works = begun.reported(C, EngineRole::NoQuorum, Some("sc"));
    assert_eq!(works.refusal(), Some(Refusal::Begun("c".into())));
    let mut stuck = works;
    stuck.leader_view.as_mut().unwrap().now = ClusterTime(2_000_000);
    assert_eq!(stuck.refusal(), None);
    let done = fit.recovery(C, Progress::Done);
    assert_eq!(done.refusal(), Some(Refusal::Outdated("c".into())));
}

#[test]
fn s4_the_holder_of_the_lock_shuts_the_ports_revives_and_opens_them() {
    let mut scenario = lost().recovery(A, Progress::Begun);
    assert_eq!(scenario.steps(), [SwarmStep::Shut]);
    scenario.fenced = true;
    let save = scenario.record_of(1);
    let cluster = scenario.records.cluster.clone().unwrap().value.cluster;
    let call = [
        SwarmStep::Snapshot(cluster),
        save,
        SwarmStep::Recover(Source::Engine, 1),
    ];
    assert_eq!(scenario.steps(), call);
    scenario.record.as_mut().unwrap().generation = 1;
    assert_eq!(
        scenario.steps(),
        call[1..],
        "the first call may have damaged the engine's state"
    );
    let mut recovered = scenario.answers(1);
    let recovery = recovered.records.recovery.clone().unwrap();
    let done = Indexed {
        value: recovery.value.with(Progress::Done),
        index: 20,
    };
    assert_eq!(recovered.steps(), [SwarmStep::RecordRecovery(done.clone())]);
    recovered.records.recovery = Some(done);
    assert_eq!(recovered.steps(), [SwarmStep::Open]);
    recovered.fenced = false;
    assert_eq!(recovered.plan().status, Status::Manager);
    assert!(!recovered.steps().contains(&SwarmStep::Shut));
}

#[test]
fn s4_a_swarm_that_has_a_quorum_again_is_not_revived() {
    let mut scenario = lost().recovery(A, Progress::Begun).answers(0);
    let recovery = scenario.records.recovery.clone().unwrap();
    let dropped = Indexed {
        value: recovery.value.with(Progress::Dropped),
        index: 20,
    };
    let save = scenario.record_of(0);
    assert_eq!(
        scenario.steps(),
        [save, SwarmStep::RecordRecovery(dropped.clone())]
    );
    scenario.records.recovery = Some(dropped);
    scenario.fenced = true;
    assert_eq!(scenario.steps(), [SwarmStep::Open]);
    let next =
        scenario
            .records
            .next_recovery(&scenario.members[&B], Source::Engine, ClusterTime(5));
    assert_eq!((next.value.generation, next.value.before), (2, 0));
}

#[test]
fn s4_a_revival_that_was_reported_as_failed_gets_its_label() {
    let mut late = lost().recovery(A, Progress::Begun).answers(0);
    late.record.as_mut().unwrap().generation = 1;
    late.fenced = true;
    late.add(SwarmNode {
        manages_at: None,
        ready: false,
        ..manager("sb", 2)
    });
    assert_eq!(late.steps(), [SwarmStep::Label(1)], "its ports stay shut");
    late.add(manager("sc", 3));
    let dropped = late.steps();
    assert!(
        !dropped.contains(&SwarmStep::Label(1)),
        "it has a quorum again: {dropped:?}"
    );
}

#[test]
fn s4_a_paused_reviver_leaves_behind_its_fence_when_another_has_revived_the_swarm() {
    let mut scenario = lost()
        .recovery(A, Progress::Begun)
        .recovery(C, Progress::Begun);
    scenario.fenced = true;
    scenario.record.as_mut().unwrap().generation = 1;
    assert_eq!(
        scenario.steps(),
        [],
        "c may fail, so this state may be needed"
    );
    let mut scenario = scenario.reported(C, EngineRole::Manager, Some("sc"));
    let at = scenario.records.recovery.as_mut().unwrap();
    at.value.progress = Progress::Done;
    assert_eq!(
        scenario.steps(),
        [],
        "c's engine still reports the old Swarm"
    );
    let engines = &mut scenario.leader_view.as_mut().unwrap().engines;
    engines.get_mut(&C).unwrap().generation = 2;
    let leave = [SwarmStep::Leave { force: true }, SwarmStep::DeleteRecord];
    assert_eq!(scenario.steps(), leave);
    assert_eq!(
        scenario.answers(1).steps(),
        leave,
        "whatever the call answered"
    );
    let mut left = blank(A).recorded("S").recovery(C, Progress::Done);
    left.offer.as_mut().unwrap().remotes = vec!["10.0.0.3:2377".into()];
    left.fenced = true;
    assert_eq!(left.steps(), [SwarmStep::Open]);
    left.fenced = false;
    assert!(matches!(left.steps()[..], [_, SwarmStep::Join(_)]));
}

/// No engine has the Swarm's state, but this server has a copy of b's.
fn copied() -> Scenario {
    let mut scenario = lost()
        .replaced(B)
        .reported(C, EngineRole::Starting, Some(""));
    scenario.engine.local = EngineState::Inactive;
    scenario.engine.manager = false;
    scenario.engine.node = String::new();
    scenario.members.remove(&B);
    scenario.copy = Some(SwarmCopy {
        cluster: "S".into(),
        digest: "d".into(),
        size: 1,
        time: UnixMillis(1),
        node: B,
        manager: "10.0.0.2:2377".into(),
    });
    scenario
}

#[test]
fn s4_a_manager_that_was_just_promoted_has_newer_state_than_the_snapshot() {
    let promoted = leader_plan(vec![manager("sb", 2), worker("sc", 3)]).records;
    let mut wiped = copied().reported(C, EngineRole::NoQuorum, Some("sc"));
    wiped.records.managers = promoted.managers.clone();
    assert_eq!(wiped.refusal(), Some(Refusal::Newer(vec!["c".into()])));
    let still_worker = wiped.reported(C, EngineRole::Starting, Some("sc"));
    assert_eq!(still_worker.see(may_recover), Ok(Source::Copy));

    let mut survivor = lost().replaced(A).replaced(B);
    survivor.me = C;
    survivor.engine.node = "sc".into();
    survivor.records.managers = promoted.managers;
    assert_eq!(survivor.see(may_recover), Ok(Source::Engine));
}

#[test]
fn s4_a_manager_with_an_empty_log_leaves_instead_of_recovering_the_swarm() {
    let mut waits = lost();
    waits.engine.has_empty_log = true;
    assert_eq!(waits.steps(), [], "the other managers may return");
    let leave = [SwarmStep::Leave { force: true }, SwarmStep::DeleteRecord];
    assert_eq!(waits.replaced(B).replaced(C).steps(), leave);
}

#[test]
fn s4_a_swarm_without_any_manager_is_revived_from_a_copy() {
    let may = |scenario: &Scenario| scenario.see(may_recover);
    assert_eq!(may(&copied()), Ok(Source::Copy));
    let newer = copied().reported(C, EngineRole::NoQuorum, Some("sc"));
    assert_eq!(may(&newer), Err(Refusal::Newer(vec!["c".into()])));
    let mut by_hand = copied().reported(C, EngineRole::Blocked, Some("x"));
    by_hand.silence = Duration::from_secs(90);
    assert!(matches!(may(&by_hand), Err(Refusal::Early(_))));
    by_hand.silence = LONG;
    assert_eq!(may(&by_hand), Ok(Source::Copy), "nobody adopts it");
    let mut origin = copied();
    origin.copy.as_mut().unwrap().manager = "10.0.0.3:2377".into();
    assert_eq!(may(&origin), Err(Refusal::Copied("c".into())));
    origin.copy.as_mut().unwrap().manager = "10.0.0.1:2377".into();
    assert_eq!(may(&origin), Ok(Source::Copy), "of this node's own engine");

    let mut scenario = copied();
    let [SwarmStep::RecordRecovery(begun)] = &scenario.steps()[..] else {
        panic!("{:?}", scenario.plan());
    };
    assert_eq!((begun.value.node, begun.value.source), (A, Source::Copy));
    scenario.records.recovery = Some(begun.clone());
    assert_eq!(scenario.steps(), [SwarmStep::Shut]);
    scenario.fenced = true;
    let record = LocalRecord {
        generation: 1,
        ..local_record(Origin::Joined, "S", "")
    };
    let revive = SwarmStep::Recover(Source::Copy, 1);
    let steps = [
        SwarmStep::SaveRecord(record.clone()),
        SwarmStep::Restore("d".into()),
        revive.clone(),
    ];
    assert_eq!(scenario.steps(), steps);
    let mut worker = scenario.clone().active(None, "sa2");
    worker.record = Some(local_record(Origin::Joined, "S", "sa2"));
    assert_eq!(worker.steps(), [SwarmStep::Leave { force: true }]);
    let mut restarted = scenario.active(None, "sb");
    restarted.engine.manager = true;
    let again = [SwarmStep::SaveRecord(record), revive];
    assert_eq!(
        restarted.steps(),
        again,
        "its engine was restarted in between"
    );
}

#[test]
fn s4_an_engine_that_gave_up_in_the_middle_of_its_revival_gets_the_copy() {
    let mut stuck = copied().recovery(A, Progress::Begun);
    stuck.engine = lost().engine;
    stuck.fenced = true;
    stuck.engine.manager = false;
    stuck.record.as_mut().unwrap().generation = 1;
    let again = SwarmStep::Recover(Source::Engine, 1);
    let copy = stuck.copy.take();
    assert_eq!(stuck.steps().last(), Some(&again), "only it has the state");
    stuck.copy = copy;
    stuck.unchanged = Duration::from_secs(5);
    assert_eq!(stuck.steps().last(), Some(&again), "it may still succeed");
    stuck.unchanged = LONG;
    assert_eq!(stuck.steps(), [SwarmStep::Leave { force: true }]);
    stuck.engine = copied().engine;
    let [SwarmStep::RecordRecovery(dropped)] = &stuck.steps()[..] else {
        panic!("{:?}", stuck.plan());
    };
    assert_eq!(dropped.value.progress, Progress::Dropped);
    stuck.records.recovery = Some(dropped.clone());
    assert_eq!(stuck.steps(), [SwarmStep::Open]);
    stuck.fenced = false;
    let [SwarmStep::RecordRecovery(begun)] = &stuck.steps()[..] else {
        panic!("{:?}", stuck.plan());
    };
    assert_eq!(begun.value.source, Source::Copy);
}

#[test]
fn s4_without_a_copy_a_swarm_is_made_anew_only_if_it_had_no_service() {
    let mut scenario = copied();
    scenario.copy = None;
    let elsewhere = scenario.refusal();
    assert_eq!(elsewhere, None, "no manager is left");
    assert_eq!(scenario.see(may_recover), Ok(Source::New));
    let value = SwarmServices {
        names: vec!["web".into()],
        ..SwarmServices::default()
    };
    scenario.records.services = Some(Indexed { value, index: 3 });
    assert_eq!(scenario.refusal(), Some(Refusal::NoState));

    // A person has made another Swarm on a's engine.
    let mut scenario = scenario.active(Some("X"), "xa");
    let own = SwarmNode {
        leader: true,
        ..manager("xa", 1)
    };
    scenario.swarm = Some(SwarmView {
        cluster: "X".into(),
        nodes: vec![own],
        ..SwarmView::default()
    });
    let lacks = Refusal::Lacks(vec!["web".into()]);
    assert_eq!(scenario.refusal(), Some(lacks));
    let status = scenario.plan().status;
    assert!(matches!(status, Status::Blocked(_)), "{status}");
    scenario.swarm.as_mut().unwrap().service_names = vec!["api".into(), "web".into()];
    let [SwarmStep::RecordRecovery(begun)] = &scenario.steps()[..] else {
        panic!("{:?}", scenario.plan());
    };
    scenario.records.recovery = Some(begun.clone());
    assert!(matches!(scenario.steps()[..], [_, SwarmStep::Label(1)]));
    scenario.swarm.as_mut().unwrap().generation = 1;
    let value = SwarmId {
        cluster: "X".into(),
    };
    let record = SwarmStep::RecordCluster(Indexed { value, index: 6 });
    assert_eq!(scenario.steps(), [record]);
}

#[test]
fn s4_a_manager_that_comes_back_after_a_revival_joins_anew() {
    let mut scenario = lost().recovery(C, Progress::Done);
    assert_eq!(scenario.steps(), [], "nobody works in the newer Swarm");
    let leader_view = scenario.leader_view.as_mut().unwrap();
    let works = ReportedEngine {
        generation: 1,
        ..engine(EngineRole::Manager, Some("sc"))
    };
    leader_view.engines.insert(C, works);
    assert_eq!(scenario.steps(), [SwarmStep::Shut]);
    assert_eq!(
        scenario.clone().answers(0).steps(),
        [SwarmStep::Shut],
        "an old quorum is back"
    );
    assert!(
        !scenario
            .clone()
            .answers(1)
            .steps()
            .contains(&SwarmStep::Shut)
    );
    scenario.unchanged = Duration::from_secs(20);
    assert_eq!(
        scenario.steps(),
        [],
        "perhaps an election in the newer Swarm"
    );
}
