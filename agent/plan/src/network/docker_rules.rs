//! Decides how to restore Docker's iptables rules after another program has flushed them. Docker does that only when
//! it starts. Until then, containers are cut off, and encrypted networks are not encrypted (safety.md, N4).
//!
//! Each table with rules of Docker gets a [`CANARY`]. While that exists, only Docker has removed Docker's rules.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// A chain to which no rule jumps.
pub const CANARY: &str = "SWARMER-CANARY";
const CANARY_RULE: &str = "-j RETURN";
/// Only Docker's rules for encrypted networks have one of these.
const ENCRYPTION: [&str; 3] = [
    "0xd0c4e3",
    "-m u32 --u32 \"0x0>>0x16&0x3c@0xc&",
    "-m policy --dir in --pol none",
];

#[derive(Default)]
struct Table<'l> {
    /// Each chain's policy, which is `-` unless the chain is built in.
    policies: BTreeMap<&'l str, &'l str>,
    rules: BTreeMap<&'l str, Vec<&'l str>>,
}

/// Reads the output of `iptables-save`.
fn tables(listing: &str) -> BTreeMap<&str, Table<'_>> {
    let mut tables: BTreeMap<&str, Table<'_>> = BTreeMap::new();
    let mut name = "";
    for line in listing.lines() {
        name = line.strip_prefix('*').unwrap_or(name);
        if let Some((chain, rest)) = line.strip_prefix(':').and_then(|rest| rest.split_once(' ')) {
            let policy = rest.split(' ').next().unwrap_or_default();
            tables
                .entry(name)
                .or_default()
                .policies
                .insert(chain, policy);
        } else if let Some((chain, rule)) = line
            .strip_prefix("-A ")
            .and_then(|rest| rest.split_once(' '))
        {
            tables
                .entry(name)
                .or_default()
                .rules
                .entry(chain)
                .or_default()
                .push(rule);
        }
    }
    tables
}

fn is_dockers(chain: &str) -> bool {
    chain.starts_with("DOCKER")
}

/// The words that follow one of these options in a rule.
fn values<'r>(rule: &'r str, options: &[&str]) -> impl Iterator<Item = &'r str> {
    let pairs = rule.split(' ').zip(rule.split(' ').skip(1));
    pairs.filter_map(|(option, value)| options.contains(&option).then_some(value))
}

/// The interfaces that Docker's own chains name.
fn bridges<'l>(tables: &BTreeMap<&str, Table<'l>>) -> BTreeSet<&'l str> {
    let chains = tables.values().flat_map(|table| &table.rules);
    let own = chains.filter(|(chain, _)| is_dockers(chain) && **chain != "DOCKER-USER");
    let rules = own.flat_map(|(_, rules)| rules);
    rules.flat_map(|rule| values(rule, &["-i", "-o"])).collect()
}

impl Table<'_> {
    fn is_dockers_rule(&self, chain: &str, rule: &str, bridges: &BTreeSet<&str>) -> bool {
        let is_built_in = self
            .policies
            .get(chain)
            .is_some_and(|policy| *policy != "-");
        let jumps_to_docker = values(rule, &["-j"]).any(is_dockers);
        let is_of_bridge = values(rule, &["-i", "-o"]).any(|name| bridges.contains(name))
            && values(rule, &["-j"])
                .all(|target| ["ACCEPT", "DROP", "MASQUERADE"].contains(&target));
        let is_of_host = ["INPUT", "OUTPUT"].contains(&chain);
        let encrypts = ENCRYPTION.iter().any(|text| rule.contains(text));
        is_dockers(chain)
            || is_built_in && (jumps_to_docker || encrypts || is_of_bridge && !is_of_host)
    }

    fn has_dockers_rules(&self, bridges: &BTreeSet<&str>) -> bool {
        let mut chains = self.rules.iter();
        chains.any(|(chain, rules)| {
            rules
                .iter()
                .any(|rule| self.is_dockers_rule(chain, rule, bridges))
        })
    }

    /// The commands that add to `now` what it lacks of Docker's part of this table, each rule after its predecessor.
    fn restoration(&self, now: &Self, bridges: &BTreeSet<&str>) -> String {
        let mut script = String::new();
        for (chain, policy) in &self.policies {
            let is_missing = is_dockers(chain) && !now.policies.contains_key(chain);
            // Docker sets this policy, so that the host does not become a router.
            if is_missing || (*chain, *policy) == ("FORWARD", "DROP") {
                let _ = writeln!(script, ":{chain} {policy} [0:0]");
            }
        }
        for (chain, rules) in &self.rules {
            let mut present = now.rules.get(chain).cloned().unwrap_or_default();
            let mut position = 0;
            for rule in rules {
                if let Some(index) = present.iter().position(|other| other == rule) {
                    position = index + 1;
                } else if self.is_dockers_rule(chain, rule, bridges) {
                    present.insert(position, rule);
                    position += 1;
                    let _ = writeln!(script, "-I {chain} {position} {rule}");
                }
            }
        }
        script
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Repair {
    /// The input for `iptables-restore --noflush`. If it is empty, the present rules are the ones to save.
    pub script: String,
    /// The script restores rules, and does not only add canaries.
    pub restores: bool,
}

/// Compares two outputs of `iptables-save`. The `saved` one needed no repair, and is from the running engine.
pub fn repair(saved: &str, now: &str) -> Repair {
    let saved = tables(saved);
    let now = tables(now);
    let bridges = &bridges(&saved) | &bridges(&now);
    let empty = Table::default();
    let mut repair = Repair::default();
    for name in BTreeSet::from_iter(saved.keys().chain(now.keys())) {
        let before = saved.get(name).unwrap_or(&empty);
        let table = now.get(name).unwrap_or(&empty);
        let is_used = before.has_dockers_rules(&bridges) || table.has_dockers_rules(&bridges);
        if is_used && !table.rules.contains_key(CANARY) {
            let lost = before.restoration(table, &bridges);
            repair.restores |= !lost.is_empty();
            let _ = write!(
                repair.script,
                "*{name}\n:{CANARY} - [0:0]\n{lost}-A {CANARY} {CANARY_RULE}\nCOMMIT\n"
            );
        }
    }
    repair
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAVED: &str = "# Generated by iptables-save
*mangle
:OUTPUT ACCEPT [9:9]
-A OUTPUT -p udp -m udp --dport 4789 -m bpf --bytecode \"6,177 0 0 0\" -j MARK --set-xmark 0xd0c4e3/0xffffffff
COMMIT
*filter
:INPUT DROP [0:0]
:FORWARD DROP [0:0]
:DOCKER - [0:0]
:DOCKER-INGRESS - [0:0]
:DOCKER-USER - [0:0]
:ufw-user-input - [0:0]
-A INPUT -i docker0 -j ACCEPT
-A FORWARD -j DOCKER-USER
-A FORWARD -j DOCKER-INGRESS
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
-A FORWARD -i wg0 -j ACCEPT
-A DOCKER -o docker0 -j DROP
-A DOCKER-USER -i wg0 -j DROP
-A ufw-user-input -i docker0 -j ACCEPT
COMMIT
";

    #[test]
    fn n4_a_flush_is_undone_for_dockers_rules_only() {
        let expected = "*filter
:SWARMER-CANARY - [0:0]
:DOCKER - [0:0]
:DOCKER-INGRESS - [0:0]
:DOCKER-USER - [0:0]
:FORWARD DROP [0:0]
-I DOCKER 1 -o docker0 -j DROP
-I DOCKER-USER 1 -i wg0 -j DROP
-I FORWARD 1 -j DOCKER-USER
-I FORWARD 2 -j DOCKER-INGRESS
-I FORWARD 3 -i docker0 ! -o docker0 -j ACCEPT
-A SWARMER-CANARY -j RETURN
COMMIT
*mangle
:SWARMER-CANARY - [0:0]
-I OUTPUT 1 -p udp -m udp --dport 4789 -m bpf --bytecode \"6,177 0 0 0\" -j MARK --set-xmark 0xd0c4e3/0xffffffff
-A SWARMER-CANARY -j RETURN
COMMIT
";
        let repair = repair(SAVED, "");
        assert_eq!(repair.script, expected);
        assert!(repair.restores);
    }

    /// After a reload of firewalld, Docker restores the rules of its bridges, but not those of the routing mesh.
    #[test]
    fn a_missing_rule_returns_to_its_place() {
        let script = repair(SAVED, &SAVED.replace("-A FORWARD -j DOCKER-INGRESS\n", "")).script;
        let inserted = Vec::from_iter(script.lines().filter(|line| line.starts_with("-I")));
        assert_eq!(inserted, ["-I FORWARD 2 -j DOCKER-INGRESS"]);
        assert!(!script.contains(":DOCKER"), "that would flush the chain");
    }

    #[test]
    fn what_docker_has_removed_stays_removed() {
        let canary = "-A SWARMER-CANARY -j RETURN\nCOMMIT\n";
        assert_eq!(
            repair(SAVED, &format!("*filter\n{canary}*mangle\n{canary}")),
            Repair::default()
        );
        assert_eq!(
            repair("", "*filter\n:INPUT DROP [0:0]\n-A INPUT -j LOG\nCOMMIT\n"),
            Repair::default()
        );
        let first = repair("", SAVED);
        assert!(first.script.contains(CANARY) && !first.restores);
    }
}
