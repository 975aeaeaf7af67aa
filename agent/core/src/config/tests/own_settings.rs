//! The blocks of `servers.yml` that are copied into the user data.

use serde_json::{Value, json};

use super::schema::accepts;
use super::*;
use crate::cloud_init::Seed;

const SERVERS: &str = "\
stack: shop
dc: prod
admin_network: 10.1.0.0/16
ssh_authorized_keys: [ssh-ed25519 AAAA1 <ann>]
servers: [{ name: no, ip: 10.1.0.2 }]
";

fn read(more: &str) -> Result<Servers, ConfigErrors> {
    let load = |entry: &str| match entry {
        "ca.pem" => Ok(vec!["A\n".to_owned(), "B\n".to_owned()]),
        _ => Err("no such file".to_owned()),
    };
    Servers::parse("servers.yml", &format!("{SERVERS}{more}"), &load)
}

fn render(more: &str, multiplier: u32) -> String {
    let servers = read(more).unwrap();
    Seed::new(&servers, &servers.servers[0], &Secret::new("t"), multiplier).user_data
}

fn user_data(more: &str) -> Value {
    serde_yaml::from_str(&render(more, 1)).unwrap()
}

fn config(more: &str, multiplier: u32) -> Config {
    let user_data: Value = serde_yaml::from_str(&render(more, multiplier)).unwrap();
    parse(user_data["write_files"][0]["content"].as_str().unwrap()).unwrap()
}

#[test]
fn without_the_blocks_the_user_data_is_that_of_0_6_0() {
    let released = r#"#cloud-config
hostname: no
manage_etc_hosts: true
ssh_authorized_keys:
  - "ssh-ed25519 AAAA1 <ann>"
write_files:
  - path: /etc/swarmer/swarmer.yaml
    owner: root:root
    permissions: "0600"
    content: |
      stack: shop
      dc: prod
      name: no
      role: server
      expect: 1
      admin_network: 10.1.0.0/16
      join:
        - 10.1.0.2
      token: "t"
"#;
    assert_eq!(render("", 1), released);
    assert_eq!(render("agent:\ncloud_config: {}\nsite:", 1), released);
    let slow = format!("{released}      timing: {{ multiplier: 5 }}\n");
    assert_eq!(render("", 5), slow);
}

#[test]
fn the_agent_gets_its_settings() {
    let more =
        "agent: {firewall: {enabled: true, allow: [10.8.0.0/24]}, http: {containers: 'off'}}";
    let config = config(more, 1);
    assert!(config.firewall.enabled);
    assert_eq!(config.firewall.allow, ["10.8.0.0/24".parse().unwrap()]);
    assert_eq!(config.http.containers, ContainerAccess::Off);
    let file = serde_yaml::from_str(&format!("{SERVERS}{more}")).unwrap();
    assert!(accepts(&servers_schema(), &file));
}

#[test]
fn the_word_off_needs_no_quotes_where_the_agent_expects_it() {
    let config = config("agent: {http: {containers: off}, docker: {swarm: off}}", 1);
    assert_eq!(config.http.containers, ContainerAccess::Off);
    assert_eq!(config.docker.swarm, SwarmMode::Off);
}

#[test]
fn only_an_explicit_false_declines_the_firewall() {
    for (more, expected) in [
        ("", false),
        ("agent: {firewall: {allow: []}}", false),
        ("agent: {firewall: {enabled: true}}", false),
        ("agent: {firewall: {enabled: false}}", true),
    ] {
        assert_eq!(config(more, 1).firewall.is_declined, expected, "{more}");
    }
}

#[test]
fn the_files_multiplier_wins_over_the_option() {
    for (timing, expected) in [("", 5), ("{reap: 1h}", 5), ("{multiplier: 2}", 2)] {
        let more = format!("agent:\n  timing: {timing}");
        assert_eq!(config(&more, 5).timing.multiplier, expected, "{timing}");
    }
}

#[test]
fn lists_are_merged_and_other_keys_are_copied() {
    let data = user_data(
        "cloud_config:
  ssh_authorized_keys: [ssh-ed25519 AAAA2]
  write_files: [{path: /etc/motd, permissions: '0644', content: \"Grüße\\n<&>\\n\"}]
  runcmd: [[echo, 'yes', '007'], echo a >b]
  package_update: yes",
    );
    let keys = json!(["ssh-ed25519 AAAA1 <ann>", "ssh-ed25519 AAAA2"]);
    assert_eq!(data["ssh_authorized_keys"], keys);
    assert_eq!(data["write_files"][0]["path"], "/etc/swarmer/swarmer.yaml");
    let motd = json!({"path": "/etc/motd", "permissions": "0644", "content": "Grüße\n<&>\n"});
    assert_eq!(data["write_files"][1], motd);
    assert_eq!(data["runcmd"], json!([["echo", "yes", "007"], "echo a >b"]));
    assert_eq!(data["package_update"], true);
}

#[test]
fn the_site_settings_are_written_first_and_contain_the_certificates() {
    let data = user_data(
        r#"site:
  proxy: {url: "http://proxy:3128", user: svc, password: "<ü> #\n'"}
  ca_certificates: ca.pem
  floating_ip: 10.1.0.50"#,
    );
    let file = &data["write_files"][0];
    assert_eq!(file["path"], SiteSettings::PATH);
    assert_eq!(file["permissions"], "0600");
    assert_eq!(data["write_files"][1]["path"], "/etc/swarmer/swarmer.yaml");
    let text = file["content"].as_str().unwrap();
    let site = SiteSettings::parse("site.yaml", text, &|entry| Ok(vec![entry.to_owned()])).unwrap();
    assert_eq!(site.proxy.unwrap().password.unwrap().expose(), "<ü> #\n'");
    assert_eq!(site.ca_certificates, ["A\n", "B\n"]);
    assert_eq!(site.floating_ip, Some([10, 1, 0, 50].into()));
}

#[test]
fn mistakes_and_conflicts_are_refused_with_their_line() {
    for (more, expected) in [
        (
            "agent:\n  firewall:\n    enabled: 1",
            ":8: agent.firewall.enabled: found 1, expected true or false",
        ),
        (
            "agent:\n  firewal: {}",
            ":7: agent: unknown key \"firewal\", did you mean \"firewall\"?",
        ),
        (
            "agent:\n  token: hunter2",
            ":7: agent.token: found a key that Swarmer sets",
        ),
        (
            "agent:\n  listen: {http: 53}",
            ":7: agent.listen.http: found 53, expected a different port",
        ),
        (
            "agent:\n  docker: {address_pool: 10.0.0.0/9}",
            "does not overlap admin_network",
        ),
        ("agent:\n  meta: {rack: 007}", "a number needs quotes"),
        (
            "agent: []",
            ":6: agent: found an empty list, expected a map",
        ),
        (
            "site:\n  ca_certificates: [none.pem]",
            ":7: site.ca_certificates[0]: no such file",
        ),
        (
            "site:\n  proxy: {url: 'http://me:hunter2@proxy'}",
            ":7: site.proxy.url: found a string",
        ),
        (
            "site:\n  proxy: {url: 'http://p:1', user: a, password: 0123}",
            ":7: site.proxy.password: found a number without quotes",
        ),
        (
            "site:\n  floating_ip: 10.2.0.9",
            ":7: site.floating_ip: found \"10.2.0.9\", expected an address in admin_network",
        ),
        (
            "site:\n  floating_ip: 10.1.0.2",
            "servers[0].ip is the same",
        ),
        (
            "cloud_config:\n  hostname: a",
            ":7: cloud_config.hostname: found a key that Swarmer sets",
        ),
        (
            "cloud_config:\n  write_files: {path: /a}",
            ":7: cloud_config.write_files: found a map, expected a list",
        ),
        (
            "cloud_config:\n  write_files: [{content: a}]",
            "write_files[0].path: missing",
        ),
        (
            "cloud_config:\n  write_files: [{path: etc//a/../swarmer/swarmer.yaml}]",
            "expected another file",
        ),
        (
            "cloud_config:\n  write_files: [{path: /etc/swarmer/site.yaml}]",
            "expected another file",
        ),
        (
            "cloud_config:\n  write_files: [{path: /a, permissions: 0644}]",
            "expected a mode in quotes",
        ),
        (
            "cloud_config:\n  runcmd: [\"\\x7f\"]",
            ":7: cloud_config.runcmd[0]: found a control character",
        ),
        ("cloud_config:\n  <<: {hostname: a}", "found a merge key"),
        (
            "cloud_config:\n  users: [{expiredate: 2030-01-31}]",
            "put it in quotes",
        ),
    ] {
        let errors = read(more).unwrap_err();
        let text = errors.to_string();
        assert!(!text.contains("hunter2"), "{text}");
        assert!(
            errors.0.len() == 1 && text.contains(expected),
            "{more}: {text}"
        );
    }
}
