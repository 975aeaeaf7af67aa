//! The way in from outside: names that lead nowhere, certificates that can't be made, ports that are taken.

use crate::model::{ClusterStatus, Finding, facts};
use crate::plan::proxy::{PORT, Trouble};

pub(super) fn findings(status: &ClusterStatus) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in &status.members {
        let report = |key: &str| member.report.get(key).map_or("", String::as_str);
        if member.leader {
            let problems =
                serde_json::from_str::<Vec<(String, String)>>(report(facts::ENTRY_WRONG));
            let problems = problems.unwrap_or_default().into_iter();
            findings.extend(problems.map(|(subject, problem)| {
                Finding::fails(subject, problem)
                    .next("Run `swarmer proxy` to see all host names and certificates.")
                    .set_apart(true)
            }));
        }
        let troubles = serde_json::from_str::<Vec<Trouble>>(report(facts::ENTRY_TROUBLES));
        let troubles = troubles.unwrap_or_default().into_iter();
        findings.extend(troubles.map(|trouble| of_node(&member.name, trouble)));
    }
    // Several nodes see the same service.
    findings
        .sort_by(|one, other| (&one.subject, &one.problem).cmp(&(&other.subject, &other.problem)));
    findings
        .dedup_by(|one, other| (&one.subject, &one.problem) == (&other.subject, &other.problem));
    findings
}

fn of_node(node: &str, trouble: Trouble) -> Finding {
    let finding = match trouble {
        Trouble::Port(port, why) => {
            Finding::fails(node, format!("cannot open port {port} for the proxy"))
                .evidence(why)
                .next(format!("Run `ss -ltnp sport = :{port}` on {node} to see which program uses the port."))
        }
        Trouble::Peer(peer, why) => {
            Finding::fails(node, format!("cannot forward requests to the tasks on {peer}"))
                .evidence(why)
                .next(format!("Open port {PORT}/tcp between the nodes, and check `systemctl status swarmer-entry` on {peer}."))
        }
        Trouble::Service(service, why) => Finding::warns(service, "fails to answer requests from the proxy")
            .evidence(format!("On {node}: {why}.")),
        Trouble::Stopped => Finding::fails(node, "does not serve web traffic: its proxy is not running")
            .next(format!("Run `systemctl status swarmer-entry.service` on {node} to see why.")),
    };
    finding.set_apart(true)
}
