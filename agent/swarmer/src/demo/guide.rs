//! What a demo without engines prints: its nodes, commands to try, and ways to cause failures. Every command works
//! when it is pasted.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;

use super::error::DemoError;
use super::record::{Demo, DemoNode, OPERATOR};
use super::services::FAILING;
use super::{files, programs};
use swarmer_core::model::Role;

/// Prints the demo: one JSON object for programs, the guide for people.
pub(super) fn print(demo: &Demo, json: bool, detached: bool) -> Result<(), DemoError> {
    let text = if json {
        demo.json()?
    } else {
        guide(demo, detached)
    };
    write(&text)
}

/// Writes to standard output. A closed pipe is not an error.
pub(super) fn write(text: &str) -> Result<(), DemoError> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(DemoError::io("write to", "standard output", error))
        }
        _ => Ok(()),
    }
}

/// The shell command that starts a node again.
pub(super) fn command(node: &DemoNode, program: &str) -> String {
    let rest = node
        .command
        .iter()
        .skip(1)
        .map(|word| programs::quoted(word));
    let words: Vec<String> = std::iter::once(program.to_owned()).chain(rest).collect();
    words.join(" ")
}

fn guide(demo: &Demo, detached: bool) -> String {
    let (Some(first), Some(last)) = (demo.nodes.first(), demo.nodes.last()) else {
        return String::new();
    };
    let swarmer = programs::shell_name(first.program());
    let mut text = summary(demo);
    try_it(&mut text, demo, first, last, &swarmer);
    operate(&mut text, demo, first, &swarmer);
    failures(&mut text, demo, first, last, &swarmer);
    let option = if demo.named {
        format!(" --dir {}", quoted_path(&demo.dir))
    } else {
        String::new()
    };
    let end = if detached {
        format!("\nStop the demo and remove its files:\n  {swarmer} demo stop{option}\n")
    } else if demo.named {
        "\nPress Ctrl-C to stop the demo. Its files will be kept.\n".to_owned()
    } else {
        "\nPress Ctrl-C to stop the demo and remove its files.\n".to_owned()
    };
    text.push_str(&end);
    text
}

fn summary(demo: &Demo) -> String {
    let servers = demo.servers().count();
    let workers = demo.nodes.len() - servers;
    let seconds = demo.ready_after / 1000;
    let page = demo
        .nodes
        .first()
        .map(|node| format!("Open http://{}/ui/\n\n", node.http));
    let mut text = page.unwrap_or_default();
    let _ = write!(
        text,
        "Started {} and {} as cluster {}:{} in {seconds}.{:03} s. Its files are in {}.\n\n",
        counted(servers, "server"),
        counted(workers, "worker"),
        demo.stack,
        demo.dc,
        demo.ready_after % 1000,
        demo.dir.display(),
    );
    let _ = writeln!(
        text,
        "  {:<12}{:<8}{:<9}{:<20}{:<20}{:<20}RPC",
        "NODE", "ROLE", "PID", "HTTP", "HTTPS", "DNS"
    );
    for node in &demo.nodes {
        let _ = writeln!(
            text,
            "  {:<12}{:<8}{:<9}{:<20}{:<20}{:<20}{}",
            node.name,
            node.role.as_str(),
            node.pid,
            node.http,
            node.https,
            node.dns,
            node.rpc
        );
    }
    text
}

fn quoted_path(path: &Path) -> String {
    programs::quoted(&path.display().to_string())
}

pub(super) fn counted(count: usize, what: &str) -> String {
    match count {
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    }
}

fn dig(node: &DemoNode, name: &str) -> String {
    format!(
        "dig +short @{} -p {} {name}",
        node.dns.ip(),
        node.dns.port()
    )
}

fn name_of(demo: &Demo, node: &DemoNode) -> String {
    format!("{}.node.{}.{}", node.name, demo.dc, demo.stack)
}

fn try_it(text: &mut String, demo: &Demo, first: &DemoNode, last: &DemoNode, swarmer: &str) {
    let _ = writeln!(
        text,
        "\nThe example service {FAILING} is failing on {}. Find out why in another terminal:",
        last.name
    );
    let _ = writeln!(text, "  {swarmer} status --http {}", first.http);
    let _ = writeln!(text, "  {swarmer} why {FAILING} --http {}", first.http);
    let _ = writeln!(text, "  {swarmer} services {FAILING} --http {}", first.http);
    let name = format!("{FAILING}.service.{}.{}", demo.dc, demo.stack);
    let _ = writeln!(text, "  {}", dig(last, &name));
    text.push_str("\nTry DNS, the key-value store and the image registry, from any node:\n");
    let _ = writeln!(text, "  {}", dig(last, &name_of(demo, first)));
    let _ = writeln!(
        text,
        "  {swarmer} kv put greeting hello --http {}",
        first.http
    );
    let _ = writeln!(text, "  {swarmer} kv get greeting --http {}", last.http);
    let _ = writeln!(text, "  curl 'http://{}/v1/kv/greeting?raw'", last.http);
    let _ = writeln!(
        text,
        "  curl 'http://{}/v1/catalog/nodes?pretty'",
        last.http
    );
    let name = format!("registry.service.{}.{}", demo.dc, demo.stack);
    let ca = quoted_path(&demo.ca);
    let _ = writeln!(text, "  {}", dig(last, &name));
    let _ = writeln!(
        text,
        "  curl --cacert {ca} --resolve {name}:{}:{} https://{name}:{}/v2/ -u x:$(cat {})",
        first.registry.port(),
        first.registry.ip(),
        first.registry.port(),
        quoted_path(&files::token_file(&demo.dir, Role::Worker)),
    );
    let missing: Vec<&str> = ["dig", "curl"]
        .into_iter()
        .filter(|name| programs::find(name).is_none())
        .collect();
    if !missing.is_empty() {
        let _ = writeln!(
            text,
            "  ({} not installed; on Debian, run: apt install dnsutils curl)",
            match missing.as_slice() {
                [one] => format!("{one} is"),
                _ => "dig and curl are".to_owned(),
            }
        );
    }
}

fn operate(text: &mut String, demo: &Demo, first: &DemoNode, swarmer: &str) {
    let token = files::token_file(&demo.dir, Role::Operator);
    let token = quoted_path(&token);
    let directory = quoted_path(&demo.dir.join(OPERATOR));
    let socket = quoted_path(&first.socket);
    text.push_str("\nOpen the web UI with operator access:\n");
    let _ = writeln!(text, "  {swarmer} ui --socket {socket}");
    text.push_str("\nLog in as an operator, over TLS:\n");
    let _ = writeln!(
        text,
        "  {swarmer} login {} --token-file {token} --dir {directory}",
        first.rpc
    );
    let _ = writeln!(text, "  {swarmer} token list --cluster {directory}");
}

fn failures(text: &mut String, demo: &Demo, first: &DemoNode, last: &DemoNode, swarmer: &str) {
    if demo.nodes.len() > 1 {
        text.push_str("\nKill a node, and its name disappears from DNS immediately:\n");
        let _ = writeln!(text, "  kill -9 {}", last.pid);
        let _ = writeln!(text, "  {}", dig(first, &name_of(demo, last)));
        let _ = writeln!(text, "  {swarmer} status --http {}", first.http);
    }
    let leader = demo
        .servers()
        .find(|node| Some(&node.name) == demo.leader.as_ref());
    let other = demo
        .servers()
        .find(|node| Some(&node.name) != demo.leader.as_ref());
    if let (Some(leader), Some(other)) = (leader, other) {
        let _ = writeln!(text, "\nKill the leader, and another server takes over:");
        let _ = writeln!(text, "  kill -9 {}", leader.pid);
        let _ = writeln!(text, "  {swarmer} status --http {}", other.http);
    }
    text.push_str("\nRestart a node that you killed:\n");
    for node in &demo.nodes {
        let _ = writeln!(text, "  {}", command(node, swarmer));
    }
}
