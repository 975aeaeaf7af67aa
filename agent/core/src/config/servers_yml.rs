//! `servers.yml`: the machines of one cluster, for Vagrant, Terraform and `swarmer cloud-init`.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use serde_json::{Value, json};

use super::diagnostics::Diagnostics;
use super::error::{ConfigErrors, Problem};
use super::field::Field;
use super::join::peer;
use super::key::{Key, choice, list, name, number, section, text};
use super::own_settings::{self, Block};
use super::secret::Secret;
use super::section::{Section as _, file_schema, parse_file_with, section};
use super::site::{LoadCertificates, SiteSettings};
use super::swarmer_yaml::MAX_EXPECT;
use super::{yaml, yaml_1_1};
use crate::model::{Name, Role};

/// The network of `docker0` in the machine image. An admin network that overlaps it would be unreachable.
const DOCKER_NETWORK: &str = "172.17.0.0/16";
/// A network with a longer prefix has no room for both the VM host and one machine.
const LONGEST_PREFIX: u8 = 30;
const IP: &str = "an IPv4 address in admin_network";

section! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Servers {
        /// The cluster name. Together with dc, it identifies the cluster (STACK:DC).
        pub stack: Name = name(),
        /// The data center. Together with stack, it identifies the cluster (STACK:DC).
        pub dc: Name = name(),
        /// The IPv4 network that all machines are in, like 192.168.101.0/24.
        pub admin_network: Ipv4Net = network(),
        /// The network interface that connects each machine to admin_network. Other interfaces use DHCP.
        pub interface: String = interface().default("eth1"),
        /// The router's address in admin_network; by default that network has no default route.
        pub gateway: Option<Ipv4Addr> = ipv4("the router's address in admin_network").optional(),
        /// DNS servers, in addition to those from DHCP.
        pub nameservers: Vec<IpAddr> = list(nameserver()).expected("a list of addresses"),
        /// SSH public keys that are allowed to log in to the machines.
        pub ssh_authorized_keys: Vec<String> =
            list(public_key()).expected("a list of public keys, each like \"ssh-ed25519 AAAA… name\""),
        /// How machines discover the servers. Defaults to the servers' IP addresses.
        pub join: Vec<Secret> = list(peer_as_written()).expected("a list of peers"),
        /// The machines. An odd number of them must have role: server.
        pub servers: Vec<Machine> = machines(),
        /// Further settings for every node's swarmer.yaml, such as firewall and http.
        pub agent: Block = own_settings::agent(),
        /// Additional cloud-config for every machine. Its write_files and ssh_authorized_keys follow the generated ones.
        pub cloud_config: Block = own_settings::cloud_config(),
        /// Every node's site settings, such as an HTTP proxy. Certificate files are relative to this file.
        pub site: Block = own_settings::site(),
    }
}

section! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Machine {
        /// The node name, which is also the machine's host name.
        pub name: Name = name(),
        /// The machine's IP address in admin_network. Required unless join is set.
        pub ip: Option<Ipv4Addr> = ipv4(IP).optional(),
        /// A server votes in Raft and stores the cluster state. A worker gets the state from the servers.
        pub role: Role = choice([Role::Server, Role::Worker]).default(Role::Server),
        /// Memory in MiB.
        pub memory: u32 = amount(1024, 512, 16 * 1024 * 1024, "MiB"),
        /// The number of CPUs.
        pub cpus: u32 = amount(2, 1, 1024, "CPUs"),
        /// The data disk's size in GiB.
        pub disk: u32 = amount(20, 1, 64 * 1024, "GiB"),
    }
}

impl Servers {
    /// Parses the file. `file_name` appears in the errors.
    pub fn parse(
        file_name: &str,
        text: &str,
        load: LoadCertificates<'_>,
    ) -> Result<Self, ConfigErrors> {
        let read = |text: &str| yaml_1_1::read(text, own_settings::is_copied);
        parse_file_with(file_name, text, read, |parsed: &mut Self, map, errors| {
            parsed.check(map, errors);
            if let Some(site) = map.get("site") {
                parsed.complete_site(&site, load, errors);
            }
        })
    }

    /// Whether a document lists machines, and so is no node's configuration.
    pub fn is_document(text: &str) -> bool {
        let root = yaml::read(text);
        root.is_ok_and(|root| Field::root(&root).get("servers").is_some())
    }

    pub fn machine(&self, name: &Name) -> Option<&Machine> {
        self.servers.iter().find(|machine| machine.name == *name)
    }

    /// The machines with role: server.
    pub fn voters(&self) -> impl Iterator<Item = &Machine> {
        let machines = self.servers.iter();
        machines.filter(|machine| machine.role == Role::Server)
    }

    fn check(&self, file: &Field<'_>, errors: &mut Diagnostics) {
        if let (Some(gateway), Some(field)) = (self.gateway, file.get("gateway"))
            && !self.admin_network.contains(&gateway)
        {
            errors.wrong(&field, "the router's address in admin_network");
        }
        if let Some(agent) = file.get("agent") {
            own_settings::check_agent(&agent, self.admin_network, errors);
        }
        let Some(list) = file.get("servers") else {
            return;
        };
        for (at, field) in list.items().unwrap_or_default().iter().enumerate() {
            self.check_machine(at, field, errors);
        }
        // Count the servers only if the list has no errors, so that a misspelt role is not also reported as a missing
        // server.
        if !errors.has("servers") {
            self.check_voters(&list, errors);
        }
    }

    /// Validates the block `site`, and replaces the entries of its `ca_certificates` with the certificates.
    fn complete_site(
        &mut self,
        block: &Field<'_>,
        load: LoadCertificates<'_>,
        errors: &mut Diagnostics,
    ) {
        if errors.has(&block.path) {
            return;
        }
        let mut site = SiteSettings::read(block, errors);
        site.load_certificates(block, load, errors);
        if let Some(entries) = self.site.get_mut("ca_certificates") {
            *entries = site.ca_certificates.into();
        }
        if let Some(ip) = site.floating_ip
            && let Some(expected) = self.objection(ip).or_else(|| duplicate(&self.servers, ip))
        {
            block.wrong_key("floating_ip", expected, errors);
        }
    }

    /// Checks that the machine at index `at` has a unique name, and a unique and usable address.
    fn check_machine(&self, at: usize, item: &Field<'_>, errors: &mut Diagnostics) {
        let (before, [machine, ..]) = self.servers.split_at(at) else {
            return;
        };
        if let Some(field) = item.get("name")
            && let Some(owner) = before.iter().position(|server| server.name == machine.name)
        {
            let expected = format!("a unique name: servers[{owner}].name is the same");
            errors.wrong(&field, expected);
        }
        let Some(ip) = machine.ip else {
            if self.join.is_empty() {
                item.wrong_key("ip", IP, errors);
            }
            return;
        };
        if let Some(expected) = self.objection(ip).or_else(|| duplicate(before, ip)) {
            item.wrong_key("ip", expected, errors);
        }
    }

    /// If no machine may use `ip`, returns the "expected" part of the error message.
    fn objection(&self, ip: Ipv4Addr) -> Option<String> {
        let network = self.admin_network;
        let objection = if !network.contains(&ip) {
            format!("an address in admin_network, {network}")
        } else if ip == network.network() || ip == network.broadcast() {
            format!("a host address: this is the network or broadcast address of {network}")
        } else if self.gateway == Some(ip) {
            "another address: this one belongs to the gateway".to_owned()
        } else if self.gateway.is_none() && network.hosts().next() == Some(ip) {
            "another address: the network's first address is reserved for the host that runs the virtual machines"
                .to_owned()
        } else {
            return None;
        };
        Some(objection)
    }

    fn check_voters(&self, list: &Field<'_>, errors: &mut Diagnostics) {
        let voters = self.voters().count();
        let expected = match u32::try_from(voters).unwrap_or(u32::MAX) {
            0 => "at least one machine with role: server (three are recommended)".to_owned(),
            more if more > MAX_EXPECT => {
                format!("at most {MAX_EXPECT}: more servers slow down Raft without making it safer")
            }
            even if even.is_multiple_of(2) => format!(
                "an odd number: {even} servers tolerate no more failures than {}",
                even - 1
            ),
            _ => return,
        };
        let found = match voters {
            0 => "no machine with role: server".to_owned(),
            _ => format!("{voters} machines with role: server"),
        };
        errors.add(list.place(), &list.path, Problem::wrong(found, expected));
    }
}

/// If one of the machines has `ip`, returns the "expected" part of the error message.
fn duplicate(machines: &[Machine], ip: Ipv4Addr) -> Option<String> {
    let at = machines.iter().position(|machine| machine.ip == Some(ip))?;
    Some(format!("a unique address: servers[{at}].ip is the same"))
}

/// The JSON Schema of `servers.yml`.
pub fn servers_schema() -> Value {
    let description = "The machines of one Swarmer cluster, for Vagrant and swarmer cloud-init.";
    file_schema::<Servers>("servers.yml", description)
}

fn network() -> Key<Ipv4Net> {
    const EXPECTED: &str = "an IPv4 network like 192.168.101.0/24";
    let schema = json!({ "type": "string", "pattern": "^[0-9.]+/[0-9]+$" });
    // The placeholder contains every address, so an invalid network causes no further errors about the addresses.
    let key = Key::new(EXPECTED, schema, Ipv4Net::default(), |_| None);
    key.reporting(|field, errors| {
        let network: Ipv4Net = field.text()?.parse().ok()?;
        let first = network.network();
        let expected = if network.prefix_len() > LONGEST_PREFIX {
            format!("a prefix of at most /{LONGEST_PREFIX}, to have room for machines")
        } else if network.prefix_len() == 0 || first.is_loopback() || first.is_multicast() {
            return None;
        } else if overlaps_docker(&network) {
            format!("a network that does not overlap {DOCKER_NETWORK}, which Docker's default bridge uses on every machine")
        } else {
            return Some(network.trunc());
        };
        errors.wrong(field, expected);
        None
    })
}

fn overlaps_docker(network: &Ipv4Net) -> bool {
    let docker = DOCKER_NETWORK.parse::<Ipv4Net>();
    docker.is_ok_and(|docker| docker.contains(network) || network.contains(&docker))
}

fn ipv4(expected: &str) -> Key<Ipv4Addr> {
    let schema = json!({ "type": "string", "pattern": "^[0-9.]+$" });
    Key::new(expected, schema, Ipv4Addr::UNSPECIFIED, |field| {
        field.text()?.parse().ok()
    })
}

fn interface() -> Key<String> {
    text()
        .expected("an interface's name, like eth1")
        .and_then(String::new(), |text, _| {
            let is_valid = text.len() <= 15
                && text.starts_with(|c: char| c.is_ascii_alphabetic())
                && text
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
            is_valid.then_some(text)
        })
}

fn nameserver() -> Key<IpAddr> {
    let placeholder = IpAddr::from([0, 0, 0, 0]);
    Key::new("an address", text().schema, placeholder, |field| {
        let address: IpAddr = field.text()?.parse().ok()?;
        (!address.is_unspecified() && !address.is_multicast()).then_some(address)
    })
    .note("An address.")
}

/// One line of `authorized_keys`. Control characters are rejected, because the line is copied into another file.
fn public_key() -> Key<String> {
    text()
        .expected("a public key like \"ssh-ed25519 AAAA… name\"")
        .note("A public key.")
        .secret()
        .and_then(String::new(), |text, _| {
            let text = text.trim();
            let mut words = text.split(' ');
            let kind = words.next()?;
            let is_kind = ["ssh-", "ecdsa-", "sk-"]
                .iter()
                .any(|prefix| kind.starts_with(prefix));
            let has_key = words.next().is_some_and(|key| key.starts_with("AAAA"));
            (is_kind && has_key && !text.chars().any(char::is_control)).then(|| text.to_owned())
        })
}

/// A `join` entry that is validated, but kept as text for each machine's `swarmer.yaml`. It may contain a secret.
fn peer_as_written() -> Key<Secret> {
    peer().and_then(Secret::new(""), |_, field| field.text().map(Secret::new))
}

fn machines() -> Key<Vec<Machine>> {
    let schema = json!({ "type": "array", "minItems": 1, "items": section::<Machine>().schema });
    let expected = "a list of machines, each with name and ip";
    let key = Key::new(expected, schema, Vec::new(), |_| None);
    key.reporting(|field, errors| section().read_items(field, errors))
}

fn amount(default: u32, from: u32, to: u32, unit: &str) -> Key<u32> {
    let digits = json!({ "type": "string", "pattern": "^[0-9]+$" });
    let schema = json!({ "oneOf": [number(from, to).schema, digits] });
    let expected = format!("{from} to {to} {unit}, as a number without a unit");
    let key = Key::new(expected, schema, from, move |field| {
        let digits = field.text().filter(|text| !text.starts_with('+'));
        let amount = field.whole().or_else(|| digits?.parse().ok())?;
        (from..=to).contains(&amount).then_some(amount)
    });
    key.default(default)
}
