//! The ports that the floating IP address does not serve.

use std::net::Ipv4Addr;

use super::stack_changes::{StackPlan, StackProblem};
use crate::problem_code::ProblemCode;
use crate::spec::stack::Stack;
use crate::spec::views::PortView;

/// Warns of the ports that a deploy publishes only on the nodes of their tasks, which the address does not follow.
pub fn closed_ports(address: Ipv4Addr, stack: &Stack, plan: &StackPlan) -> Vec<StackProblem> {
    let specs = plan
        .services
        .iter()
        .filter(|service| service.is_written())
        .filter_map(|service| stack.services.get(&service.name));
    let closed = specs.filter(|spec| !spec.is_global() && spec.ports().any(PortView::is_host_mode));
    let warnings = closed.map(|spec| {
        let what = format!(
            "{} publishes a port in host mode, which answers at the floating IP address {address} only while the holder runs one of its tasks. Use the address of its node.",
            spec.name()
        );
        StackProblem::warning(ProblemCode::PortNotFloating, what)
    });
    warnings.collect()
}
