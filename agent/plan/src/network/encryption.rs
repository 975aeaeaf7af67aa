//! Decides whether a new overlay network gets Docker's IPsec encryption, and which MTU it gets.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarmer_core::model::list;
use swarmer_core::state::Record;

use crate::spec::json::{items, string};
use crate::spec::views::NetworkView;

pub const ENCRYPTION: Record<Encryption> = Record::new("network/encryption");

/// Docker encrypts a network that has this option, whatever its value.
const ENCRYPTED: &str = "encrypted";
/// The MTU of the hosts' network. Docker subtracts the VXLAN and ESP headers from it.
pub const MTU: &str = "com.docker.network.driver.mtu";
/// The MTU that Docker assumes without the option.
pub const DEFAULT_MTU: u32 = 1500;

/// The cluster-wide setting. Without the record, encryption is off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    pub enabled: bool,
}

/// The defaults for the overlay networks that a deploy creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverlayDefaults {
    pub encrypted: bool,
    /// The smallest MTU of the interfaces that connect the nodes.
    pub host_mtu: Option<u32>,
}

impl OverlayDefaults {
    /// Adds the defaults to a request that creates a network. Options from the Compose file take precedence.
    ///
    /// The defaults are not part of a stack's definition, so they never make a deploy report a change.
    pub fn apply(self, network: &mut Value) {
        let mtu = self.host_mtu.filter(|mtu| *mtu < DEFAULT_MTU);
        if NetworkView(network).driver() != "overlay" || !self.encrypted && mtu.is_none() {
            return;
        }
        let mut options = NetworkView(network)
            .options()
            .as_object()
            .cloned()
            .unwrap_or_default();
        let setting = options.get(ENCRYPTED).and_then(Value::as_str);
        if self.encrypted && setting.is_some_and(|text| text.eq_ignore_ascii_case("false")) {
            options.remove(ENCRYPTED);
        } else if self.encrypted {
            options.entry(ENCRYPTED).or_insert_with(|| json!(""));
        }
        if let Some(mtu) = mtu {
            options.entry(MTU).or_insert_with(|| json!(mtu.to_string()));
        }
        NetworkView::set_options(network, options);
    }
}

/// Whether a network, as Docker lists it, is encrypted.
pub fn is_encrypted(network: &Value) -> bool {
    NetworkView(network).options().get(ENCRYPTED).is_some()
}

/// The `tc` filter for [`plaintext_filter`]. The priority identifies it.
pub const FILTER: &str = "egress protocol ip priority 4789";
const VXLAN_IDS: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// A classic BPF program, in the syntax of `tc`, that drops the plain VXLAN packets of the encrypted ones among
/// these `networks`. Docker encrypts only what an iptables rule has marked, and no flush removes a `tc` filter.
pub fn plaintext_filter(networks: &Value) -> Option<String> {
    /// An offset that is counted from the IP header. The kernel sends VXLAN without IP options.
    const IP: i32 = -0x10_0000;
    const VXLAN: i32 = IP + 28;
    const UDP: i32 = 17;
    const HAS_ID: i32 = 0x0800_0000;
    let instruction =
        |code: u8, jumps: &str, value: i32| format!("{code} {jumps} {}", value.cast_unsigned());
    let load_byte = |offset| instruction(0x30, "0 0", offset);
    let load_word = |offset| instruction(0x20, "0 0", offset);
    let load_length = instruction(0x80, "0 0", 0);
    // Each of these three runs the next instruction only if its condition holds.
    let if_equal = |value| instruction(0x15, "0 1", value);
    let if_not_equal = |value| instruction(0x15, "1 0", value);
    let if_below = |value| instruction(0x35, "1 0", value);
    let drop = || instruction(0x06, "0 0", 2);
    let pass = || instruction(0x06, "0 0", -1);

    let encrypted = items(networks).filter(|network| is_encrypted(network));
    let ids =
        encrypted.flat_map(|network| string(&NetworkView(network).options()[VXLAN_IDS]).split(','));
    let ids: BTreeSet<i32> = ids.filter_map(|id| id.parse().ok()).collect();
    ids.first()?;
    let mut program = vec![load_byte(IP + 9), if_not_equal(UDP), pass()];
    // Reading beyond a packet's end would hide it from the host's other filters.
    program.extend([load_length, if_below(64), pass()]);
    program.extend([
        load_word(VXLAN),
        if_not_equal(HAS_ID),
        pass(),
        load_word(VXLAN + 4),
    ]);
    program.extend(ids.iter().flat_map(|id| [if_equal(id << 8), drop()]));
    program.push(pass());
    Some(format!("{},{}", program.len(), program.join(",")))
}

/// The hosts' MTU that a network, as Docker lists it, was created for.
pub fn mtu_of(network: &Value) -> u32 {
    let option = NetworkView(network).options()[MTU].as_str();
    let option = option.and_then(|text| text.parse().ok());
    option.filter(|mtu| *mtu > 0).unwrap_or(DEFAULT_MTU)
}

/// Explains which of these Docker Engines cannot exchange encrypted traffic. Each comes as its host and its version.
///
/// A few releases derive other IPsec security parameter indexes than all releases before and after them.
pub fn incompatible_engines(engines: &[(&str, &str)]) -> Option<String> {
    let differs = |version: &str| {
        let numbers = version.split(|letter: char| !letter.is_ascii_digit());
        let numbers: Vec<u32> = numbers
            .take(3)
            .filter_map(|number| number.parse().ok())
            .collect();
        matches!(
            numbers[..],
            [25, 0, 13 | 14] | [28, 2, 2] | [29, 0 | 1, _] | [29, 2, 0]
        )
    };
    let known = engines.iter().filter(|(_, version)| !version.is_empty());
    let (odd, usual): (Vec<_>, Vec<_>) = known.partition(|(_, version)| differs(version));
    let name = |group: &[&(&str, &str)]| {
        let each = group
            .iter()
            .map(|(host, version)| format!("{version} on {host}"));
        let each: Vec<String> = each.collect();
        list(&each.iter().map(String::as_str).collect::<Vec<_>>())
    };
    (!odd.is_empty() && !usual.is_empty()).then(|| {
        format!(
            "Docker {} cannot exchange encrypted traffic with Docker {}",
            name(&odd),
            name(&usual)
        )
    })
}

/// The fix for [`incompatible_engines`].
pub const MATCH_ENGINES: &str = "Install the same version of Docker on all nodes, or replace 25.0.13, 25.0.14, 28.2.2 and 29.0.0 to 29.2.0 with 29.2.1 or later.";

#[cfg(test)]
mod tests {
    use super::*;

    fn options(encrypted: bool, host_mtu: u32, driver: &str, given: &Value) -> Value {
        let mut network = json!({ "Driver": driver, "Options": given });
        let defaults = OverlayDefaults {
            encrypted,
            host_mtu: Some(host_mtu),
        };
        defaults.apply(&mut network);
        network["Options"].take()
    }

    #[test]
    fn n3_new_overlay_networks_are_encrypted_unless_the_file_declines() {
        for (host_mtu, given, expected) in [
            (1500, Value::Null, json!({ ENCRYPTED: "" })),
            (9001, json!({}), json!({ ENCRYPTED: "" })),
            (1450, json!({}), json!({ ENCRYPTED: "", MTU: "1450" })),
            (
                1450,
                json!({ MTU: "1300" }),
                json!({ ENCRYPTED: "", MTU: "1300" }),
            ),
            (
                1500,
                json!({ ENCRYPTED: "true" }),
                json!({ ENCRYPTED: "true" }),
            ),
            (1500, json!({ ENCRYPTED: "false" }), json!({})),
            (1450, json!({ ENCRYPTED: "false" }), json!({ MTU: "1450" })),
        ] {
            assert_eq!(options(true, host_mtu, "overlay", &given), expected);
        }
    }

    #[test]
    fn n3_other_drivers_and_clusters_without_the_record_are_unchanged() {
        assert_eq!(options(true, 1450, "macvlan", &json!({})), json!({}));
        let default = Encryption::default().enabled;
        assert_eq!(options(default, 1500, "overlay", &Value::Null), Value::Null);
    }

    #[test]
    fn an_unencrypted_network_gets_the_hosts_mtu_too() {
        let network = json!({ "Options": options(false, 1280, "overlay", &Value::Null) });
        assert_eq!((mtu_of(&network), is_encrypted(&network)), (1280, false));
        assert_eq!(mtu_of(&json!({})), 1500);
    }

    #[test]
    fn only_a_mix_of_the_two_kinds_of_engines_is_incompatible() {
        for (one, other, is_incompatible) in [
            ("29.1.3", "26.1.5+dfsg1", true),
            ("29.2.0", "29.2.1", true),
            ("28.2.2-0ubuntu1", "28.2.1", true),
            ("25.0.14", "25.0.12", true),
            ("29.1.3", "28.2.2", false),
            ("29.10.0", "20.10.24", false),
            ("29.1.3", "", false),
        ] {
            let found = incompatible_engines(&[("a", one), ("b", other)]);
            assert_eq!(found.is_some(), is_incompatible, "{one} and {other}");
        }
    }
}
