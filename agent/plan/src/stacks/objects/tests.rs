use serde_json::json;

use super::*;
use crate::spec::Service;

fn service(stack: &str, mount: &Value) -> Value {
    let task =
        json!({ "Networks": [{ "Target": "back" }], "ContainerSpec": { "Mounts": [mount] } });
    json!({ "Name": format!("{stack}_db"), "Labels": { STACK_LABEL: stack }, "TaskTemplate": task })
}

fn mount(driver: &Value) -> Value {
    let options = json!({ "Labels": { STACK_LABEL: "shop" }, "DriverConfig": driver });
    json!({ "Type": "volume", "Source": "data", "VolumeOptions": options })
}

fn shop(mount: &Value, network: Value) -> Stack {
    Stack {
        name: "shop".to_owned(),
        services: [("shop_db".to_owned(), Spec(service("shop", mount)))].into(),
        networks: [("back".to_owned(), network)].into(),
        ..Stack::default()
    }
}

fn refusals(problems: &[StackProblem]) -> Vec<bool> {
    problems.iter().map(|problem| problem.fails).collect()
}

#[test]
fn a_changed_network_is_refused_while_it_is_in_use_and_replaced_otherwise() {
    let present = [json!({
        "Name": "back", "Internal": false, "Labels": { STACK_LABEL: "shop" },
        "Options": { "encrypted": "", "com.docker.network.driver.overlay.vxlanid_list": "4097" },
        "IPAM": { "Config": [{ "Subnet": "10.0.1.0/24", "Gateway": "10.0.1.1" }] },
    })];
    let services = [Service(json!({ "Spec": service("shop", &Value::Null) }))];
    for (wanted, is_changed) in [
        (json!({ "Driver": "overlay" }), false),
        (json!({ "Options": { "encrypted": "true" } }), false),
        (
            json!({ "IPAM": { "Config": [{ "Subnet": "10.0.1.5/24" }] } }),
            false,
        ),
        (
            json!({ "IPAM": { "Config": [{ "Subnet": "10.0.2.0/24" }] } }),
            true,
        ),
        (
            json!({ "Options": { "com.docker.network.driver.mtu": "1400" } }),
            true,
        ),
        (json!({ "Internal": true }), true),
        (json!({ "Attachable": true }), true),
    ] {
        let stack = &shop(&Value::Null, wanted.clone());
        let in_use = Networks {
            stack,
            present: &present,
            services: &services,
        };
        for (unedited, fails) in [
            (BTreeSet::new(), true),
            (["shop_db".to_owned()].into(), false),
        ] {
            let problems = in_use.problems(Strictness {
                refuses: true,
                unedited: &unedited,
            });
            assert_eq!(
                refusals(&problems),
                Vec::from_iter(is_changed.then_some(fails)),
                "{wanted}"
            );
        }
        assert!(in_use.replaced().is_empty());
        let unused = Networks {
            services: &[],
            ..in_use
        };
        assert_eq!(unused.replaced().len(), usize::from(is_changed), "{wanted}");
    }
}

#[test]
fn a_volume_that_a_node_has_with_other_options_is_refused() {
    let nfs = |share: &str| json!({ "Name": "", "Options": { "type": "nfs", "device": share } });
    for (on_node, owner, in_file, is_refused) in [
        (nfs("old"), Some("shop"), nfs("old"), false),
        (nfs("old"), Some("shop"), nfs("new"), true),
        (Value::Null, Some("shop"), nfs("new"), true),
        (nfs("old"), Some("shop"), Value::Null, true),
        (nfs("old"), None, Value::Null, false),
        (Value::Null, Some("shop"), Value::Null, false),
        (nfs("/s1"), Some("shop"), nfs("/{{.Node.Hostname}}"), false),
    ] {
        let present = PresentVolume {
            node: "s1",
            name: "data",
            stack: owner,
            settings: volume_settings("local", &on_node["Options"]).unwrap(),
        };
        let strictness = Strictness {
            refuses: true,
            unedited: &BTreeSet::new(),
        };
        let problems =
            volume_problems(&shop(&mount(&in_file), Value::Null), &[present], strictness);
        assert_eq!(
            refusals(&problems),
            Vec::from_iter(is_refused.then_some(true)),
            "{in_file}"
        );
    }
}

#[test]
fn an_external_volume_is_looked_up_only_when_the_stack_begins_to_mount_it() {
    let external = |source: &str| json!({ "Type": "volume", "Source": source });
    for (wanted, present, expected) in [
        (external("data"), Value::Null, true),
        (external("data"), external("old"), true),
        (external("data"), external("data"), false),
        (external(""), Value::Null, false),
        (external("data-{{.Task.Slot}}"), Value::Null, false),
        (mount(&Value::Null), Value::Null, false),
        (
            json!({ "Type": "bind", "Source": "/srv" }),
            Value::Null,
            false,
        ),
    ] {
        let stack = shop(&wanted, Value::Null);
        let found = new_external_volumes(&stack, &shop(&present, Value::Null).services);
        assert_eq!(!found.is_empty(), expected, "{wanted} {present}");
    }
}
