//! Decides how to restore Docker's iptables rules after another program has flushed them. Docker does that only when
//! it starts. Until then, containers are cut off, and encrypted networks are not encrypted (safety.md, N4).
//!
//! Each built-in chain with rules of Docker gets a jump to [`CANARY`]. While those jumps exist, only Docker has removed
//! Docker's rules.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// An empty chain.
const CANARY: &str = "SWARMER-CANARY";
const CANARY_JUMP: &str = "-j SWARMER-CANARY";
/// The administrator's chain, which Docker creates and calls.
const USER_CHAIN: &str = "DOCKER-USER";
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
    let own = chains.filter(|(chain, _)| is_dockers(chain) && **chain != USER_CHAIN);
    let rules = own.flat_map(|(_, rules)| rules);
    rules.flat_map(|rule| values(rule, &["-i", "-o"])).collect()
}

impl<'l> Table<'l> {
    fn rules_of(&self, chain: &str) -> &[&'l str] {
        self.rules.get(chain).map_or(&[], Vec::as_slice)
    }

    fn is_built_in(&self, chain: &str) -> bool {
        self.policies
            .get(chain)
            .is_some_and(|policy| *policy != "-")
    }

    fn has_canary(&self, chain: &str) -> bool {
        self.rules_of(chain).contains(&CANARY_JUMP)
    }

    /// Whether Docker has added the rule to a built-in chain.
    fn is_dockers_rule(&self, chain: &str, rule: &str, bridges: &BTreeSet<&str>) -> bool {
        let jumps_to_docker = values(rule, &["-j"]).any(is_dockers);
        let is_of_bridge = values(rule, &["-i", "-o"]).any(|name| bridges.contains(name))
            && values(rule, &["-j"])
                .all(|target| ["ACCEPT", "DROP", "MASQUERADE"].contains(&target));
        let is_of_host = ["INPUT", "OUTPUT"].contains(&chain);
        let encrypts = ENCRYPTION.iter().any(|text| rule.contains(text));
        self.is_built_in(chain) && (jumps_to_docker || encrypts || is_of_bridge && !is_of_host)
    }

    /// The built-in chains that have rules of Docker.
    fn used_chains(&self, bridges: &BTreeSet<&str>) -> BTreeSet<&'l str> {
        let mut chains = BTreeSet::from_iter(self.rules.keys().copied());
        chains.retain(|chain| {
            self.rules_of(chain)
                .iter()
                .any(|rule| self.is_dockers_rule(chain, rule, bridges))
        });
        chains
    }

    /// The chains that are restored whole: Docker's own, and those of the administrator that restrict its containers.
    /// The latter stay as they are `now` if somebody has filled them again.
    fn whole_chains(&self, now: &Self) -> BTreeSet<&'l str> {
        let mut chains = BTreeSet::new();
        let mut open = Vec::from_iter(
            self.policies
                .keys()
                .copied()
                .filter(|chain| is_dockers(chain)),
        );
        while let Some(chain) = open.pop() {
            let is_own = is_dockers(chain) && chain != USER_CHAIN;
            if (is_own || now.rules_of(chain).is_empty()) && chains.insert(chain) {
                let targets = self
                    .rules_of(chain)
                    .iter()
                    .flat_map(|rule| values(rule, &["-j", "-g"]));
                open.extend(targets.filter(|target| self.policies.contains_key(target)));
            }
        }
        chains
    }

    /// The commands that add to `now` what it lacks of Docker's part of this table, each rule after its predecessor.
    fn restoration(&self, now: &Self, bridges: &BTreeSet<&str>) -> String {
        let whole = self.whole_chains(now);
        let mut script = String::new();
        for (chain, policy) in &self.policies {
            let is_missing = whole.contains(chain) && !now.policies.contains_key(chain);
            // Docker sets this policy, so that the host does not become a router.
            if is_missing || (*chain, *policy) == ("FORWARD", "DROP") {
                let _ = writeln!(script, ":{chain} {policy} [0:0]");
            }
        }
        for (chain, rules) in &self.rules {
            let mut present = now.rules_of(chain).to_vec();
            let mut position = 0;
            for rule in rules {
                if let Some(index) = present.iter().position(|other| other == rule) {
                    position = index + 1;
                } else if whole.contains(chain) || self.is_dockers_rule(chain, rule, bridges) {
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
        let mut unguarded = &before.used_chains(&bridges) | &table.used_chains(&bridges);
        unguarded.retain(|chain| !table.has_canary(chain));
        if unguarded.is_empty() {
            continue;
        }
        let _ = writeln!(repair.script, "*{name}\n:{CANARY} - [0:0]");
        if unguarded.iter().any(|chain| before.has_canary(chain)) {
            repair.script += &before.restoration(table, &bridges);
            repair.restores = true;
        }
        for chain in unguarded {
            let _ = writeln!(repair.script, "-A {chain} {CANARY_JUMP}");
        }
        repair.script += "COMMIT\n";
    }
    repair
}

/// The arguments of each `iptables` command that removes the canaries of this output of `iptables-save`.
pub fn canary_removal(listing: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for (name, table) in tables(listing) {
        let guarded = table.rules.keys().filter(|chain| table.has_canary(chain));
        commands.extend(guarded.map(|chain| format!("--wait -t {name} -D {chain} {CANARY_JUMP}")));
        commands.extend(
            table
                .policies
                .contains_key(CANARY)
                .then(|| format!("--wait -t {name} -X {CANARY}")),
        );
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARK: &str = "-p udp -m udp --dport 4789 -m bpf --bytecode \"6,177 0 0 0\" -j MARK --set-xmark 0xd0c4e3/0xffffffff";

    fn saved() -> String {
        format!(
            "# Generated by iptables-save
*mangle
:OUTPUT ACCEPT [9:9]
:SWARMER-CANARY - [0:0]
-A OUTPUT {MARK}
-A OUTPUT -j SWARMER-CANARY
COMMIT
*filter
:INPUT DROP [0:0]
:FORWARD DROP [0:0]
:DOCKER - [0:0]
:DOCKER-INGRESS - [0:0]
:DOCKER-USER - [0:0]
:SWARMER-CANARY - [0:0]
:ufw-user-forward - [0:0]
:ufw-user-input - [0:0]
-A INPUT -i docker0 -j ACCEPT
-A FORWARD -j DOCKER-USER
-A FORWARD -j DOCKER-INGRESS
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
-A FORWARD -i wg0 -j ACCEPT
-A FORWARD -j SWARMER-CANARY
-A DOCKER -o docker0 -j DROP
-A DOCKER-USER -j ufw-user-forward
-A ufw-user-forward -i wg0 -j DROP
-A ufw-user-input -i docker0 -j ACCEPT
COMMIT
"
        )
    }

    /// The saved listing without the lines that begin with one of these texts.
    fn without(beginnings: &[&str]) -> String {
        let saved = saved();
        let kept = saved
            .split_inclusive('\n')
            .filter(|line| !beginnings.iter().any(|text| line.starts_with(text)));
        kept.collect()
    }

    fn inserted(now: &str) -> Vec<String> {
        let script = repair(&saved(), now).script;
        assert!(!script.contains(":DOCKER"), "that would flush the chain");
        script
            .lines()
            .filter(|line| line.starts_with("-I"))
            .map(str::to_owned)
            .collect()
    }

    #[test]
    fn n4_a_flush_is_undone_for_dockers_rules_and_those_that_restrict_them() {
        let expected = format!(
            "*filter
:SWARMER-CANARY - [0:0]
:DOCKER - [0:0]
:DOCKER-INGRESS - [0:0]
:DOCKER-USER - [0:0]
:FORWARD DROP [0:0]
:ufw-user-forward - [0:0]
-I DOCKER 1 -o docker0 -j DROP
-I DOCKER-USER 1 -j ufw-user-forward
-I FORWARD 1 -j DOCKER-USER
-I FORWARD 2 -j DOCKER-INGRESS
-I FORWARD 3 -i docker0 ! -o docker0 -j ACCEPT
-I ufw-user-forward 1 -i wg0 -j DROP
-A FORWARD -j SWARMER-CANARY
COMMIT
*mangle
:SWARMER-CANARY - [0:0]
-I OUTPUT 1 {MARK}
-A OUTPUT -j SWARMER-CANARY
COMMIT
"
        );
        assert_eq!(
            repair(&saved(), ""),
            Repair {
                script: expected,
                restores: true
            }
        );
    }

    #[test]
    fn n4_a_flush_of_one_chain_is_undone() {
        assert_eq!(
            inserted(&without(&["-A OUTPUT"])),
            [format!("-I OUTPUT 1 {MARK}")]
        );
    }

    /// After a reload of firewalld, Docker restores the rules of its bridges, but not those of the routing mesh.
    #[test]
    fn a_missing_rule_returns_to_its_place_and_the_administrators_new_rules_stay() {
        let now = without(&["-A FORWARD -j DOCKER-INGRESS", "-A FORWARD -j SWARMER"])
            .replace("wg0 -j DROP", "wg1 -j DROP");
        assert_eq!(inserted(&now), ["-I FORWARD 2 -j DOCKER-INGRESS"]);
    }

    #[test]
    fn what_docker_has_removed_stays_removed() {
        assert_eq!(
            repair(&saved(), &without(&["-A OUTPUT -p", "-A DOCKER "])),
            Repair::default()
        );
        assert_eq!(
            repair("", "*filter\n:INPUT DROP [0:0]\n-A INPUT -j LOG\nCOMMIT\n"),
            Repair::default()
        );
        let first = repair(&without(&["-A OUTPUT"]), &without(&["-A OUTPUT -j"]));
        assert!(first.script.contains("-A OUTPUT -j SWARMER-CANARY") && !first.restores);
    }

    #[test]
    fn the_jumps_are_removed_before_their_chain() {
        let commands = canary_removal(&saved());
        assert_eq!(
            commands[..2],
            [
                "--wait -t filter -D FORWARD -j SWARMER-CANARY",
                "--wait -t filter -X SWARMER-CANARY"
            ]
        );
        assert_eq!(commands.len(), 4);
    }
}
