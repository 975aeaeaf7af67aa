use super::*;
use crate::spec::Spec;
use crate::spec::stack::StackFile;
use crate::stacks::stack_changes::service_changes;
use serde_json::{Value, json};
use swarmer_core::model::{NodeId, Operator};

/// A stack that is deployed, without virtual IPs.
struct Case {
    stack: Stack,
    is_rollback: bool,
    unedited: BTreeSet<String>,
    undone: BTreeMap<String, String>,
    left_over: BTreeSet<String>,
}

impl Case {
    /// `nginx` forwards to `web`, which waits for `fill`, which needs `cache` and `db`.
    fn new() -> Self {
        let mut stack = Stack::default();
        for name in ["nginx", "web", "fill", "cache", "db"] {
            let task = json!({ "ContainerSpec": { "Image": "app:1" }, "Networks": [{ "Aliases": [name] }] });
            let spec = Spec(
                json!({ "Name": name, "TaskTemplate": task, "EndpointSpec": { "Mode": "dnsrr" } }),
            );
            stack.services.insert(name.to_owned(), spec);
        }
        for (name, dependency, condition) in [
            ("nginx", "web", Condition::Started),
            ("web", "fill", Condition::Completed),
            ("fill", "cache", Condition::Started),
            ("fill", "db", Condition::Healthy),
        ] {
            let conditions = stack.depends_on.entry(name.to_owned()).or_default();
            conditions.insert(dependency.to_owned(), condition);
        }
        let mut case = Self {
            stack,
            is_rollback: false,
            unedited: BTreeSet::new(),
            undone: BTreeMap::new(),
            left_over: BTreeSet::new(),
        };
        case.container("db")["Mounts"] = json!([{ "Type": "volume", "Source": "data" }]);
        case
    }

    fn container(&mut self, name: &str) -> &mut Value {
        &mut self.stack.services.get_mut(name).unwrap()["TaskTemplate"]["ContainerSpec"]
    }

    /// The services that restart if this one is edited, and the number of warnings.
    fn edit(&mut self, edited: &str) -> (String, usize) {
        let services = self.stack.services.iter().map(|(name, spec)| {
            let mut present = spec.clone();
            present["TaskTemplate"]["ContainerSpec"]["User"] =
                json!((name == edited).then_some("old"));
            service_changes(name, Some(&present), spec)
        });
        let mut plan = StackPlan {
            services: services.collect(),
            ..StackPlan::default()
        };
        let restarts = Restarts {
            present: &Observation::default(),
            is_up: true,
            is_rollback: self.is_rollback,
            unedited: &self.unedited,
            undone: &self.undone,
            left_over: &self.left_over,
        };
        let restarted = restarts.plan(&mut self.stack, &mut plan);
        let written = plan
            .services
            .iter()
            .filter(|service| service.is_written() && service.name != edited);
        assert!(written.map(|one| &one.name).eq(&restarted));
        (Vec::from_iter(restarted).join(" "), plan.problems.len())
    }
}

#[test]
fn a_job_runs_again_after_its_stateless_dependency_or_a_restore_but_not_in_a_rollback() {
    let mut case = Case::new();
    assert_eq!(case.edit("").0, "");
    assert_eq!(case.edit("cache").0, "fill");
    assert_eq!(case.edit("db").0, "");
    case.undone.insert("fill".to_owned(), "data".to_owned());
    assert_eq!(case.edit("").0, "fill");
    case.is_rollback = true;
    assert_eq!(case.edit("cache").0, "");
}

#[test]
fn restart_in_depends_on_is_transitive_and_spares_an_unedited_database() {
    let mut case = Case::new();
    for (name, cause) in [("db", "cache"), ("web", "db")] {
        case.stack
            .restarts_after
            .insert(name.to_owned(), [cause.to_owned()].into());
    }
    assert_eq!(case.edit("cache"), ("db fill nginx web".to_owned(), 0));
    case.unedited.insert("db".to_owned());
    assert_eq!(case.edit("cache"), ("fill".to_owned(), 1));
}

#[test]
fn without_virtual_ips_a_front_server_restarts_after_its_backend() {
    let mut case = Case::new();
    case.is_rollback = true;
    assert_eq!(case.edit("web").0, "nginx");

    // Only its configuration names the backend.
    case.stack.depends_on.remove("nginx");
    assert_eq!(case.edit("web").0, "");
    let file = StackFile {
        spec: Value::Null,
        content: b"proxy_pass http://web:8000;".to_vec(),
        keeps: false,
    };
    case.stack.configs.insert("site".to_owned(), file);
    case.container("nginx")["Configs"] = json!([{ "ConfigName": "site" }]);
    assert_eq!(case.edit("web").0, "nginx");
    assert_eq!(case.stack.depends_on["nginx"]["web"], Condition::Healthy);

    case.stack.services.get_mut("web").unwrap()["EndpointSpec"] = Value::Null;
    assert_eq!(case.edit("web").0, "");
}

#[test]
fn the_retry_of_an_interrupted_deploy_still_restarts_the_front_server() {
    let changed = |service, keys| json!({ "service": service, "act": "update", "keys": keys });
    let previous = json!({
        "number": 2, "begun": 0, "by": "", "operator": Operator::Root, "content": "", "size": 0, "kept": [],
        "carrier": NodeId::from(1), "images": {}, "jobs": [], "progress": "replaced", "ran": false,
        "changes": [changed("web", "image"), changed("nginx", "")],
    });
    let previous: Deploy = serde_json::from_value(previous).unwrap();
    for (written, restarted) in [("", ""), ("web", "nginx"), ("web nginx", "")] {
        let applied: BTreeSet<String> = written.split_whitespace().map(str::to_owned).collect();
        let verdict = Verdict {
            attempted: applied.clone(),
            applied,
            ..Verdict::default()
        };
        let mut case = Case::new();
        case.left_over = left_over(&previous, &verdict);
        assert_eq!(case.edit("").0, restarted, "{written}");
    }
}
