//! `swarmer dns explain`: why the DNS answers a name as it does.

use clap::Args;
use serde::Deserialize;
use serde_json::json;
use swarmer_core::model::{CheckStatus, ClusterStatus, Name, SERF_HEALTH};
use swarmer_dns::{Question, Subject, Zones};
use swarmer_runtime::http_client::escape_path;

use super::services::{Check, Instance, Node};
use crate::client::cluster_status;
use crate::client::connect::{self, Connect};
use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::Table;

#[derive(Args)]
pub struct Arguments {
    /// DNS name (such as web.service.dc1.shop) or service name to explain
    name: String,
}

/// The part of `/v1/catalog/node/` that is needed here.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeRow {
    node: Node,
}

/// What a prepared query finds.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Found {
    nodes: Vec<Instance>,
}

/// A node or an instance, and why it is not in the answer.
struct Candidate {
    node: String,
    id: String,
    address: String,
    left_out: Option<String>,
}

pub(crate) async fn run(arguments: &Arguments, connect: &Connect<'_>) -> Result<(), Failure> {
    let (_, status) = cluster_status::fetch(connect).await?;
    let client = connect.client()?;
    let name = arguments.name.trim_end_matches('.');
    let no_name = || {
        Failure::new(
            format!("{name} is not the name of a service or a node of this cluster"),
            format!(
                "use SERVICE.service.{}.{} for a service, or NODE.node.{0}.{1} for a node",
                status.dc, status.stack
            ),
        )
    };
    // `stale` reads the same copy of the catalog as the node's DNS.
    let candidates: Vec<Candidate> = match subject(name, &status).ok_or_else(no_name)? {
        Subject::Service { name, tag } => {
            let path = format!("/v1/health/service/{}?stale", escape_path(name));
            let instances: Vec<Instance> = connect::read(&client, &path).await?;
            let instances = instances.iter();
            instances
                .map(|instance| of_instance(instance, tag.as_deref()))
                .collect()
        }
        Subject::Query(query) => {
            let path = format!("/v1/query/{}/execute?stale", escape_path(&query));
            let found: Found = connect::read(&client, &path).await?;
            let instances = found.nodes.iter();
            instances
                .map(|instance| of_instance(instance, None))
                .collect()
        }
        Subject::Node(node) => {
            let path = |of: &str| format!("/v1/{of}/node/{}?stale", escape_path(&node));
            let row: Option<NodeRow> = connect::read(&client, &path("catalog")).await?;
            let checks: Vec<Check> = connect::read(&client, &path("health")).await?;
            let row = row.into_iter();
            row.map(|row| of_node(row.node, &checks)).collect()
        }
        _ => return Err(no_name()),
    };
    show(name, &status.node, &candidates, connect.json())
}

/// As the DNS reads the name. One without dots is a service's.
fn subject<'n>(name: &'n str, status: &ClusterStatus) -> Option<Subject<'n>> {
    if !name.contains('.') {
        return Some(Subject::Service { name, tag: None });
    }
    let [dc, stack] = [&status.dc, &status.stack].map(|name| Name::new(name));
    let zones = Zones::of(&dc.ok()?, &stack.ok()?)?;
    let labels: Vec<_> = name.split('.').map(str::as_bytes).collect();
    match zones.read(&labels, name.starts_with('_')) {
        Question::Ours(_, subject) => Some(subject),
        Question::Pointer(_) | Question::Foreign => None,
    }
}

fn of_instance(instance: &Instance, tag: Option<&str>) -> Candidate {
    let tags = &instance.service.tags;
    let tagged = |tag: &&str| {
        tags.iter()
            .any(|candidate| candidate.eq_ignore_ascii_case(tag))
    };
    let untagged = tag.filter(|tag| !tagged(tag));
    let failed = instance
        .checks
        .iter()
        .find(|check| check.status == CheckStatus::Critical);
    Candidate {
        node: instance.node.node.clone(),
        id: instance.service.id.clone(),
        address: instance.address(),
        left_out: untagged
            .map(|tag| format!("it does not have the tag {tag}"))
            .or_else(|| failed.map(critical)),
    }
}

/// Of a node's own checks, only the one for its agent counts.
fn of_node(node: Node, checks: &[Check]) -> Candidate {
    let agent = checks.iter().find(|check| check.check_id == SERF_HEALTH);
    Candidate {
        node: node.node,
        id: String::new(),
        address: node.address,
        left_out: agent
            .filter(|check| check.status == CheckStatus::Critical)
            .map(critical),
    }
}

fn critical(check: &Check) -> String {
    let why = check.output.lines().next().unwrap_or_default();
    format!("{} is critical: {why}", check.name)
}

fn show(name: &str, by: &str, candidates: &[Candidate], json: bool) -> Result<(), Failure> {
    if json {
        let rows = candidates.iter().map(|candidate| {
            json!({"node": candidate.node, "id": candidate.id, "address": candidate.address, "left_out": candidate.left_out})
        });
        return output::json(&rows.collect::<Vec<_>>());
    }
    output::raw(render(name, by, candidates).as_bytes())
}

fn render(name: &str, by: &str, candidates: &[Candidate]) -> String {
    let all = candidates.len();
    let answered = candidates
        .iter()
        .filter(|candidate| candidate.left_out.is_none());
    let verdict = match (answered.count(), all) {
        (_, 0) => "NXDOMAIN, because no service or node has this name".to_owned(),
        (0, _) => format!("NXDOMAIN, because all {all} addresses are excluded"),
        (some, _) => format!("{some} of {all} addresses are in the answer"),
    };
    let mut text = format!("{name} on {by}: {verdict}\n");
    if all > 0 {
        let mut table = Table::new(&["NODE", "ID", "ADDRESS", "IN DNS", "WHY NOT"]);
        for one in candidates {
            let answered = if one.left_out.is_none() { "yes" } else { "no" };
            table.row([
                one.node.clone(),
                one.id.clone(),
                one.address.clone(),
                answered.to_owned(),
                one.left_out.clone().unwrap_or_default(),
            ]);
        }
        text.push_str(&table.render());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_candidate_has_its_reason() {
        let candidate = |left_out: Option<&str>| Candidate {
            node: "w1".to_owned(),
            id: "web".to_owned(),
            address: "192.0.2.1:80".to_owned(),
            left_out: left_out.map(str::to_owned),
        };
        let expected = "web on s1: 1 of 2 addresses are in the answer
NODE  ID   ADDRESS       IN DNS  WHY NOT
w1    web  192.0.2.1:80  yes     -
w1    web  192.0.2.1:80  no      a is critical: down
";
        let both = [candidate(None), candidate(Some("a is critical: down"))];
        assert_eq!(render("web", "s1", &both), expected);
        let none = render("web", "s1", &[]);
        assert_eq!(
            none,
            "web on s1: NXDOMAIN, because no service or node has this name\n"
        );
    }
}
