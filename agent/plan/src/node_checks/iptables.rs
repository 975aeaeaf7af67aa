//! Decides from the output of `iptables -S` whether the host's firewall drops an incoming packet.
//!
//! A condition that is not understood may or may not match. A packet counts as dropped only if it is dropped in both
//! cases, so unusual rules cause no false warnings.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::{Firewall, Port};

/// The evaluation gives up after this many rules, and takes the packet for accepted.
const MAX_STEPS: u32 = 100_000;
/// The same for chains that are nested more deeply than this.
const MAX_DEPTH: u32 = 16;

/// The first packet of a connection to this host.
#[derive(Clone, Copy, Debug)]
pub struct Packet<'a> {
    pub interface: &'a str,
    pub source: Ipv4Addr,
    pub destination: Ipv4Addr,
    pub port: Port,
}

/// The rules of the `filter` table.
#[derive(Debug, Default)]
pub struct Rules {
    drops_by_default: bool,
    /// Each chain's rules, as their words.
    chains: BTreeMap<String, Vec<Vec<String>>>,
}

/// What may happen to a packet in a chain, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Dropped,
    /// The packet is not accepted, but it may return to the calling chain.
    MayReturn,
    MayBeAccepted,
}

impl Rules {
    pub fn parse(listing: &str) -> Self {
        let mut rules = Self::default();
        for line in listing.lines() {
            // Only comments and log prefixes are quoted.
            let unquoted: Vec<&str> = line.split('"').step_by(2).collect();
            let unquoted = unquoted.join("text");
            let words: Vec<&str> = unquoted.split_whitespace().collect();
            match words[..] {
                ["-P", "INPUT", policy] => rules.drops_by_default = policy == "DROP",
                ["-A", chain, ref rule @ ..] => {
                    let rule = rule.iter().map(|word| (*word).to_owned()).collect();
                    rules.chains.entry(chain.to_owned()).or_default().push(rule);
                }
                _ => {}
            }
        }
        rules
    }

    /// `ufw disable` leaves some empty chains behind, so only a chain with rules counts.
    pub fn firewall(&self) -> Firewall {
        if self.chains.contains_key("ufw-before-input") {
            Firewall::Ufw
        } else {
            Firewall::Iptables
        }
    }

    /// Whether the packet is certainly dropped or rejected.
    pub fn drops(&self, packet: &Packet<'_>) -> bool {
        match self.walk("INPUT", packet, 0, &mut 0) {
            Outcome::Dropped => true,
            Outcome::MayReturn => self.drops_by_default,
            Outcome::MayBeAccepted => false,
        }
    }

    fn walk(&self, chain: &str, packet: &Packet<'_>, depth: u32, steps: &mut u32) -> Outcome {
        let mut outcome = Outcome::Dropped;
        for rule in self.chains.get(chain).into_iter().flatten() {
            *steps += 1;
            if *steps > MAX_STEPS || depth > MAX_DEPTH {
                return Outcome::MayBeAccepted;
            }
            let Some(at) = rule.iter().position(|word| word == "-j" || word == "-g") else {
                continue;
            };
            let (conditions, [jump, target, ..]) = rule.split_at(at) else {
                continue;
            };
            let is_match = matches(conditions, packet);
            if is_match == Some(false) {
                continue;
            }
            let effect = match target.as_str() {
                "ACCEPT" | "NFQUEUE" | "QUEUE" => Outcome::MayBeAccepted,
                "DROP" | "REJECT" => Outcome::Dropped,
                "RETURN" => Outcome::MayReturn,
                // A target such as LOG acts like an empty chain.
                other => match self.walk(other, packet, depth + 1, steps) {
                    Outcome::MayReturn if jump == "-j" => continue,
                    effect => effect,
                },
            };
            outcome = outcome.max(effect);
            if outcome == Outcome::MayBeAccepted || is_match == Some(true) {
                return outcome;
            }
        }
        Outcome::MayReturn
    }
}

/// Whether the packet meets all conditions of a rule. Returns `None` if that is not known.
fn matches(conditions: &[String], packet: &Packet<'_>) -> Option<bool> {
    let mut words = conditions.iter().map(String::as_str).peekable();
    let mut is_known = true;
    while let Some(first) = words.next() {
        let is_negated = first == "!";
        let option = if is_negated { words.next()? } else { first };
        let value = words.next_if(|word| !word.starts_with('-') && *word != "!");
        match value.and_then(|value| meets(option, value, packet)) {
            Some(is_met) if is_met == is_negated => return Some(false),
            Some(_) => {}
            None => is_known = false,
        }
    }
    is_known.then_some(true)
}

fn meets(option: &str, value: &str, packet: &Packet<'_>) -> Option<bool> {
    let contains = |address: Ipv4Addr| Some(value.parse::<Ipv4Net>().ok()?.contains(&address));
    let lists = |word: &str| Some(value.split(',').any(|listed| listed == word));
    match option {
        "-i" => Some(match value.strip_suffix('+') {
            Some(prefix) => packet.interface.starts_with(prefix),
            None => packet.interface == value,
        }),
        "-s" => contains(packet.source),
        "-d" => contains(packet.destination),
        "-p" => lists(packet.port.protocol()),
        "--dport" | "--dports" => has_port(value, packet.port.number()),
        "--ctstate" | "--state" => lists("NEW"),
        "--dst-type" => lists("LOCAL"),
        "--comment" => Some(true),
        // These modules match every packet unless one of their options says otherwise.
        "-m" => matches!(
            value,
            "tcp" | "udp" | "multiport" | "conntrack" | "state" | "addrtype" | "comment"
        )
        .then_some(true),
        _ => None,
    }
}

/// `ports` is a list such as `53,7000:8000`.
fn has_port(ports: &str, port: u16) -> Option<bool> {
    let mut is_listed = false;
    for range in ports.split(',') {
        let (first, last) = range.split_once(':').unwrap_or((range, range));
        is_listed |= (first.parse::<u16>().ok()?..=last.parse().ok()?).contains(&port);
    }
    Some(is_listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What ufw 0.36.2 installs after `ufw allow from 10.77.0.0/24`, without the chains that only log.
    const UFW: &str = r#"-P INPUT DROP
-A INPUT -j ufw-before-input
-A INPUT -j ufw-after-input
-A INPUT -j ufw-after-logging-input
-A ufw-after-input -p udp -m udp --dport 137 -j ufw-skip-to-policy-input
-A ufw-after-input -m addrtype --dst-type BROADCAST -j ufw-skip-to-policy-input
-A ufw-after-logging-input -m limit --limit 3/min --limit-burst 10 -j LOG --log-prefix "[UFW BLOCK] "
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -m conntrack --ctstate INVALID -j DROP
-A ufw-before-input -p icmp -m icmp --icmp-type 3 -j ACCEPT
-A ufw-before-input -p udp -m udp --sport 67 --dport 68 -j ACCEPT
-A ufw-before-input -j ufw-not-local
-A ufw-before-input -d 224.0.0.251/32 -p udp -m udp --dport 5353 -j ACCEPT
-A ufw-before-input -j ufw-user-input
-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN
-A ufw-not-local -j DROP
-A ufw-skip-to-policy-input -j DROP
-A ufw-user-input -s 10.77.0.0/24 -j ACCEPT
"#;

    const QUERY: Packet<'_> = Packet {
        interface: "docker0",
        source: Ipv4Addr::new(172, 17, 0, 2),
        destination: Ipv4Addr::new(172, 17, 0, 1),
        port: Port::Udp(53),
    };

    #[test]
    fn ufws_defaults_drop_the_queries_of_containers() {
        let rules = Rules::parse(UFW);
        assert!(rules.drops(&QUERY));
        assert_eq!(rules.firewall(), Firewall::Ufw);
        let from_member = Packet {
            interface: "eth0",
            source: Ipv4Addr::new(10, 77, 0, 12),
            ..QUERY
        };
        assert!(!rules.drops(&from_member));
        for (rule, is_dropped) in [
            ("-i docker0", false),
            ("-i docker+ -p udp -m udp --dport 53", false),
            (
                "-s 172.16.0.0/12 -p udp -m multiport --dports 22,50:60",
                false,
            ),
            ("! -i eth0", false),
            ("-m set --match-set friends src", false),
            ("-i docker0 -p tcp -m tcp --dport 53", true),
            ("-i br-+", true),
            ("! -s 172.17.0.0/16", true),
            ("-m set --match-set friends src -p tcp", true),
        ] {
            let rules = Rules::parse(&format!("{UFW}-A ufw-user-input {rule} -j ACCEPT"));
            assert_eq!(rules.drops(&QUERY), is_dropped, "{rule}");
        }
    }

    #[test]
    fn a_packet_counts_as_dropped_only_if_that_is_certain() {
        for (listing, is_dropped) in [
            ("", false),
            ("-P INPUT ACCEPT;-P FORWARD DROP", false),
            ("-P INPUT DROP", true),
            (
                "-A INPUT -j REJECT --reject-with icmp-host-prohibited",
                true,
            ),
            (
                r#"-A INPUT -m comment --comment "no -j ACCEPT" -j DROP"#,
                true,
            ),
            ("-A INPUT -j DROP;-A INPUT -j ACCEPT", true),
            ("-A INPUT -m recent --update -j DROP", false),
            (
                "-A INPUT -j a;-A a -m mark --mark 0x1 -j RETURN;-A a -j DROP",
                false,
            ),
            (
                "-A INPUT -j a;-A INPUT -j DROP;-A a -j RETURN;-A a -j ACCEPT",
                true,
            ),
            ("-A INPUT -g a;-A INPUT -j DROP;-A a -j LOG", false),
            ("-P INPUT DROP;-A INPUT -j a;-A a -j a", false),
        ] {
            let rules = Rules::parse(&listing.replace(';', "\n"));
            assert_eq!(rules.drops(&QUERY), is_dropped, "{listing}");
            assert_eq!(rules.firewall(), Firewall::Iptables);
        }
    }
}
