use serde_json::json;
use swarmer_core::model::UnixMillis;

use super::*;
use crate::spec::Spec;
use crate::spec::stack::{Condition, StackFile};

fn volume(name: &str, is_own: bool) -> Value {
    let labels = is_own.then(|| json!({ STACK_LABEL: "shop" }));
    json!({ "Type": "volume", "Source": name, "Target": "/data", "VolumeOptions": { "Labels": labels } })
}

fn service(name: &str, mounts: &[Value]) -> Spec {
    Spec(json!({
        "Name": name,
        "Labels": { STACK_LABEL: "shop" },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": { "ContainerSpec": { "Image": "db:1", "Mounts": mounts } },
    }))
}

fn shop() -> Stack {
    let db = service("shop_db", &[volume("shop_data", true)]);
    Stack {
        name: "shop".into(),
        services: [("shop_db".to_owned(), db)].into(),
        ..Stack::default()
    }
}

#[test]
fn a_stack_of_the_other_command_is_refused_unless_it_is_converted() {
    use Command::{Deploy, Up};
    for (command, made_by, convert, converts, is_refused) in [
        (Up, None, false, false, false),
        (Up, Some(Up), true, false, false),
        (Up, Some(Deploy), false, true, true),
        (Up, Some(Deploy), true, true, false),
        (Deploy, Some(Up), false, true, true),
        (Deploy, Some(Deploy), false, false, false),
    ] {
        let mut plan = StackPlan::default();
        command.check("shop", made_by, convert, &mut plan);
        let refused = plan.problems.iter().any(|problem| problem.fails);
        assert_eq!(
            (plan.converts, refused),
            (converts, is_refused),
            "{command} {made_by:?}"
        );
    }
}

#[test]
fn a_malformed_stack_is_refused() {
    assert_eq!(validate(&shop(), "shop"), Ok(()));
    assert!(validate(&shop(), "other").is_err());
    for (path, value, reason) in [
        ("", json!(7), "must have the Name"),
        ("/Name", json!("other_db"), "must have the Name"),
        ("/Labels", json!({}), "lacks the label"),
        ("/Mode", json!("global"), "malformed /Mode"),
        ("/TaskTemplate", json!([]), "has no image"),
        (
            "/TaskTemplate/ContainerSpec/Mounts",
            json!(["a:/b"]),
            "Mounts",
        ),
    ] {
        let mut stack = shop();
        let spec = stack.services.get_mut("shop_db").unwrap();
        *spec.pointer_mut(path).unwrap() = value;
        let error = validate(&stack, "shop").unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    for dependency in ["shop_db", "shop_absent"] {
        let mut stack = shop();
        let conditions = [(dependency.to_owned(), Condition::Started)].into();
        stack.depends_on.insert("shop_db".into(), conditions);
        assert!(validate(&stack, "shop").unwrap_err().contains("cycle"));
    }
}

#[test]
fn a_client_cannot_keep_a_secret_whose_content_it_does_not_know() {
    let mut stack = shop();
    let spec = json!({ "Name": "shop_pw" });
    let secret = StackFile {
        spec,
        content: Vec::new(),
        keeps: true,
    };
    stack.secrets.insert("shop_pw".to_owned(), secret);
    assert!(
        validate(&stack, "shop")
            .unwrap_err()
            .contains("only a rollback")
    );
}

#[test]
fn external_and_network_volumes_do_not_belong_to_the_stack() {
    let mut nfs = volume("shop_nfs", true);
    nfs["VolumeOptions"]["DriverConfig"] = json!({ "Options": { "type": "nfs" } });
    let spec = service(
        "shop_db",
        &[volume("shop_data", true), volume("shared", false), nfs],
    );
    let own = own_volumes("shop", [&spec].into_iter());
    assert_eq!(own, ["shop_data".to_owned()].into());
}

#[test]
fn a_stored_record_is_read() {
    let stored = br#"{"v":1,"volumes":["shop_data"],"settings":{"without_ipvs":["s1"],
        "images":{"db:1":{"volumes":["/data"],"exposed_ports":[5432]}},
        "choices":{"hosts":{"web":[{"name":"shop.example.com","port":null}]},"ports":{"db 5432:5432/tcp":false}}}}"#;
    let ProjectRecord {
        settings, volumes, ..
    } = PROJECTS.decode(stored).unwrap();
    assert!(volumes.contains("shop_data") && settings.without_ipvs.contains("s1"));
    assert_eq!(settings.images["db:1"].volumes, ["/data"]);
    assert_eq!(settings.choices.hosts["web"][0].name, "shop.example.com");
    assert!(!settings.choices.ports["db 5432:5432/tcp"]);
}

#[test]
fn a_command_that_a_later_one_has_overtaken_is_refused() {
    let mut record = ProjectRecord::default();
    let plan = StackPlan::default();
    assert!(
        record.accept(&plan, UnixMillis(10), UnixMillis(50)),
        "the older command has ended first"
    );
    assert!(
        record.accept(&plan, UnixMillis(20), UnixMillis(60))
            && record.accept(&plan, UnixMillis(20), UnixMillis(61))
    );
    assert!(!record.accept(&plan, UnixMillis(15), UnixMillis(70)));
    assert!(
        record.accept(&plan, UnixMillis::MAX, UnixMillis(80))
            && record.accept(&plan, UnixMillis(85), UnixMillis(90))
    );
    assert!(
        record.accept(&plan, UnixMillis(30), UnixMillis(40)),
        "the clock was set back"
    );
}

#[test]
fn an_automatic_rollback_forgets_the_ports_that_its_deploy_has_opened() {
    let with = |ports: &[(&str, bool)]| {
        let mut settings = Settings::default();
        settings.choices.ports = ports
            .iter()
            .map(|(key, is_open)| ((*key).to_owned(), *is_open))
            .collect();
        settings
    };
    let mut failed = with(&[
        ("opened", true),
        ("new", true),
        ("closed", false),
        ("open", true),
    ]);
    failed.roll_back(&with(&[
        ("opened", false),
        ("closed", true),
        ("open", true),
    ]));
    assert_eq!(
        failed,
        with(&[("opened", false), ("closed", false), ("open", true)])
    );
}
