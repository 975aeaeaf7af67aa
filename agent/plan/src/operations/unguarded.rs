//! The risk of deploying data to a node whose Docker Engine has no start guard (safety.md, V8).

use std::collections::BTreeMap;

use swarmer_core::model::{ClusterStatus, is_alive};

use crate::daemon_json::START_GUARD_MISSING;
use crate::problem_code::ProblemCode;
use crate::spec::json::container_spec;
use crate::spec::slow_stop::exclusive_data;
use crate::spec::stack::Stack;
use crate::spec::{Node, Spec};
use crate::stacks::agent_ports::{allowed_nodes, node_list};
use crate::stacks::stack_changes::{StackPlan, StackProblem};
use crate::swarm::Nodes;

/// The services that the plan writes, and that have data of their own.
pub fn written_with_data<'s>(stack: &'s Stack, plan: &StackPlan) -> Vec<(&'s String, &'s Spec)> {
    let written = plan.services.iter().filter(|service| service.is_written());
    written
        .filter_map(|service| stack.services.get_key_value(&service.name))
        .filter(|(_, spec)| exclusive_data(container_spec(spec)).next().is_some())
        .collect()
}

/// The names of the members without a start guard, by the IDs of their Swarm nodes.
pub fn unguarded_nodes<'s>(status: &'s ClusterStatus, nodes: &Nodes) -> BTreeMap<String, &'s str> {
    let members = status.members.iter();
    members
        .filter(|member| is_alive(member) && member.fact(START_GUARD_MISSING).is_some())
        .filter_map(|member| {
            let node = nodes.nodes.get(&member.id)?;
            Some((node.swarm.clone(), member.name.as_str()))
        })
        .collect()
}

pub fn unguarded_problems(
    services: &[(&String, &Spec)],
    unguarded: &BTreeMap<String, &str>,
    nodes: &[Node],
) -> Vec<StackProblem> {
    let problems = services.iter().filter_map(|(service, spec)| {
        let names = allowed_nodes(spec, nodes).into_iter().filter_map(|node| unguarded.get(node.id()).copied());
        let names = node_list(&names.collect());
        let what = format!(
            "{service} can run on {names}, where Docker has no start guard, so two of its containers can write to its data at once. `swarmer status` shows the cause as soon as the node has data"
        );
        (!names.is_empty()).then(|| StackProblem::warning(ProblemCode::StartGuardMissing, what).of_service((*service).clone()))
    });
    problems.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn v8_data_that_can_land_on_a_node_without_a_guard_is_a_risk() {
        let nodes = vec![
            Node(json!({ "ID": "a", "Description": { "Hostname": "s1" } })),
            Node(json!({ "ID": "b", "Description": { "Hostname": "w1" } })),
        ];
        let unguarded = BTreeMap::from([("b".to_owned(), "w1")]);
        let name = "shop_db".to_owned();
        for (constraints, is_risk) in [
            (json!([]), true),
            (json!(["node.hostname == w1"]), true),
            (json!(["node.hostname == s1"]), false),
        ] {
            let spec =
                Spec(json!({ "TaskTemplate": { "Placement": { "Constraints": constraints } } }));
            let problems = unguarded_problems(&[(&name, &spec)], &unguarded, &nodes);
            let codes: Vec<_> = problems.into_iter().map(|risk| risk.code).collect();
            let expected = is_risk.then_some(ProblemCode::StartGuardMissing);
            assert_eq!(codes, Vec::from_iter(expected), "{constraints}");
        }
    }
}
