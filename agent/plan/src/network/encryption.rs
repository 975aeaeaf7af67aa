//! Decides whether a new overlay network gets Docker's IPsec encryption.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarmer_core::model::{Member, Role};
use swarmer_core::state::Record;

pub const ENCRYPTION: Record<Encryption> = Record::new("network/encryption");

/// Docker encrypts a network that has this option, whatever its value.
const ENCRYPTED: &str = "encrypted";
/// The MTU of the hosts' network. Docker subtracts the VXLAN and ESP headers from it.
const MTU: &str = "com.docker.network.driver.mtu";
/// The MTU that Docker assumes without the option.
const DEFAULT_MTU: u32 = 1500;

/// The cluster-wide setting. Without the record, encryption is off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    pub enabled: bool,
}

/// The defaults for the overlay networks that a deploy creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OverlayDefaults {
    pub encrypted: bool,
    /// The MTU of the interface that connects this node to the others.
    pub host_mtu: Option<u32>,
}

impl OverlayDefaults {
    /// Adds the defaults to a request that creates a network. Options from the Compose file take precedence.
    ///
    /// The defaults are not part of a stack's definition, so they never make a deploy report a change.
    pub fn apply(self, network: &mut Value) {
        if !self.encrypted || network["Driver"] != "overlay" {
            return;
        }
        let mut options = network["Options"].as_object().cloned().unwrap_or_default();
        let setting = options.get(ENCRYPTED).and_then(Value::as_str);
        if setting.is_some_and(|text| text.eq_ignore_ascii_case("false")) {
            options.remove(ENCRYPTED);
        } else {
            options.entry(ENCRYPTED).or_insert_with(|| json!(""));
            if let Some(mtu) = self.host_mtu.filter(|mtu| *mtu < DEFAULT_MTU) {
                options.entry(MTU).or_insert_with(|| json!(mtu.to_string()));
            }
        }
        network["Options"] = options.into();
    }
}

/// Returns a server that would ignore the setting, and create unencrypted networks when it executes a deploy.
pub fn outdated_server<'m>(mut members: impl Iterator<Item = &'m Member>) -> Option<&'m Member> {
    members.find(|member| {
        let version = semver::Version::parse(&member.version);
        member.role == Role::Server
            && version.is_ok_and(|found| (found.major, found.minor) < (0, 3))
    })
}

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
            (1450, json!({ ENCRYPTED: "false" }), json!({})),
        ] {
            assert_eq!(options(true, host_mtu, "overlay", &given), expected);
        }
    }

    #[test]
    fn n3_other_drivers_and_clusters_without_the_record_are_unchanged() {
        assert_eq!(options(true, 1450, "macvlan", &json!({})), json!({}));
        let default = Encryption::default().enabled;
        assert_eq!(options(default, 1450, "overlay", &Value::Null), Value::Null);
    }
}
