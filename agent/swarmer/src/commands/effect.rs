//! Which commands change a cluster, and which wait for it. Both decide what is printed on standard error.

use clap::ArgMatches;

/// Commands that change the cluster.
#[rustfmt::skip]
const CHANGING: &[&str] = &[
    "up", "down", "deploy", "stack rollback", "stack rm", "env import", "env set", "env rm", "env undo", "env forget",
    "volume move", "volume backup", "volume restore", "volume forget", "volume pin", "volume unpin", "volume release", "volume adopt",
    "volume replicate", "volume promote", "volume accept",
    "exec", "run", "restart", "scale", "stop", "start", "cp", "job run", "job stop", "job pause", "job resume",
    "alert add", "alert rm", "alert mute", "alert heartbeat",
    "backup to", "backup now", "backup off",
    "registry rm", "registry prune", "registry policy set", "registry policy rm",
    "proxy on", "proxy off", "proxy ui", "proxy zone set", "proxy zone rm", "certificate put", "certificate renew", "certificate remove",
    "members add", "members remove", "members expect", "leave", "recover", "limits set", "swarm adopt", "snapshot restore",
    "upgrade", "upgrade pause", "upgrade resume", "upgrade undo", "upgrade abort", "upgrade finish",
    "token create", "token rotate", "token revoke", "services register", "services deregister",
    "kv put", "kv delete", "kv import", "lock", "event",
];

/// Commands that run until they are stopped, or that share the terminal with other programs.
const WITHOUT_PROGRESS: &[&str] = &[
    "init",
    "join",
    "uninstall",
    "members add",
    "logs",
    "exec",
    "run",
    "port-forward",
    "lock",
    "watch",
    "ui",
    "console",
    "dns serve",
    "upgrade",
    "upgrade resume",
    "upgrade undo",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) changes_cluster: bool,
    pub(super) shows_progress: bool,
}

impl Effect {
    pub(super) fn of(mut matches: &ArgMatches) -> Self {
        let mut path = Vec::new();
        while let Some((name, below)) = matches.subcommand() {
            path.push(name);
            matches = below;
        }
        let path = path.join(" ");
        let has = |flag| matches!(matches.try_get_one(flag), Ok(Some(true)));
        let sets_level = path == "log-level" && matches.contains_id("filter");
        let sets_encryption = path == "swarm encryption" && matches.contains_id("setting");
        let sets_retention = path == "backup retention" && matches.contains_id("backups");
        let restores_hosts = path == "restore" && matches.contains_id("hosts");
        Self {
            changes_cluster: sets_level
                || sets_encryption
                || sets_retention
                || CHANGING.contains(&path.as_str()) && !has("dry_run"),
            shows_progress: !WITHOUT_PROGRESS.contains(&path.as_str())
                && !has("watch")
                && !restores_hosts,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::command_line;
    use super::*;

    /// `docker`, `log-level` and `swarm encryption` depend on their arguments.
    const READ_ONLY_OR_LOCAL: &str = "agent,agent-stopped,demo,demo kill,demo start,demo stop,status,why,audit,members,limits,kv get,kv list,kv export,watch,services,\
        catalog services,catalog nodes,catalog datacenters,ps,stats,job ls,job history,job logs,stack ls,stack history,volume ls,volume key,registry ls,\
        registry tags,registry inspect,registry policy,proxy,proxy serve,proxy zone,certificate list,ui,docker,discover,dns serve,\
        dns snippet,dns explain,token new,token derive,token list,login,use,upgrade status,cloud-init,config check,\
        config schema,snapshot save,snapshot save-swarm,snapshot inspect,ca show,trust,log-level,swarm encryption,console,version,support,\
        init,join,uninstall,logs,port-forward,restore,alert ls,alert test,backup ls,backup verify,backup key,backup retention,env ls,env export,env history,env get,completions,engine-starting,engine-stopping,task-starting,agent-whole,replication,\
        host inspect,host listen,host probe,host esp,host apply,host undo,host resolv-conf,host registry-hosts,\
        floating-ip,host address-in-use,host site-problems,host site,host change-site,host dead-tasks,host overlay,host check,host backup,host restore,host restored";

    fn runnable(command: &clap::Command, path: &str, found: &mut Vec<String>) {
        for below in command.get_subcommands() {
            let path = format!("{path} {}", below.get_name()).trim().to_owned();
            runnable(below, &path, found);
            if !below.is_subcommand_required_set() {
                found.push(path);
            }
        }
    }

    #[test]
    fn every_command_is_known_to_change_the_cluster_or_not() {
        let mut all = Vec::new();
        runnable(&command_line::command(), "", &mut all);
        let mut known: Vec<&str> = READ_ONLY_OR_LOCAL.split(',').collect();
        known.extend(CHANGING);
        all.sort();
        known.sort_unstable();
        assert_eq!(all, known);
    }

    #[test]
    fn aliases_and_flags_count() {
        for (line, changes_cluster, shows_progress) in [
            ("stack remove shop", true, true),
            ("proxy off", true, true),
            ("deploy a.yml --dry-run", false, true),
            ("log-level", false, true),
            ("log-level debug", true, true),
            ("status --watch", false, false),
            ("upgrade", true, false),
        ] {
            let words = ["swarmer"].into_iter().chain(line.split(' '));
            let (_, effect) = command_line::parse(words.map(Into::into)).unwrap();
            let expected = Effect {
                changes_cluster,
                shows_progress,
            };
            assert_eq!(effect, expected, "{line}");
        }
    }
}
