use std::collections::BTreeMap;

use swarmer_core::model::{CheckDefinition, CheckRow, NodeId};
use swarmer_plan::services::checks::{CheckSpec, Probe};
use swarmer_plan::services::registrator::{DesiredService, Step as RegistratorStep};
use swarmer_plan::services::sync::Managed;

use super::*;

fn node(id: NodeId) -> NodeRow {
    NodeRow {
        id,
        name: "n1".into(),
        address: "10.0.0.1".into(),
        tagged_addresses: BTreeMap::new(),
        meta: BTreeMap::new(),
        owner: Some(id),
        create_index: 0,
        modify_index: 0,
    }
}

fn service(id: &str) -> ServiceRow {
    ServiceRow::new("n1", id, 0)
}

fn check(id: &str, service: &str) -> LocalCheck {
    LocalCheck {
        row: CheckRow {
            node: "n1".into(),
            check_id: id.into(),
            name: id.into(),
            status: CheckStatus::Critical,
            notes: String::new(),
            output: String::new(),
            service_id: service.into(),
            service_name: String::new(),
            service_tags: Vec::new(),
            kind: "ttl".into(),
            definition: CheckDefinition::default(),
            create_index: 0,
            modify_index: 0,
        },
        spec: CheckSpec {
            probe: Probe::Ttl(Duration::from_secs(10)),
            ..CheckSpec::fixed()
        },
        beat: Duration::ZERO,
        restored: false,
        quiet_until: None,
    }
}

#[tokio::test]
async fn definitions_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let data = DataDir::open(directory.path()).unwrap();
        LocalServices::open(node(data.node_id()), Some(data)).unwrap()
    };
    let local = open();
    let checks = vec![check("c", "web")];
    local.register(service("web"), checks, false).await.unwrap();
    local
        .register(service("gone"), vec![], false)
        .await
        .unwrap();
    assert!(local.deregister("GONE").await.unwrap());
    assert!(!local.deregister("gone").await.unwrap());
    let before = local.rows();
    drop(local);
    let after = open().rows();
    assert_eq!(after.services, before.services);
    assert_eq!(after.checks.keys().collect::<Vec<_>>(), ["c"]);
    let found = after.check("c").unwrap();
    assert!(found.restored, "the catalog knows its result better");
    assert_eq!(found.spec, check("c", "web").spec);
}

#[tokio::test]
async fn ids_are_compared_without_case() {
    let local = LocalServices::open(node(NodeId::from_u128(1)), None).unwrap();
    local
        .register(service("Web"), vec![check("C", "Web")], false)
        .await
        .unwrap();
    local
        .register(service("web"), vec![check("c", "web")], false)
        .await
        .unwrap();
    let rows = local.rows();
    assert_eq!((rows.services.len(), rows.checks.len()), (1, 1));
    assert_eq!(
        local.report("C", CheckStatus::Passing, String::new()),
        Some(true)
    );
    assert_eq!(
        local.report("c", CheckStatus::Passing, "x".into()),
        Some(false)
    );
    assert_eq!(
        local.report("none", CheckStatus::Passing, String::new()),
        None
    );
}

#[tokio::test]
async fn after_concurrent_writes_the_newest_rows_are_on_disk() {
    let directory = tempfile::tempdir().unwrap();
    let data = DataDir::open(directory.path()).unwrap();
    let local = LocalServices::open(node(data.node_id()), Some(data.clone())).unwrap();
    let writes = (0..20).map(|n| {
        let local = Arc::clone(&local);
        async move {
            local
                .register(service(&format!("s{n}")), vec![], false)
                .await
        }
    });
    for done in futures_util::future::join_all(writes).await {
        done.unwrap();
    }
    let stored: LocalRows = data.read_versioned(FILE, VERSION).unwrap().unwrap();
    assert_eq!(stored.services, local.rows().services);
}

#[tokio::test]
async fn a_new_output_is_delayed_once_however_often_it_changes() {
    let local = LocalServices::open(node(NodeId::from_u128(1)), None).unwrap();
    local.add_check(check("c", "")).await.unwrap();
    let quiet = || local.read(|rows| rows.check("c").and_then(|check| check.quiet_until));
    local.report("c", CheckStatus::Passing, "a".into());
    assert_eq!(quiet(), None, "a new status goes at once");
    local.report("c", CheckStatus::Passing, "b".into());
    let first = quiet();
    assert!(first.is_some_and(|until| until >= OUTPUT_DELAY && until < 4 * OUTPUT_DELAY));
    local.report("c", CheckStatus::Passing, "c".into());
    assert_eq!(quiet(), first, "another output does not postpone it");
}

#[tokio::test]
async fn why_a_new_check_fails_is_reported_at_once() {
    let local = LocalServices::open(node(NodeId::from_u128(1)), None).unwrap();
    local.add_check(check("c", "")).await.unwrap();
    local.report("c", CheckStatus::Critical, String::new());
    let mut changes = local.changes();
    changes.mark_unchanged();
    local.report("c", CheckStatus::Critical, "refused".into());
    assert!(changes.has_changed().unwrap(), "the first output");
    changes.mark_unchanged();
    local.report("c", CheckStatus::Critical, "503".into());
    assert!(!changes.has_changed().unwrap());
    let quiet = local.read(|rows| rows.check("c").and_then(|check| check.quiet_until));
    assert!(quiet.is_some_and(|until| until <= 4 * FAILING_OUTPUT_DELAY));
}

fn wanted(id: &str, origin: &str, with_check: bool) -> RegistratorStep {
    let check = with_check.then(|| check(&format!("service:{id}"), id));
    RegistratorStep::Register(Box::new(DesiredService {
        service: service(id),
        has_result: false,
        managed: Managed {
            origin: origin.to_owned(),
            check: with_check,
        },
        check,
    }))
}

#[tokio::test]
async fn the_registrators_services_survive_a_restart_and_stay_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let data = DataDir::open(directory.path()).unwrap();
        LocalServices::open(node(NodeId::from_u128(1)), Some(data)).unwrap()
    };
    let local = open();
    local
        .register(service("mine"), Vec::new(), false)
        .await
        .unwrap();
    local
        .apply_registrator(vec![wanted("web", "c1", true)])
        .await
        .unwrap();
    drop(local);
    let local = open();
    let managed = local.rows().managed;
    assert_eq!(managed.keys().collect::<Vec<_>>(), ["web"]);
    let release = |id: &str| RegistratorStep::Deregister { service: id.into() };
    local
        .apply_registrator(vec![release("mine"), release("WEB")])
        .await
        .unwrap();
    drop(local);
    let rows = open().rows();
    assert_eq!(rows.services.keys().collect::<Vec<_>>(), ["mine"]);
    assert!(rows.checks.is_empty() && rows.managed.is_empty());
}

#[tokio::test]
async fn after_a_boot_containers_are_out_of_dns_until_the_engine_answers() {
    let local = LocalServices::open(node(NodeId::from_u128(1)), None).unwrap();
    let steps = vec![wanted("web", "c1", false)];
    local
        .register(service("mine"), vec![], false)
        .await
        .unwrap();
    local.apply_registrator(steps).await.unwrap();
    let mut rows = local.rows();
    let boot = rows.boot.clone();
    registrator_rows::suspend_after_boot(&mut rows, &boot);
    assert_eq!(rows.checks.len(), 0, "the agent restarted");
    registrator_rows::suspend_after_boot(&mut rows, "next");
    assert_eq!(
        rows.checks.keys().collect::<Vec<_>>(),
        ["_engine_stopped:web"]
    );
    assert_eq!(rows.services.len(), 2);
}

#[tokio::test]
async fn a_client_takes_over_a_registrators_service_without_its_check() {
    let local = LocalServices::open(node(NodeId::from_u128(1)), None).unwrap();
    local
        .apply_registrator(vec![wanted("web", "c1", true)])
        .await
        .unwrap();
    let theirs = check("theirs", "web");
    local
        .register(service("WEB"), vec![theirs], false)
        .await
        .unwrap();
    let rows = local.rows();
    assert!(rows.managed.is_empty());
    assert_eq!(rows.checks.keys().collect::<Vec<_>>(), ["theirs"]);
    local
        .apply_registrator(vec![wanted("db", "c2", true)])
        .await
        .unwrap();
    local
        .apply_registrator(vec![wanted("db", "c2", false)])
        .await
        .unwrap();
    assert!(
        local.rows().check("service:db").is_none(),
        "the check is no longer wanted"
    );
}
