//! The line in /etc/hosts through which Docker finds the cluster's registry, whatever the host's resolver does.
//!
//! It names the node's own address. The agent there gets the images from any server that is alive.

use std::net::IpAddr;

use swarmer_plan::node_checks::registry_names;

pub const PATH: &str = "/etc/hosts";
const MARK: &str = " # kept by swarmer-hosts.service";

/// The file with the registry's line. The file need not be UTF-8.
pub fn with_registry(file: &[u8], address: IpAddr, stack: &str, dc: &str) -> Vec<u8> {
    let line = format!("{address} {}{MARK}\n", registry_names(stack, dc).join(" "));
    if own_lines(file, true) == line.as_bytes() {
        return file.to_vec();
    }
    let mut text = without_registry(file);
    if text.last().is_some_and(|last| *last != b'\n') {
        text.push(b'\n');
    }
    // An earlier line for the same address remains its canonical name.
    text.extend(line.as_bytes());
    text
}

pub fn without_registry(file: &[u8]) -> Vec<u8> {
    own_lines(file, false)
}

fn own_lines(file: &[u8], are_own: bool) -> Vec<u8> {
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    let chosen = lines.filter(|line| line.trim_ascii_end().ends_with(MARK.as_bytes()) == are_own);
    chosen.flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_follows_the_address_and_leaves_the_others_alone() {
        let with =
            |file: &[u8], last: u8| with_registry(file, [10, 0, 0, last].into(), "shop", "prod");
        for before in [&b""[..], b"127.0.0.1 localhost\r\n# caf\xe9\n"] {
            let moved = with(&with(before, 1), 2);
            assert_eq!(moved, with(before, 2));
            assert_eq!(without_registry(&moved), before);
        }
        let text = String::from_utf8(with(b"127.0.0.1 localhost", 1)).unwrap();
        assert!(text.starts_with("127.0.0.1 localhost\n10.0.0.1 registry.service.prod.shop "));
        let extended = text + "10.0.0.7 printer\n";
        assert_eq!(with(extended.as_bytes(), 1), extended.as_bytes());
    }
}
