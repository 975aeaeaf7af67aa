//! The commands that a demo with engines suggests. They work when they are pasted in the printed order.
//!
//! Each command names the demo's cluster, so that none can reach the user's default cluster.

use super::record::{Demo, Node};
use super::shop;
use crate::demo::arguments::Arguments;
use crate::demo::error::DemoError;
use crate::demo::{files, programs};
use swarmer_core::model::Role;

/// How the user has started the demo.
pub(super) struct Reader {
    /// The name of this program in the user's shell.
    swarmer: String,
    has_used_sudo: bool,
    has_named_directory: bool,
    is_detached: bool,
    has_dig: bool,
}

impl Reader {
    pub(super) fn of(arguments: &Arguments) -> Result<Self, DemoError> {
        Ok(Self {
            swarmer: programs::shell_name(&programs::own_file()?),
            has_used_sudo: shop::sudo_user().is_some(),
            has_named_directory: arguments.dir.is_some(),
            is_detached: arguments.detach,
            has_dig: programs::find("dig").is_some(),
        })
    }

    /// A command for the demo's cluster.
    fn operate(&self, demo: &Demo, words: &str) -> String {
        let login = demo.dir.join(shop::LOGIN);
        format!("{} {words} --cluster {}", self.swarmer, login.display())
    }

    /// A subcommand of `swarmer demo`.
    fn control(&self, demo: &Demo, words: &str) -> String {
        let sudo = if self.has_used_sudo { "sudo " } else { "" };
        let command = format!("{sudo}{} demo {words}", self.swarmer);
        if self.has_named_directory {
            format!("{command} --dir {}", demo.dir.display())
        } else {
            command
        }
    }
}

pub(super) fn text(demo: &Demo, reader: &Reader) -> String {
    let mut text = summary(demo);
    for (heading, commands) in sections(demo, reader) {
        text += &format!("\n{heading}:\n  {}\n", commands.join("\n  "));
    }
    if let Some(problem) = &demo.uplink_problem {
        text +=
            &format!("\nThe nodes cannot pull images from other registries, because {problem}.\n");
    }
    if !reader.is_detached {
        text += "\nRun these commands in another terminal. Ctrl-C in this one also stops the demo and removes its files.\n";
    }
    text
}

fn summary(demo: &Demo) -> String {
    let nodes = demo.nodes.iter();
    let nodes: Vec<String> = nodes
        .map(|node| format!("{} ({})", node.name, node.address))
        .collect();
    format!(
        "Started cluster {}:{} and deployed a shop in {} s. Its files are in {}.\nEach node has a Docker Engine: {}.\n",
        files::STACK,
        files::DC,
        demo.ready_after / 1000,
        demo.dir.display(),
        nodes.join(", "),
    )
}

fn sections(demo: &Demo, reader: &Reader) -> Vec<(String, Vec<String>)> {
    let has_volume = |node: &&Node| Some(&node.name) == demo.volume_node.as_ref();
    let Some(entry) = demo.servers().find(has_volume).or(demo.servers().next()) else {
        return Vec::new();
    };
    let curl = format!("curl {}", shop::curl_arguments(demo, entry).join(" "));
    let operate = |words: &str| reader.operate(demo, words);
    let mut sections = Vec::new();
    let mut add = |heading: &str, commands: &[&str]| {
        let commands = commands.iter().map(|command| (*command).to_owned());
        sections.push((heading.to_owned(), commands.collect()));
    };
    add(
        "Open the web UI (the command prints its address, and runs until Ctrl-C)",
        &[&operate("ui")],
    );
    add(
        "Visit the shop over HTTPS, and list its services",
        &[&curl, &operate("ps")],
    );
    // The shop must survive: the victim has neither the volume nor the address for curl, and the quorum remains.
    let mut others = demo.nodes.iter().filter(|node| !has_volume(node));
    let keeps_quorum = |node: &Node| node.role != Role::Server || demo.servers().count() >= 3;
    if let Some(victim) = others
        .clone()
        .rfind(|node| node.name != entry.name && keeps_quorum(node))
    {
        let control = |verb: &str| reader.control(demo, &format!("{verb} {}", victim.name));
        add(
            "Kill a node. The shop still answers, and after 2 s the node is listed as unreachable",
            &[&control("kill"), &curl, &operate("members")],
        );
        add(
            "Start the node again",
            &[&control("start"), &operate("status --wait-healthy")],
        );
    }
    if let Some(target) = others.next() {
        let words = format!("volume move {} {}", shop::VOLUME, target.name);
        add(
            "Move the database with its volume. The visit count is kept",
            &[&operate(&words), &curl],
        );
    }
    add(
        "Roll back to the first of the shop's two deploys",
        &[
            &operate("stack history shop"),
            &operate("stack rollback shop --yes"),
            &curl,
        ],
    );
    let compose = demo.dir.join(shop::PROJECT).join("compose.yaml");
    add(
        "Edit the shop and deploy it again, or name your own Compose file",
        &[&operate(&format!("up -f {}", compose.display()))],
    );
    let name = format!("registry.service.{}.{}", files::DC, files::STACK);
    let lookup = if reader.has_dig {
        format!("dig +short @{} {name}", entry.address)
    } else {
        format!("busybox nslookup -type=a {name} {}", entry.address)
    };
    add(
        "Look up the image registry in the cluster's DNS",
        &[&lookup],
    );
    add(
        "Stop the demo, and remove its files, including the shop",
        &[&reader.control(demo, "stop")],
    );
    sections
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmer_launcher::switch::Subnet;

    #[test]
    fn the_guide_never_kills_a_node_that_the_shop_needs() {
        let reader = Reader {
            swarmer: "swarmer".to_owned(),
            has_used_sudo: true,
            has_named_directory: false,
            is_detached: true,
            has_dig: true,
        };
        for (servers, workers, volume, victim, target) in [
            (3, 0, "server-1", Some("server-3"), Some("server-2")),
            (3, 0, "server-3", Some("server-2"), Some("server-1")),
            (2, 0, "server-1", None, Some("server-2")),
            (1, 1, "server-1", Some("worker-1"), Some("worker-1")),
            (1, 1, "worker-1", None, Some("server-1")),
            (1, 0, "server-1", None, None),
        ] {
            let mut demo = Demo::plan("/demo".into(), servers, workers, Subnet([192, 168, 77]));
            demo.volume_node = Some(volume.to_owned());
            let text = text(&demo, &reader);
            let after = |words| text.split_once(words)?.1.split_whitespace().next();
            assert_eq!(after("sudo swarmer demo kill "), victim, "{text}");
            assert_eq!(after("volume move shop_data "), target, "{text}");
        }
    }
}
