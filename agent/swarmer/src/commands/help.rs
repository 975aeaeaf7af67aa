//! The layout of `--help`: groups of commands, and examples.

use std::fmt::Write as _;

use clap::Command;

/// Every visible command is in exactly one group.
const GROUPS: [(&str, &str); 4] = [
    (
        "Applications",
        "up down env deploy ps stats logs exec run cp restart stop start scale port-forward job stack volume registry proxy certificate docker",
    ),
    (
        "Cluster",
        "init status why audit support alert ui login use members join upgrade leave uninstall backup recover restore token snapshot ca limits swarm cloud-init demo",
    ),
    (
        "Service discovery and keys",
        "services catalog dns kv lock watch event",
    ),
    (
        "This node",
        "agent config discover trust log-level console version completions",
    ),
];

/// The commands of `swarmer -h`, which must fit into 24 lines.
const EVERYDAY: &str =
    "init login up down env ps logs exec run restart stack volume backup status ui";

/// For each command, a description and the words after `swarmer`.
#[rustfmt::skip]
const EXAMPLES: &[(&str, &[(&str, &str)])] = &[
    ("", &[
        ("Start a demo cluster on this machine", "demo"),
        ("Create a cluster on three hosts", "init root@host1 root@host2 root@host3"),
        ("Deploy the Compose project in this directory", "up --host web=shop.example.com"),
    ]),
    ("demo", &[
        ("Start three servers with Docker Engines and an example shop, as root", "demo --docker"),
        ("Crash one of the nodes", "demo kill server-3"),
        ("Stop the demo, and remove its files", "demo stop"),
    ]),
    ("up", &[
        ("Show how the project would run on the cluster", "up --dry-run"),
        ("Deploy, and serve the service web over HTTPS", "up --host web=shop.example.com --ca letsencrypt"),
        ("Bring this machine's data along on the first deploy", "up --copy-data"),
    ]),
    ("down", &[
        ("Remove the project's services, and keep their data", "down"),
        ("Also set the data of the stack shop aside", "down --name shop --volumes"),
    ]),
    ("env", &[
        ("Store the variables of the project in this directory", "env import production.env"),
        ("Enter a new value, and restart the services that use it", "env set MAIL_TOKEN"),
        ("Store the variables of all previews", "env import preview.env --name 'shop-pr-*'"),
    ]),
    ("deploy", &[
        ("Show what would change", "deploy compose.yml --dry-run"),
        ("Deploy, and keep each service on the node that has its volumes", "deploy compose.yml --name shop --pin"),
        ("Deploy from CI", "deploy compose.yml --prune --yes --rollback-on-failure"),
    ]),
    ("stats", &[
        ("Show the usage of all nodes and services, and the requests for each route", "stats"),
        ("Show only the stack shop", "stats shop"),
    ]),
    ("ps", &[
        ("List all services", "ps"),
        ("List the services of the stack shop", "ps shop"),
        ("Show one service's tasks with their CPU and memory usage", "ps shop_web"),
    ]),
    ("logs", &[
        ("Follow the service web of the project in this directory", "logs -f web"),
        ("Show the last ten minutes of all services of the stack shop", "logs --since 10m shop"),
    ]),
    ("exec", &[
        ("Open a database prompt", "exec db psql -U postgres"),
        ("Open a shell as root in the second replica", "exec -u root --index 2 shop_web sh"),
    ]),
    ("run", &[
        ("Run a task with the service's image, secrets and volumes", "run web rake db:seed"),
        ("Open a shell in a service that does not start", "run -it --entrypoint sh web"),
        ("Run a migration with the project's new image, before it is deployed", "run --from-project web rake db:migrate"),
    ]),
    ("restart", &[
        ("Restart one service", "restart web"),
        ("Restart all services of the stack shop, except its jobs", "restart shop"),
    ]),
    ("scale", &[
        ("Run three replicas of web, and two of worker", "scale web=3 worker=2"),
        ("Run one replica of a service of another stack", "scale blog_web=1"),
    ]),
    ("stop", &[
        ("Stop one service, and keep its data", "stop worker"),
        ("Stop all services of the project, and pause its scheduled jobs", "stop"),
    ]),
    ("start", &[
        ("Start a stopped service, and those that it depends on", "start worker"),
        ("Start all stopped services of the stack shop", "start shop"),
    ]),
    ("cp", &[
        ("Copy a file from a container into this directory", "cp db:/tmp/shop.dump ."),
        ("Copy the content of a directory to all replicas", "cp ./uploads/. web:/app/media"),
    ]),
    ("port-forward", &[
        ("Reach the database at 127.0.0.1:5432", "port-forward db 5432"),
        ("Use another local port", "port-forward shop_db 15432:5432"),
    ]),
    ("job", &[
        ("List the scheduled jobs with their next run", "job ls"),
        ("Run a job now, and wait for its result", "job run shop_report"),
        ("Show the output of its last run", "job logs shop_report"),
    ]),
    ("stack", &[
        ("List the recent deploys of the stack shop", "stack history shop"),
        ("Roll back to the previous deploy", "stack rollback shop"),
        ("Show what a rollback to deploy 7 would change", "stack rollback shop 7 --dry-run"),
    ]),
    ("volume", &[
        ("Back up a volume now, and then every hour", "volume backup shop_db --every 1h"),
        ("Restore its latest backup", "volume restore shop_db"),
        ("Restore all volumes of a node that has died", "volume restore --from-node worker-1"),
    ]),
    ("backup", &[
        ("Back up the cluster to S3 every hour", "backup to s3:HOST/BUCKET/prod --env AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY"),
        ("Make a backup before a risky change", "backup now"),
        ("Check that the newest backup can be restored", "backup verify"),
    ]),
    ("restore", &[
        ("Restore the newest backup on blank hosts, and enter the recovery key at a prompt", "restore s3:HOST/BUCKET/prod root@host1 root@host2 root@host3"),
        ("Restore on this machine, from a script", "restore s3:HOST/BUCKET/prod --key-file recovery.key --admin-network 10.0.0.0/24 --yes"),
    ]),
    ("registry", &[
        ("List the tags of an image", "registry tags shop/web"),
        ("Delete unused images, but keep the 10 newest tags of each", "registry prune --keep 10"),
    ]),
    ("proxy", &[
        ("Serve HTTPS with certificates from Let's Encrypt", "proxy on --ca letsencrypt"),
        ("Keep dead servers out of public DNS", "proxy zone set apps.example.com --ns ns1.example.com,ns2.example.com"),
        ("Show the service that each host name is routed to", "proxy"),
    ]),
    ("certificate", &[
        ("List certificates and their expiry dates", "certificate ls"),
        ("Retry at once after you have fixed a DNS record", "certificate renew shop.example.com"),
        ("Upload your own certificate", "certificate put fullchain.pem privkey.pem"),
    ]),
    ("docker", &[
        ("List the Swarm services of the default cluster", "docker service ls"),
        ("List the containers on one node of another cluster", "docker shop:prod --node worker-1 ps"),
    ]),
    ("status", &[
        ("Check the cluster from a monitoring script", "status --check"),
        ("Wait until a cluster of five nodes is healthy", "status --wait-healthy --nodes 5"),
    ]),
    ("audit", &[
        ("Show the recent changes, and who made them", "audit"),
        ("Show what concerned the stack shop in the last day", "audit shop --since 24h"),
        ("Show refused requests", "audit --kind refused"),
    ]),
    ("why", &[
        ("Show the cluster's recent events", "why"),
        ("Show what has happened since yesterday", "why --since 24h"),
        ("Show the events of one node", "why worker-1"),
    ]),
    ("alert", &[
        ("Send alerts to a Slack channel", "alert add ops https://hooks.slack.com/services/T000/B000/XXXX"),
        ("Check that all targets work", "alert test"),
        ("Send no alerts during maintenance", "alert mute --for 2h"),
    ]),
    ("init", &[
        ("Create a cluster on three hosts", "init root@host1 root@host2 root@host3"),
        ("Make this machine a cluster of one, as root", "init"),
        ("Check the hosts, and only show the changes", "init admin@host1 admin@host2:2222 --dry-run"),
    ]),
    ("join", &[
        ("Join as root, and enter the token when asked", "join 10.0.0.11"),
        ("Join from a script", "join 10.0.0.11 --token-file TOKEN --yes"),
    ]),
    ("uninstall", &[
        ("Remove one host from its cluster", "uninstall admin@host4"),
        ("Show what would change on this machine, as root", "uninstall --dry-run"),
    ]),
    ("login", &[
        ("Log in from a new machine that has SSH access", "login root@host1"),
        ("Log in with the token in a file", "login 10.0.0.11 --token-file TOKEN"),
        ("Log in from CI, with the token in SWARMER_TOKEN", "login 10.0.0.11 --dir ./credentials"),
    ]),
    ("use", &[
        ("List the clusters that you are logged in to", "use"),
        ("Make a cluster the default", "use shop:prod"),
    ]),
    ("members", &[
        ("List all nodes", "members"),
        ("Install Swarmer on a host, and add it as a worker", "members add admin@host4 --role worker"),
        ("Remove a node that will not return", "members remove worker-3"),
    ]),
    ("upgrade", &[
        ("Replace every Vagrant machine with one from the new image", "upgrade --replace 'vagrant destroy -f {name} && vagrant up {name}'"),
        ("Install the version of this program on every host", "upgrade --agents"),
        ("Update and reboot every host", "upgrade --in-place 'ssh root@{address} \"apt-get -y upgrade && reboot\"'"),
    ]),
    ("token", &[
        ("Create a token for new workers", "token create worker --description 'autoscaling group'"),
        ("Let a colleague look at the cluster for 30 days", "token create viewer --expires 30d --description ann"),
        ("Let CI deploy one stack", "token create deployer --stack shop"),
    ]),
    ("snapshot", &[
        ("Save the key-value store to a file", "snapshot save before-migration.snap"),
        ("Restore it", "snapshot restore before-migration.snap"),
    ]),
    ("services", &[
        ("List the services in the catalog", "services"),
        ("Show the instances of one service", "services web"),
    ]),
    ("dns", &[
        ("Resolve a cluster's names on this machine", "dns serve shop:prod"),
        ("Explain why a name resolves as it does", "dns explain web"),
    ]),
    ("kv", &[
        ("Write a value", "kv put shop/currency EUR"),
        ("Read all keys with a prefix", "kv get --recurse shop/"),
    ]),
    ("lock", &[
        ("Run a script on only one node at a time", "lock locks/report ./report.sh"),
        ("Give up if the lock is not free within 30 seconds", "lock --timeout 30s locks/report ./report.sh"),
    ]),
    ("watch", &[
        ("Run a script whenever a key changes", "watch --type key --key shop/currency ./reload.sh"),
        ("Run a script whenever the instances of a service change", "watch --type service --service web ./reload.sh"),
    ]),
];

/// Adds the groups and the examples to the help of `swarmer` and its commands.
pub(super) fn lay_out(mut root: Command, is_short: bool) -> Command {
    let styles = root.get_styles().clone();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let list = |all: &[(&str, &str)]| {
        let mut groups = String::new();
        for (title, names) in all {
            let _ = writeln!(groups, "{header}{title}:{header:#}");
            for name in names.split(' ') {
                let about = root.find_subcommand(name).and_then(Command::get_about);
                let about = about.map_or_default(ToString::to_string);
                let _ = writeln!(groups, "  {literal}{name:<13}{literal:#}{about}");
            }
            groups.push('\n');
        }
        groups
    };
    let usage = "{about}\n\n{usage-heading} {usage}\n\n";
    let template = if is_short {
        format!(
            "{usage}{}`swarmer --help` lists all commands, and `swarmer COMMAND --help` explains one.",
            list(&[("Everyday commands", EVERYDAY)])
        )
    } else {
        format!(
            "{usage}{}{header}Global options:{header:#}\n{{options}}{{after-help}}",
            list(&GROUPS)
        )
    };
    for (name, examples) in EXAMPLES {
        let mut text = format!("{header}Examples:{header:#}");
        for (description, words) in *examples {
            let _ = write!(text, "\n  # {description}\n  swarmer {words}");
        }
        root = match *name {
            "" => root.after_help(text),
            name => root.mut_subcommand(name, |command| command.after_help(text)),
        };
    }
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::super::command_line;
    use super::*;

    #[test]
    fn every_visible_command_is_in_one_group_and_fits_on_a_line() {
        let root = command_line::command();
        let visible = root
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.split(' '))
            .collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
        for name in grouped {
            let about = root.find_subcommand(name).unwrap().get_about().unwrap();
            assert!(about.to_string().len() <= 80 - 15, "{name}: {about}");
        }
    }

    #[test]
    fn every_example_is_a_valid_command_line() {
        for (name, examples) in EXAMPLES {
            assert!((2..=3).contains(&examples.len()), "{name}");
            for (_, words) in *examples {
                assert!(words.starts_with(name), "{words}");
                let words = shlex::split(&format!("swarmer {words}")).unwrap();
                let parsed = command_line::parse(words.iter().map(Into::into));
                assert!(parsed.is_ok(), "{words:?}: {}", parsed.err().unwrap());
            }
        }
    }
}
