//! Decides which changes a maintainer may make to a running service of its stack (safety.md, T19).

use super::change_check::ServiceChange;
use crate::policy::Policy;

/// A restart runs what an operator has deployed, so it gives no access to the host. Scaling could take a service's
/// access to further hosts.
pub fn refusal_to_maintain(
    policy: &Policy<'_>,
    service: &str,
    change: &ServiceChange,
) -> Option<String> {
    match change {
        _ if policy.present(service).is_none() => {
            Some(format!("the token's stacks have no service {service}"))
        }
        ServiceChange::Image(_) | ServiceChange::RollBack => Some(format!(
            "a maintainer changes what {service} runs by deploying or rolling back its stack"
        )),
        ServiceChange::Replicas(_) => policy.refusal_to("scale it", service),
        ServiceChange::Restart | ServiceChange::Stop | ServiceChange::Start => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::policy::{Cluster, Owners};
    use crate::spec::Spec;
    use crate::spec::labels::STACK_LABEL;

    #[test]
    fn t19_a_maintainer_cannot_change_what_runs_or_where_host_access_reaches() {
        let service = |name: &str, mounts| {
            let container = json!({ "Image": "wiki:1", "Mounts": mounts });
            let labels = json!({ STACK_LABEL: "wiki" });
            Spec(
                json!({ "Name": name, "Labels": labels, "TaskTemplate": { "ContainerSpec": container } }),
            )
        };
        let host = json!([{ "Type": "bind", "Source": "/srv", "Target": "/srv" }]);
        let services = vec![service("wiki_web", json!([])), service("wiki_files", host)];
        let cluster = Cluster::new(services, Owners::default());
        let policy = Policy::new("wiki", &cluster);
        for (name, change, is_allowed) in [
            ("wiki_web", ServiceChange::Replicas(3), true),
            ("wiki_web", ServiceChange::Image("other".into()), false),
            ("wiki_web", ServiceChange::RollBack, false),
            ("wiki_files", ServiceChange::Restart, true),
            ("wiki_files", ServiceChange::Replicas(3), false),
            ("hr_web", ServiceChange::Stop, false),
        ] {
            let refusal = refusal_to_maintain(&policy, name, &change);
            assert_eq!(refusal.is_none(), is_allowed, "{name}: {refusal:?}");
        }
    }
}
