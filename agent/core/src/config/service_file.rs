//! Finds unknown keys in Consul's service definitions, in files and in requests. Consul ignores unknown keys, so a
//! misspelt `port` would register the service with port 0.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::unknown_key::unknown_key;

/// The service keys that Consul knows, including keys that Swarmer ignores. The last ones occur in API responses.
const SERVICE: [&str; 29] = [
    "id",
    "name",
    "service",
    "port",
    "tags",
    "address",
    "meta",
    "check",
    "checks",
    "weights",
    "tagged_addresses",
    "enable_tag_override",
    "kind",
    "proxy",
    "connect",
    "socket_path",
    "ports",
    "locality",
    "token",
    "namespace",
    "partition",
    "datacenter",
    "content_hash",
    "peer_name",
    "create_index",
    "modify_index",
    "raft_index",
    "enterprise_meta",
    "service_address",
];
const CHECK: [&str; 43] = [
    "id",
    "check_id",
    "name",
    "notes",
    "status",
    "http",
    "tcp",
    "ttl",
    "interval",
    "timeout",
    "args",
    "script",
    "script_args",
    "method",
    "header",
    "body",
    "disable_redirects",
    "tls_skip_verify",
    "tls_server_name",
    "deregister_critical_service_after",
    "success_before_passing",
    "failures_before_warning",
    "failures_before_critical",
    "output_max_size",
    "output",
    "service_id",
    "service_name",
    "docker_container_id",
    "shell",
    "alias_node",
    "alias_service",
    "os_service",
    "udp",
    "tcp_use_tls",
    "grpc",
    "grpc_use_tls",
    "h2ping",
    "h2ping_use_tls",
    "type",
    "token",
    "namespace",
    "partition",
    "node",
];

/// Returns a message for each key of a service or its checks that Consul would ignore, such as
/// `unknown key "prot", did you mean "port"?`.
pub fn unknown_service_keys(service: &Map<String, Value>) -> Vec<String> {
    let mut found = unknown(service, &SERVICE);
    for (key, value) in service {
        let checks = match (fold_key(key).as_str(), value) {
            ("check", one) => std::slice::from_ref(one),
            ("checks", Value::Array(all)) => all,
            _ => continue,
        };
        let checks = checks.iter().filter_map(Value::as_object);
        found.extend(checks.flat_map(unknown_check_keys));
    }
    found
}

/// Returns a message for each key of a check that Consul would ignore.
pub fn unknown_check_keys(check: &Map<String, Value>) -> Vec<String> {
    unknown(check, &CHECK)
}

fn unknown(object: &Map<String, Value>, known: &[&str]) -> Vec<String> {
    let known_keys: BTreeSet<String> = known.iter().map(|key| fold_key(key)).collect();
    let others = object
        .keys()
        .filter(|key| !known_keys.contains(&fold_key(key)));
    others
        .map(|key| unknown_key(key, known, true).to_string())
        .collect()
}

/// Normalizes the spelling of a key, because Consul accepts both `TaggedAddresses` and `tagged_addresses`.
pub fn fold_key(key: &str) -> String {
    let letters = key.chars().filter(|c| *c != '_');
    letters.flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_keys_are_named_and_consul_s_are_not() {
        let unknown = |text: &str| unknown_service_keys(&serde_json::from_str(text).unwrap());
        let fine = r#"{"Name": "web", "tagged_addresses": {}, "EnableTagOverride": true,
            "Check": {"HTTP": "http://x", "TLSSkipVerify": true, "Interval": "1s"},
            "checks": [{"DeregisterCriticalServiceAfter": "1m"}, null], "meta": {"any": "key"}}"#;
        assert_eq!(unknown(fine), Vec::<String>::new());
        let wrong =
            r#"{"name": "web", "prot": 80, "check": {"htpp": "x"}, "checks": [{"intervall": 1}]}"#;
        let found = unknown(wrong);
        for hint in ["\"port\"?", "\"http\"?", "\"interval\"?"] {
            assert!(
                found.iter().any(|one| one.ends_with(hint)),
                "{hint}: {found:?}"
            );
        }
        assert_eq!(found.len(), 3);
    }
}
